# A tag such as v0.4.0 publishes the files of `make package`. See "Publishing a release" in CONTRIBUTING.md.
name: release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: write
  packages: write

jobs:
  publish:
    # The binary needs a C library that is at least as new as the one of this system.
    runs-on: ubuntu-22.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: make publish-deps
      - run: make package
      - run: make package ARCH=arm64
      - run: make publish
        env:
          TAG: ${{ github.ref_name }}
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
          REGISTRY: ${{ vars.REGISTRY }}
          REGISTRY_USER: ${{ github.actor }}
