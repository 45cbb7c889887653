# The packages of a tag, in a draft of its release. This workflow passes actionlint, but has never run.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  package:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The program needs the C library of the system that builds it, or a later one.
    container: rust:1-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Prerequisites
        env:
          DEBIAN_FRONTEND: noninteractive
        run: |
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
          apt-get -q update
          apt-get -qy install --no-install-recommends binutils openjdk-17-jdk-headless python3-pip python3-venv
          rustup toolchain install
      - run: crates/clients/java/build
      - run: deploy/package target/package
      - name: The tag names the program's version
        run: |
          version=$(target/dist/regency version | cut -d ' ' -f 2)
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "error: the tag is $GITHUB_REF_NAME, but the program has the version $version" >&2
            exit 1
          fi
          tar -C target/package -czf "target/package/regency-$version-$(dpkg --print-architecture)-image.tar.gz" image
      - uses: actions/upload-artifact@v6
        with:
          name: packages
          path: target/package/regency*
          if-no-files-found: error
          overwrite: true

  # The only job that may write, so it runs no code of the repository or of its dependencies.
  draft:
    needs: package
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: packages
      - name: Upload the packages
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum regency* >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Regency ${GITHUB_REF_NAME#v}" \
            --notes 'CHANGELOG.md lists the changes, and deploy/README.md describes the installation.' regency* SHA256SUMS
