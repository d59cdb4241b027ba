name: prepare
description: Installs what .ci/run needs into the container rust:1.100-bookworm.

runs:
  using: composite
  steps:
    - uses: actions/setup-node@v6
      with: {node-version: "26"}
    - uses: actions/setup-python@v6
      with: {python-version-file: .python-version}
    - uses: actions/setup-java@v5
      with: {distribution: temurin, java-version: "25"}
    - uses: actions/setup-go@v6
      with: {go-version: "1.27"}
    - uses: mamba-org/setup-micromamba@v3
      with: {init-shell: none, micromamba-binary-path: /usr/local/bin/micromamba}
    - shell: bash
      run: |
        git config --global --add safe.directory '*'
        micromamba create --quiet --yes --prefix /opt/gcc --channel conda-forge gcc=16 gxx=16
        echo /opt/gcc/bin >>"$GITHUB_PATH"
        rustup component add clippy rustfmt
        apt-get update && apt-get install --yes --no-install-recommends maven postgresql zstd
