# Short names for the steps of .ci/run, and what is too long for it. `just --list` shows them.

set shell := ["bash", "-euo", "pipefail", "-c"]

# The commit of the last release
released := "dda23dac"

# What a change must pass before it is proposed
check: (ci "formatting" "lints" "documentation" "scripts" "dependencies" "tests" "program_tests" "doc_tests")

# Steps of continuous integration, on the builds in target/; `just ci --list` names them
ci +STEPS:
    STORYBUS_CI_CACHE= .ci/run {{ STEPS }}

# The tests of the bus on one machine and of the sender: the README's own command
test: (ci "tests")

# What `test` leaves out: every command of the program, storms, and large queues
test-long: (ci "program_tests" "long_tests" "endurance_tests" "explorations")

# The tests of the bus on AWS, on an emulator
test-aws: (ci "aws_tests")

# The steps of a pull request that `.ci/run` leaves out on one machine; as root in a container
slow-steps: (ci "program" "ecosystem" "edi_interop" "slow_drills")

# Every small schedule of publishes, pushes and jobs, on each engine; `test` tries a part of them
explore:
    STORYBUS_EXPLORE=whole just ci tests long_tests endurance_tests aws_tests

# The test programs that `mutants` runs, and the seconds after which it stops them
mutants_tests := "--test=routes --test=testkit"
mutants_timeout := "600"

# Breaks these files in a copy, one place at a time, and lists the changes that no test notices; takes hours
mutants +FILES:
    cargo install --locked --root target/cargo-mutants cargo-mutants@27.1.0
    cargo test --no-default-features {{ mutants_tests }}
    CARGO_INCREMENTAL=1 target/cargo-mutants/bin/cargo-mutants mutants --workspace --no-default-features \
      --test-package "$(cargo tree --depth 0 --prefix none | grep -o '^[^ ]*' | paste -sd,)" \
      --baseline skip --timeout {{ mutants_timeout }} --output target \
      $(printf -- '--cargo-arg=%s ' {{ mutants_tests }}) $(printf -- '--file=%s ' {{ FILES }})

# The jobs of the nightly workflow, or those that are named; takes hours. Run it for each release
nightly *JOBS:
    .ci/nightly {{ JOBS }}

# The web console in Chromium, on one machine; needs Node.js 26
test-console *FILES:
    cargo build --no-default-features
    tests/console/run target/debug/storybus {{ FILES }}

# Single sign-on against Keycloak, in Chromium; needs Maven, and Java 25 in JAVA_HOME
test-keycloak VERSION="26.7.3":
    mvn --quiet dependency:copy -Dartifact=org.keycloak:keycloak-quarkus-dist:{{ VERSION }}:tar.gz -DoutputDirectory=target/keycloak
    tar -xzf target/keycloak/keycloak-quarkus-dist-{{ VERSION }}.tar.gz -C target/keycloak
    KEYCLOAK=$PWD/target/keycloak/keycloak-{{ VERSION }} just test-console keycloak.mjs

# The pictures in docs/images
screenshots: (test-console "screenshots.mjs")

# How long the console's pages take with a million messages; it fails above 300 ms
bench-console:
    cargo build --profile dist -p storybus-cli -p storybus-bench-peers --no-default-features
    LOAD=$PWD/target/dist/peers-load tests/console/run target/dist/storybus speed.mjs

# Writes the locks of the tools anew, after a change of tools/pyproject.toml or tools/package.json; needs uv
lock-tools:
    cd tools && npm install --package-lock-only --ignore-scripts --omit-lockfile-registry-resolved
    cd tools && uv pip compile --quiet --universal --python-version 3.14 --no-header --no-annotate \
      $(sed -n 's/^\([a-z0-9_-]*\) = .*/--group \1/p' pyproject.toml) --output-file constraints.txt

# Type-checks the Rust client for Windows and macOS, and the program for macOS; needs rustup
platforms:
    .ci/platforms

# One function through cargo-lambda and zig, as `sam build` builds it
lambda-build: (ci "lambda_build")

