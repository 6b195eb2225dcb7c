# A tag such as v0.4.0 publishes the files of `make package`. See "Publishing a release" in CONTRIBUTING.md.
name: release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  package:
    runs-on: ubuntu-latest
    # The binary needs a C library that is at least as new as the one of this system. The images for arm64 need Debian's
    # packages, because the sources of the runner have none for that architecture.
    container: rust:1-bookworm
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: make publish-deps
      - run: make package
      - run: make package ARCH=arm64
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: target/package

  # The runner has gh and helm.
  publish:
    needs: package
    runs-on: ubuntu-latest
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: packages
          path: target/package
      - run: make publish-deps
      - run: make publish
        env:
          TAG: ${{ github.ref_name }}
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
          REGISTRY: ${{ vars.REGISTRY }}
          REGISTRY_USER: ${{ github.actor }}
