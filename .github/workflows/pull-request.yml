# Runs .ci/run, which has the list of checks, for every pull request and for main.
# Each night it runs with the long form of every exploration.
name: pull request

on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "17 2 * * *"

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      # rust-version of Cargo.toml: the oldest Rust must work, and a newer one brings new lints.
      image: rust:1.95-bookworm
      # The tests of a full disk mount a tmpfs, and buildah builds an image.
      options: --init --privileged
    env:
      STORYBUS_CI_CACHE: /var/cache/storybus-ci
      STORYBUS_EXPLORE: ${{ github.event_name == 'schedule' && 'whole' || '' }}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-node@v6
        with: {node-version: "20"}
      - uses: mamba-org/setup-micromamba@v2
        with: {init-shell: none, micromamba-binary-path: /usr/local/bin/micromamba}
      - run: |
          git config --global --add safe.directory '*'
          rustup component add clippy rustfmt
          apt-get update && apt-get install --yes --no-install-recommends python3-venv postgresql zstd
      - uses: actions/cache@v5
        with:
          path: /var/cache/storybus-ci
          key: ci-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}
      # Every run has the same path, but other files: compile our own crates again.
      - run: rm -f "$STORYBUS_CI_CACHE/checkout" && .ci/run