# The advisories of the crates, and of what both libraries need at run time; needs the network
audit:
    cargo deny --all-features check advisories
    .ci/audit-libraries

# Our own schema checks against an independent validator over the published schemas, in SOM_DIR
conformance SOM_DIR:
    .ci/som-conformance {{ SOM_DIR }}

# Packages, AWS SDKs, Prometheus, shells and the site, with the real tools; as root in a container
ecosystem *ARGS: (ci "program")
    .ci/ecosystem target/quick/storybus {{ ARGS }}

# Brings docs/openapi.json and the generated parts of the manual up to date
reference:
    site/generate-reference

# The manual as a web site, in target/site
site:
    site/build.py

# The acceptance suite, on one machine
accept *TESTS: (ci "program")
    tests/acceptance/run --serve target/quick/storybus {{ TESTS }}

# The property tests with a new seed and more cases, and the explorations for hours
explore-deep:
    STORYBUS_EXPLORE=deep PROPTEST_RNG_SEED=$RANDOM PROPTEST_CASES=2000 cargo test --release -p storybus-json -p storybus-som -p storybus-sender
    STORYBUS_EXPLORE=deep PROPTEST_RNG_SEED=$RANDOM cargo test --release -p storybus-api -- --include-ignored
    STORYBUS_EXPLORE=deep cargo test --release -p storybus-testkit -p storybus-sqlite -- --nocapture --include-ignored explore model::

# The functions on AWS killed, frozen and cut off at every call of theirs: `whole`, or `deep` at the times of a deployment
proof LENGTH="whole":
    STORYBUS_PROOF={{ LENGTH }} cargo test -p storybus-aws -p storybus-lambda -p storybus-tests --test functions -- --nocapture publish:: jobs:: race::

# From a producer's transaction to a consumer while everything on the way fails: `whole` takes minutes, `hour` an hour and a half
chaos LENGTH="whole":
    STORYBUS_CHAOS={{ LENGTH }} cargo test --no-default-features --test storybus -- --nocapture chaos::
    STORYBUS_SEEDS=100 cargo test --no-default-features --test suite runs::simulation

# Every consumer ends with the producer's last word: seeded runs of all parts, on one machine and on the local AWS stack
last-word SEEDS="100" SEEDS_ON_AWS="5": (ci "program")
    tests/last-word/run target/quick/storybus --seeds {{ SEEDS }}
    trap local-aws/down EXIT; credentials=$(local-aws/up); \
      tests/last-word/run target/debug/storybus-with-aws --local-aws "$credentials" --seeds {{ SEEDS_ON_AWS }}

# `storybus verify` while the power is cut, on a loop device; as root
power-cuts CUTS="20": (ci "program")
    POWER_CUTS={{ CUTS }} PROGRAM=target/quick/storybus python3 tests/machine/test_machine.py -k power

