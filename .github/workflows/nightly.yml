# Each part of .ci/nightly in a job of its own. This workflow passes actionlint, but has never run.
name: Nightly

on:
  schedule:
    - cron: "23 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: nightly

defaults:
  run:
    shell: bash

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        run: |
          parts=$(.ci/nightly --list | jq --raw-input --null-input --compact-output '[inputs]')
          echo "parts=$parts" >>"$GITHUB_OUTPUT"

  part:
    needs: list
    name: ${{ matrix.part }}
    strategy:
      fail-fast: false
      # Leaves runners for the checks of changes.
      max-parallel: 10
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    runs-on: ubuntu-24.04
    # The host's limit.
    timeout-minutes: 360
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
      # Ends before the job does, so that the reports are kept.
      - run: .ci/nightly target/nightly "$PART"
        timeout-minutes: 340
        env:
          CI: "true"
          PART: ${{ matrix.part }}
      - uses: actions/upload-artifact@v6
        if: ${{ !cancelled() }}
        with:
          name: nightly-${{ matrix.part }}
          path: target/nightly
          retention-days: 14
          overwrite: true
