# The checks of every change. This workflow passes actionlint, but has never run.
name: CI

on:
  push:
  pull_request:

permissions:
  contents: read

# A pull request needs only the result of its newest commit.
concurrency:
  group: ci-${{ github.event.pull_request.number || github.run_id }}
  cancel-in-progress: true

defaults:
  run:
    shell: bash

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 110
    # The scripts fetch packages of Debian 12, and need root with control groups, FUSE, loop devices and namespaces.
    # soak.yml has the same container.
    container:
      image: rust:1-bookworm
      # --init collects the processes whose parents the tests kill.
      options: --privileged --cgroupns=host --init
      volumes:
        # Loop devices that are created later appear only in the machine's /dev.
        - /dev:/dev
        # The tests' Docker daemon cannot keep its layers on the container's overlay.
        - /tmp
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/prerequisites
      # Ends before the job does, so that the logs are kept.
      - run: .ci/run
        timeout-minutes: 90
        env:
          CI: "true"
      - uses: actions/upload-artifact@v6
        if: ${{ !cancelled() }}
        with:
          name: logs
          path: target/ci
          retention-days: 14
          overwrite: true
