# Each part of .ci/soak in a job of its own. This workflow passes actionlint, but has never run.
name: Soak

on:
  schedule:
    - cron: "23 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: soak

defaults:
  run:
    shell: bash

jobs:
  part:
    name: ${{ matrix.part }}
    strategy:
      fail-fast: false
      matrix:
        part: [simulations, upgrade, chaos, storage, clients, systems, mutants, packaging]
    runs-on: ubuntu-24.04
    timeout-minutes: 270
    # As in ci.yml, which has the reasons.
    container:
      image: rust:1-bookworm
      options: --privileged --cgroupns=host --init
      volumes:
        - /dev:/dev
        - /tmp
    steps:
      - uses: actions/checkout@v5
        with:
          # The part `upgrade` builds the commits of releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prerequisites
      - if: ${{ matrix.part == 'packaging' }}
        run: git clone --depth 1 https://github.com/RustSec/advisory-db /tmp/advisory-db
      - run: .ci/soak 240 "$PART"
        env:
          ADVISORY_DB: /tmp/advisory-db
          CI: "true"
          PART: ${{ matrix.part }}
      - uses: actions/upload-artifact@v6
        if: ${{ !cancelled() }}
        with:
          name: soak-${{ matrix.part }}
          path: target/soak
          retention-days: 14
          overwrite: true
