# Builds once, deploys to staging, tests it, and deploys the same build to production.
# docs/releases.md explains the setup. GitHub stores no secret: the jobs log in to AWS with OIDC.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:
    inputs:
      all-at-once:
        description: Deploy to production at once and ignore alarms
        type: boolean
        default: false

permissions:
  contents: read

concurrency:
  group: release
  cancel-in-progress: false

env:
  RUSTUP_TOOLCHAIN: "1.100" # rust-version of Cargo.toml
  SAM_CLI_TELEMETRY: "0"

jobs:
  # A tag deploys only where the repository's variable DEPLOY_TAGS says that AWS is set up.
  checks:
    if: github.event_name == 'workflow_dispatch' || vars.DEPLOY_TAGS == 'true'
    uses: ./.github/workflows/pull-request.yml

  # This job runs the build scripts of dependencies, so it has no access to AWS.
  # It runs on arm64, as the functions do, so that it can start one.
  build:
    if: github.event_name == 'workflow_dispatch' || vars.DEPLOY_TAGS == 'true'
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with: {persist-credentials: false}
      - uses: actions/setup-python@ece7cb06caefa5fff74198d8649806c4678c61a1 # v6.3.0
        with: {python-version-file: .python-version}
      - run: pip install -r local-aws/requirements-sam.txt -r deploy/requirements-build.txt
      - run: rustup toolchain install --profile minimal "$RUSTUP_TOOLCHAIN"
      - run: STORYBUS_BUILD_PROFILE=lambda-bundle deploy/build
      - run: cargo build --locked --package storybus-cli
      # An artifact loses the permission to execute; a tar file keeps it.
      - run: tar -cf build.tar .aws-sam/build target/debug/storybus
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        with: {name: build, path: build.tar, retention-days: 30}

  staging:
    needs: [checks, build]
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 60
    environment: staging
    permissions:
      contents: read
      id-token: write
    env:
      STACK: ${{ vars.STACK || 'storybus-staging' }}
      PARAMETERS: ${{ vars.PARAMETERS }}
      RELEASE: AllAtOnce
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with: {persist-credentials: false}
      - uses: actions/setup-python@ece7cb06caefa5fff74198d8649806c4678c61a1 # v6.3.0
        with: {python-version-file: .python-version}
      - run: pip install -r local-aws/requirements-sam.txt
      - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
        with: {name: build}
      - run: tar -xf build.tar
      - uses: aws-actions/configure-aws-credentials@e6de054238d6b7531b4efff3b6587d9aade6a06c # v6.2.3
        with:
          role-to-assume: ${{ vars.AWS_ROLE_ARN }}
          aws-region: ${{ vars.AWS_REGION }}
      - run: xargs deploy/stack "$STACK" <<< "$PARAMETERS Release=$RELEASE"
      # With exec, the script gets the signal of a cancelled run, and can store new credentials.
      - run: exec deploy/check --storybus target/debug/storybus "$STACK"

  production:
    needs: staging
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 60
    environment: production
    permissions:
      contents: read
      id-token: write
    env:
      STACK: ${{ vars.STACK || 'storybus' }}
      PARAMETERS: ${{ vars.PARAMETERS }}
      RELEASE: ${{ inputs.all-at-once && 'AllAtOnce' || vars.RELEASE || 'Canary10Percent10Minutes' }}
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with: {persist-credentials: false}
      - uses: actions/setup-python@ece7cb06caefa5fff74198d8649806c4678c61a1 # v6.3.0
        with: {python-version-file: .python-version}
      - run: pip install -r local-aws/requirements-sam.txt
      - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
        with: {name: build}
      - run: tar -xf build.tar
      - uses: aws-actions/configure-aws-credentials@e6de054238d6b7531b4efff3b6587d9aade6a06c # v6.2.3
        with:
          role-to-assume: ${{ vars.AWS_ROLE_ARN }}
          aws-region: ${{ vars.AWS_REGION }}
      - run: xargs deploy/stack "$STACK" <<< "$PARAMETERS Release=$RELEASE"
