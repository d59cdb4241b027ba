# Builds and tries the packages of docs/install.md. For a tag, it attaches them to a draft release.
name: packages

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: "1.100" # rust-version of Cargo.toml

jobs:
  build:
    strategy:
      fail-fast: false
      matrix:
        # The static program runs on every Linux, so all packages carry that one.
        include:
          - {target: x86_64-unknown-linux-gnu, runner: ubuntu-24.04}
          - {target: aarch64-unknown-linux-gnu, runner: ubuntu-24.04-arm}
          - {target: x86_64-unknown-linux-musl, runner: ubuntu-24.04, more: deb image wheel npm}
          - {target: aarch64-unknown-linux-musl, runner: ubuntu-24.04-arm, more: deb image wheel npm}
          - {target: x86_64-apple-darwin, runner: macos-15-intel, more: wheel npm}
          - {target: aarch64-apple-darwin, runner: macos-15, more: wheel npm}
    runs-on: ${{ matrix.runner }}
    # The other targets have never been built (docs/status.md), and must not block the draft.
    continue-on-error: ${{ matrix.target != 'x86_64-unknown-linux-gnu' }}
    timeout-minutes: 120
    env:
      TARGET: ${{ matrix.target }}
      MACOSX_DEPLOYMENT_TARGET: "11.0"
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-python@v6
        with: {python-version-file: .python-version}
      - if: endsWith(matrix.target, 'musl')
        run: sudo apt-get update && sudo apt-get install --yes musl-tools buildah
      - run: rustup toolchain install --profile minimal "$RUSTUP_TOOLCHAIN" && rustup target add "$TARGET"
      - if: ${{ !endsWith(matrix.target, 'gnu') }}
        run: cargo build --locked --profile dist --package storybus-cli --target "$TARGET"
      # A program needs the glibc that it was linked with, so the runner's Rust builds it in an older system.
      - name: Build for glibc 2.35
        if: endsWith(matrix.target, 'gnu')
        run: |
          docker run --rm --user "$(id -u):$(id -g)" --volume "$PWD:/source" --workdir /source \
            --volume "$(rustc --print sysroot):/rust:ro" --env PATH=/rust/bin:/usr/bin --env CARGO_HOME=/tmp/cargo \
            buildpack-deps:jammy cargo build --locked --profile dist --package storybus-cli --target "$TARGET"
          needed=$(readelf --version-info "target/$TARGET/dist/storybus" | grep -oP 'GLIBC_2\.\K\d+' | sort -n | tail -n 1)
          test "$needed" -le 35
      - if: github.ref_type == 'tag'
        run: test "$("target/$TARGET/dist/storybus" --version)" = "storybus ${GITHUB_REF_NAME#v}"
      - run: packaging/build "target/$TARGET/dist/storybus" archive ${{ matrix.more }} --target "$TARGET"
      - name: Try the archive
        run: |
          tar -xf target/packages/*.tar.gz --strip-components=1 -C "$RUNNER_TEMP"
          cd "$RUNNER_TEMP"
          bin/storybus serve --demo --addr localhost:0 &
          bin/storybus ping --credentials-file storybus-data/credentials.json --patience 60
          bin/storybus example story.context | bin/storybus publish -
          bin/storybus pull | grep story.context
          kill $!
      - name: Try the service and the image
        if: endsWith(matrix.target, 'musl')
        run: |
          sudo apt-get install --yes ./target/packages/*.deb
          storybus ping
          sudo apt-get purge --yes storybus
          docker load --input target/packages/*-image-*.tar
          docker compose --file packaging/container/compose.yaml up --wait
      - uses: actions/upload-artifact@v6
        with: {name: "${{ matrix.target }}", path: target/packages/storybus*}

  # The functions with their template, so that an operator needs no Rust.
  aws:
    strategy:
      fail-fast: false
      matrix:
        include:
          - {architecture: arm64, runner: ubuntu-24.04-arm}
          - {architecture: x86_64, runner: ubuntu-24.04}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    env:
      STORYBUS_ARCHITECTURE: ${{ matrix.architecture }}
      SAM_CLI_TELEMETRY: "0"
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-python@v6
        with: {python-version-file: .python-version}
      - run: pip install -r deploy/requirements-sam.txt -r deploy/requirements-build.txt
      - run: rustup toolchain install --profile minimal "$RUSTUP_TOOLCHAIN"
      - run: STORYBUS_BUILD_PROFILE=lambda-bundle deploy/build && cargo build --locked --package storybus-cli
      - run: packaging/build .aws-sam/build aws --program target/debug/storybus
      - uses: actions/upload-artifact@v6
        with: {name: "aws-${{ matrix.architecture }}", path: target/packages/storybus*}

  site:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: rustup toolchain install --profile minimal "$RUSTUP_TOOLCHAIN" && cargo install --locked mdbook@0.5.2
      - run: site/build.py && tar -czf storybus-site.tar.gz -C target site
      - uses: actions/upload-artifact@v6
        with: {name: site, path: storybus-site.tar.gz}

  draft:
    if: github.ref_type == 'tag'
    needs: [build, aws, site]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with: {path: built}
      # Several jobs make the same library for npm.
      - run: find built -type f -exec cp {} . \; && sha256sum storybus* > SHA256SUMS
      # A build that failed has left no artifact.
      - name: Name what the draft lacks
        run: |
          touch lacking.md
          while read -r target packages; do
            [ -d "built/$target" ] || echo "**Missing for $target:** $packages." | tee --append lacking.md
          done <<END
          aarch64-unknown-linux-gnu the archive
          x86_64-unknown-linux-musl the archive, the Debian package, the image, and the packages for PyPI and npm
          aarch64-unknown-linux-musl the archive, the Debian package, the image, and the packages for PyPI and npm
          x86_64-apple-darwin the archive, and the packages for PyPI and npm
          aarch64-apple-darwin the archive, and the packages for PyPI and npm
          END
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes --notes-file lacking.md storybus* SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
