# Runs the steps of .ci/run for every pull request, for main, and before a release is deployed.
name: pull request

on:
  pull_request:
  push:
    branches: [main]
  workflow_call:

permissions:
  contents: read

concurrency:
  group: checks-${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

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
        run: echo "jobs=$(.ci/run --jobs | jq --raw-input . | jq --slurp --compact-output .)" >> "$GITHUB_OUTPUT"

  checks:
    needs: plan
    name: ${{ matrix.steps }}
    strategy:
      fail-fast: false
      matrix:
        steps: ${{ fromJSON(needs.plan.outputs.jobs) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      # rust-version of Cargo.toml: the oldest Rust must work, and a newer one brings new lints.
      image: rust:1.100-bookworm
      # The tests of a full disk mount a tmpfs, and buildah builds an image.
      options: --init --privileged
    env:
      STORYBUS_CI_CACHE: /var/cache/storybus-ci
      # Its files would not fit into GitHub's cache.
      CARGO_INCREMENTAL: "0"
      STEPS: ${{ matrix.steps }}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: ./.github/actions/prepare
      - id: cache
        uses: actions/cache/restore@v5
        with:
          path: /var/cache/storybus-ci
          key: ci-${{ strategy.job-index }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', '.ci/cargo.toml') }}
      - run: echo "$STEPS" | xargs .ci/run debian_packages
      # Also after a failure, so that the run with the fix does not start cold.
      - if: ${{ !cancelled() && steps.cache.outputs.cache-hit != 'true' }}
        uses: actions/cache/save@v5
        with:
          path: /var/cache/storybus-ci
          key: ${{ steps.cache.outputs.cache-primary-key }}
