name: prepare
description: Installs what .ci/run needs into the container rust:1.95-bookworm.

runs:
  using: composite
  steps:
    - uses: actions/setup-node@v6
      with: {node-version: "20"}
    - uses: mamba-org/setup-micromamba@v3
      with: {init-shell: none, micromamba-binary-path: /usr/local/bin/micromamba}
    - shell: bash
      run: |
        git config --global --add safe.directory '*'
        rustup component add clippy rustfmt
        apt-get update && apt-get install --yes --no-install-recommends python3-venv postgresql zstd
