# The long forms that docs/guarantees.md cites, the advisories of the dependencies, and the types on other platforms.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  recipe:
    name: just ${{ matrix.recipe }}
    strategy:
      fail-fast: false
      matrix:
        recipe: [audit, test-long, explore, proof, chaos, libraries, libraries-released, last-word, lambda-build, platforms]
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    container:
      image: rust:1.95-bookworm # rust-version of Cargo.toml
      options: --init
    env:
      RECIPE: ${{ matrix.recipe }}
    steps:
      - uses: actions/checkout@v5
        # `libraries-released` takes the tests of an earlier commit.
        with: {persist-credentials: false, fetch-depth: 0}
      - uses: ./.github/actions/prepare
      - run: micromamba create --quiet --yes --prefix /opt/tools --channel conda-forge just cargo-deny=0.19
      - run: PATH="$PATH:/opt/tools/bin" just "$RECIPE"

  # On GitHub, the step `external` has no copy of the standard.
  conformance:
    name: just conformance
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: rust:1.95-bookworm # rust-version of Cargo.toml
      options: --init
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: ./.github/actions/prepare
      - uses: actions/checkout@v5
        with:
          repository: storyobjectmodel/som
          ref: fe60aa4f9c3b6e32906767131f5ba89693dc8107 # SOM 1.0 with its negative examples
          path: target/som
          persist-credentials: false
      - run: micromamba create --quiet --yes --prefix /opt/tools --channel conda-forge just
      - run: PATH="$PATH:/opt/tools/bin" just conformance target/som
