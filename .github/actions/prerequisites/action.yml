name: Prerequisites
description: Installs what docs/contributing/ci.md lists, in a job's container of the image rust:1-bookworm.

runs:
  using: composite
  steps:
    # The runner mounts its own daemon's socket where agents look by default. Tests start a daemon of their own.
    - name: Hide the runner's Docker daemon
      shell: bash
      run: |
        if mountpoint -q /var/run/docker.sock; then
          umount /var/run/docker.sock
          rm /var/run/docker.sock
        fi

    # The checkout belongs to the runner's user, and the steps run as root.
    - name: Let git read the checkout
      shell: bash
      run: git config --system --add safe.directory '*'

    # .ci/run would install nftables and jq, but some checks of .ci/soak expect them.
    - name: Debian's packages
      shell: bash
      env:
        DEBIAN_FRONTEND: noninteractive
      run: |
        apt-get -q update
        apt-get -qy install --no-install-recommends \
          binutils chromium curl e2fsprogs fonts-dejavu-core iproute2 jq nftables openjdk-17-jdk-headless openssl \
          procps python3-dev python3-pip python3-venv zstd

    - name: The toolchain of rust-toolchain.toml
      shell: bash
      run: rustup toolchain install

    - uses: actions/setup-node@v6
      with:
        node-version: 20

    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
        post-cleanup: none

    # Only under this name, so that python3 stays Debian's.
    - name: Python 3.10 for pymesos
      shell: bash
      run: |
        micromamba create --yes --quiet --prefix /opt/python3.10 --channel conda-forge python=3.10
        printf '#!/bin/sh\nexec /opt/python3.10/bin/python3.10 "$@"\n' >/usr/local/bin/python3.10
        chmod 0755 /usr/local/bin/python3.10