# The guides under systemd and Docker in virtual machines, with the upgrade from RELEASED, a package of an earlier version; as root
guest RELEASED: (ci "program")
    rm -rf target/guest-package && packaging/build target/quick/storybus deb --out target/guest-package
    cargo rustc --profile quick -p storybus-cli --no-default-features --bin storybus -- -C target-feature=+crt-static
    packaging/build target/quick/storybus image --out target/guest-package
    tests/machine/guest target/guest-package/*.deb {{ RELEASED }} --image target/guest-package/*-image-*.tar

# Each client library sends 2,000 messages through a faulty proxy, and each loop runs 2,000 seeds
libraries: (ci "program")
    clients/check --long target/quick/storybus
    cargo test --no-default-features --test bus ten_times -- --ignored
    LOOP_SEEDS=1-2000 cargo test --no-default-features --test bus loop_simulation

# The Java of docs/java-dotnet.md, and its traps; needs Java 25, Maven and PostgreSQL
test-java: (ci "program")
    clients/check-java target/quick/storybus

# The last release's tests of the libraries for Python and TypeScript, on today's; each one that fails needs a step in the changelog
libraries-released COMMIT=released: (ci "program")
    clients/check target/quick/storybus --tests-of {{ COMMIT }}

# Requests that Schemathesis makes from docs/openapi.json, also as an operator
openapi: (ci "program")
    tests/openapi/run target/quick/storybus

# Clients that four public generators make from docs/openapi.json, against the bus; as root
generated-clients: (ci "program" "clients")

# The libraries with the newest Python, Node.js, PostgreSQL, drivers and crates; needs micromamba
libraries-newest *ARGS:
    cargo build --no-default-features
    clients/check-newest target/debug/storybus {{ ARGS }}

# The serverless example on the emulator of AWS, in both languages, while its functions are killed
example: local-aws
    examples/serverless/tests/run python --long
    examples/serverless/tests/run node --long

# AS2 against pyas2lib and OpenSSL, and AS4 against the package as4, with so many invoices in each run of random cuts and kills
edi-interop INVOICES="1000": (ci "program")
    STORYBUS_INVOICES={{ INVOICES }} .ci/edi-interop target/quick/storybus

# The partners' spool with more seeds of kills, and its rules that need minutes
spool-long SEEDS="96": (ci "program")
    STORYBUS_SEEDS={{ SEEDS }} .ci/edi-interop target/quick/storybus -o 'python_files=test_spool_kills.py slow_spool.py'

# Payments to five public implementations of Idempotency-Key, with the guide's settings; needs Node.js and Go 1.27
rest-interop *ARGS:
    cargo build --no-default-features
    tests/rest-interop/run target/debug/storybus {{ ARGS }}

# Promotes a PostgreSQL standby under a relay and seven inboxes, then restarts and silences a server under the side tasks; needs Node.js
failover:
    cargo build --no-default-features
    tests/failover/run target/debug/storybus

# The relay's table and the libraries on MySQL 8.4, where CI has MariaDB, with more seeds of kills; needs micromamba
mysql SEEDS="30": (ci "debian_packages" "program")
    [ -x target/mysql/bin/mysqld ] || micromamba create --quiet --yes --prefix "$PWD/target/mysql" --channel conda-forge 'mysql-server=8.4'
    STORYBUS_MYSQLD=$PWD/target/mysql/bin/mysqld STORYBUS_SEEDS={{ SEEDS }} .ci/run mysql libraries

# The plugin of examples/wordpress in Debian's WordPress, with two editors and a restart of each part
wordpress: (ci "debian_packages" "program")
    tests/mysql/run target/quick/storybus --override-ini=python_files=wordpress_day.py --numprocesses=0

# A relay with REST, AS2 and AS4 partners behind a failing gateway, on a fake clock
sender-simulation SEEDS="500":
    STORYBUS_WEEKENDS=8 STORYBUS_SEEDS={{ SEEDS }} cargo test --no-default-features --test edi -- --include-ignored simulation database_faults

# AS4 against the package as4 and against asx-rs, which needs OpenSSL's headers
as4-interop INVOICES="300":
    cargo build --no-default-features
    cargo build --manifest-path crates/edi/tests/interop/asx/Cargo.toml --target-dir target/asx
    STORYBUS_INVOICES={{ INVOICES }} STORYBUS_ASX_PEER=$PWD/target/asx/debug/asx-peer .ci/edi-interop target/debug/storybus -k as4_

# EDIFACT and XML invoices to and from OpenAS2 and phase4, with cuts, kills, proxies, a rate limit, and a control that must show copies; needs Java 25, Maven, nginx and Varnish. OPENAS2 adds an installed one
edi-gateways OPENAS2="" INVOICES="300":
    cargo build --no-default-features
    STORYBUS_OPENAS2={{ quote(OPENAS2) }} STORYBUS_INVOICES={{ INVOICES }} .ci/edi-gateways target/debug/storybus

# The parsers of MIME, ASN.1, XML, SOAP, gzip, EDIFACT and X12 under libFuzzer; needs a C++ compiler
fuzz-edi SECONDS="3600":
    crates/edi/fuzz/run {{ SECONDS }}

# The rate of AS2 from a relay to the receiver, with processor time and memory
bench-edi MESSAGES="5000":
    cargo build --profile dist -p storybus-cli --no-default-features
    bench/edi.py target/dist/storybus {{ MESSAGES }}

# A relay's folders for 300 partners: its idle processor time, and so many files at once next to `storybus send`
bench-spool FILES="10000":
    cargo build --profile dist -p storybus-cli --no-default-features
    bench/spool.py target/dist/storybus {{ FILES }}

# A relay whose PostgreSQL is far away, next to pg-boss; FOLDER has had `npm install pg-boss@12`
bench-distance FOLDER:
    cargo build --profile dist -p storybus-cli --no-default-features
    bench/distance.py target/dist/storybus {{ FOLDER }}

# A relay that takes so many rows from MariaDB or MySQL, and its idle cost; takes a quarter of an hour and 5 GB
bench-table ROWS="1000000":
    cargo build --profile dist -p storybus-cli --no-default-features
    bench/table.py target/dist/storybus {{ ROWS }}

# The relay's rate for saves next to that for ready messages, and a kill behind 200 saves; needs PostgreSQL
bench-save-table ROWS="10000":
    cargo build --profile dist -p storybus-cli --no-default-features
    bench/saves.py target/dist/storybus {{ ROWS }}

# The processor time, memory and steps of the Lambda functions in both profiles, next to a publish with AWS Powertools; Linux only, and as root for the part with TLS
bench-functions *ARGS:
    bench/lambda/run {{ ARGS }}

# The archive's size and speed, on which docs/costs.md rests
bench:
    cargo build --profile dist -p storybus-bench --no-default-features
    for part in size cost history retention; do target/dist/bench-archive $part; done

# storybus next to PostgreSQL, RabbitMQ, NATS and Redis, in four minutes; bench/peers/run.py names the servers to install
bench-peers *ARGS:
    cargo build --profile dist -p storybus-cli -p storybus-bench-peers --no-default-features
    bench/peers/run.py target/dist/storybus target/dist/peers-load {{ ARGS }}

# The memory of `storybus message list` with 10,000 and 100,000 messages; it fails if that grows with the list
bench-listing PROGRAM:
    bench/listing.py {{ PROGRAM }}

# Publishes alone and next to readers of snapshots, dead letters and health
bench-mixed *ARGS:
    cargo build --profile dist -p storybus-cli -p storybus-bench-peers --no-default-features
    bench/peers/mixed.py target/dist/storybus target/dist/peers-load {{ ARGS }}

# A bus with a million messages: its rate, its memory, and a start after a kill; takes a quarter of an hour
bench-large *ARGS:
    cargo build --profile dist -p storybus-cli -p storybus-bench-peers --no-default-features
    bench/peers/large.py target/dist/storybus target/dist/peers-load {{ ARGS }}

# The time of an enqueue, and the rate and memory of a relay, also next to a stuck story or a backlog; takes a quarter of an hour and 10 GB
bench-sender *ARGS:
    cargo build --profile dist -p storybus-cli -p storybus-bench --no-default-features
    target/dist/bench-sender --storybus target/dist/storybus {{ ARGS }}

# How fast the libraries' loops catch up, and how long new stories wait after a bad release, next to those of a commit; takes eight minutes
bench-loops COMMIT=released: (ci "program")
    clients/bench target/quick/storybus {{ COMMIT }} --catch-up

# A save of a story next to an enqueue, in three languages and with up to 100,000 stories
bench-saves *ARGS: (ci "program")
    cargo build --profile quick --no-default-features --example save_benchmark
    clients/bench-saves target/quick/storybus target/quick/examples/save_benchmark {{ ARGS }}

# What docs/benchmarks.md reports of batches, in three minutes
bench-batches *ARGS:
    cargo build --profile dist --no-default-features
    bench/batches.py target/dist/storybus {{ ARGS }}

# A round of notices for so many consumers, of which a tenth have an address that hangs
bench-notices CONSUMERS="1000":
    cargo build --profile dist -p storybus-cli --no-default-features
    bench/notices.py target/dist/storybus {{ CONSUMERS }}

# Push with many consumers, of which a fifth hang
bench-push *ARGS:
    cargo build --profile dist --no-default-features
    bench/push.py target/dist/storybus {{ ARGS }}

# The bus of template.yaml on this machine, on an emulator of AWS; the last line is its credentials file
local-aws *ARGS:
    local-aws/up {{ ARGS }}

# Stops it
local-aws-down:
    local-aws/down

# The same requests to a bus on this machine and to the local AWS stack, with five seeds
differential OPERATIONS="2000":
    # Each seed gets a new stack, because the emulator slows down as its tables grow.
    trap local-aws/down EXIT; for seed in 1 2 3 4 5; do credentials=$(local-aws/up); \
      python3 tests/differential --serve target/debug/storybus-with-aws "$credentials" --operations {{ OPERATIONS }} --seed $seed; \
      local-aws/down; done

# The functions for arm64, built as `deploy/up` builds them, on the local stack under QEMU; needs qemu-user-static and libc6-arm64-cross
local-aws-arm64:
    local-aws/arm64

# The local stack against AWS's limits, in 100 minutes: a long replay, an endpoint that is away for an hour, a teardown, a first deployment that fails
local-aws-drill:
    trap local-aws/down EXIT; local-aws/up && local-aws/drill --long

# The acceptance suite on a stack from the bundle: BUNDLE is a file of `packaging/build … aws`
local-aws-bundle BUNDLE:
    trap local-aws/down EXIT; tests/acceptance/run --credentials "$(local-aws/up --bundle {{ BUNDLE }})"

# deploy/rehearse from the bundle to its end, on the emulator
local-aws-rehearsal:
    trap local-aws/down EXIT; local-aws/up && local-aws/drill --long rehearsal

# The upgrade of a stack from a released commit to this one
local-aws-upgrade COMMIT=released:
    rm -rf target/released && mkdir -p target/released && git archive {{ COMMIT }} | tar -xC target/released
    trap "$PWD/local-aws/down" EXIT; local-aws/up && cd target/released && \
      CARGO_TARGET_DIR=$PWD/.. STORYBUS_CARGO=plain STORYBUS_BUILD_PROFILE=dev STORYBUS_ARCHITECTURE=$(uname -m | sed s/aarch64/arm64/) \
      SAM_CLI_TELEMETRY=0 "${STORYBUS_LOCAL_AWS:-../local-aws}/venv-sam/bin/sam" build && "$OLDPWD/local-aws/drill" upgrade --upgrade-from "$PWD"

# The bundle's example for Terraform, with OpenTofu on the emulator; needs micromamba
terraform:
    trap local-aws/down EXIT; local-aws/up && local-aws/drill terraform

# The bundle's example for CDK, on the emulator; needs Node.js 26
cdk:
    trap local-aws/down EXIT; local-aws/up && local-aws/drill cdk

# Records what later releases must keep of this one: stored data, commands, routes and the stack; needs libfaketime, PostgreSQL and MariaDB
record-release VERSION:
    cargo build --no-default-features
    trap local-aws/down EXIT; local-aws/up && python3 tests/compatibility/record.py target/debug/storybus {{ VERSION }}
    tests/template/run --release

# A second opinion on DynamoDB: the port suites, the function proofs and the acceptance suite on Dynoxide
dynoxide $STORYBUS_DYNOXIDE=(justfile_directory() / "target/dynoxide/bin/dynoxide"):
    cargo install --debug --locked --root target/dynoxide --no-default-features --features native-sqlite,http-server,cli dynoxide-rs@3.2.0
    cargo test -p storybus-aws -p storybus-lambda -p storybus-tests --no-fail-fast --test aws --test functions -- conformance:: publish:: jobs:: race::
    local-aws/down; trap local-aws/down EXIT; tests/acceptance/run --credentials "$(local-aws/up)"

# The bus on this machine, with something to try it with
demo:
    cargo run --no-default-features --bin storybus -- serve --demo
