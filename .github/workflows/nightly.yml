# The long forms that docs/guarantees.md cites, the advisories of the dependencies, and the types on other platforms.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  plan:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      jobs: ${{ steps.list.outputs.jobs }}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - id: list
        run: echo "jobs=$(.ci/nightly --list | jq --raw-input . | jq --slurp --compact-output .)" >> "$GITHUB_OUTPUT"

  readme-on-macos:
    runs-on: macos-15
    timeout-minutes: 90
    env:
      RUSTUP_TOOLCHAIN: "1.100" # rust-version of Cargo.toml
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: rustup toolchain install --profile minimal "$RUSTUP_TOOLCHAIN"
      - name: Run the tests
        run: |
          command=$(.ci/readme-command test)
          bash -ec "$command"
      - name: Run the bus
        if: ${{ !cancelled() }}
        run: |
          bash -c "exec $(.ci/readme-command run)" &
          target/debug/storybus ping --credentials-file storybus-data/credentials.json --patience 10m
          bash -ec "$(.ci/readme-command first)" | grep duplicate
          kill $!

  recipe:
    needs: plan
    name: just ${{ matrix.recipe }}
    strategy:
      fail-fast: false
      matrix:
        recipe: ${{ fromJSON(needs.plan.outputs.jobs) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    container:
      image: rust:1.100-bookworm # rust-version of Cargo.toml
      # In `slow-steps`, buildah builds an image.
      options: --init ${{ matrix.recipe == 'slow-steps' && '--privileged' || '' }}
    env:
      RECIPE: ${{ matrix.recipe }}
      STORYBUS_SOM: target/som
    steps:
      - uses: actions/checkout@v5
        # `local-aws-upgrade` takes files of an earlier commit.
        with: {persist-credentials: false, fetch-depth: 0}
      - uses: ./.github/actions/prepare
      # On GitHub, the step `external` has no copy of the standard.
      - if: ${{ matrix.recipe == 'conformance' }}
        uses: actions/checkout@v5
        with:
          repository: storyobjectmodel/som
          ref: fe60aa4f9c3b6e32906767131f5ba89693dc8107 # SOM 1.0 with its negative examples
          path: target/som
          persist-credentials: false
      - if: ${{ matrix.recipe == 'local-aws-arm64' }}
        run: apt-get update && apt-get install --yes --no-install-recommends qemu-user-static libc6-arm64-cross
      - run: micromamba create --quiet --yes --prefix /opt/tools --channel conda-forge just cargo-deny=0.19
      # Debian's Go is too old.
      - if: ${{ matrix.recipe == 'rest-interop' }}
        run: micromamba install --quiet --yes --prefix /opt/tools --channel conda-forge go-nocgo
      - run: PATH="$PATH:/opt/tools/bin" just nightly "$RECIPE"
