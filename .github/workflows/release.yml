# Builds unsigned binaries, packages and checksums as an artifact. make release GPG_KEY=... builds signed ones.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  push:
    uses: ./.github/workflows/push.yml
  extended:
    strategy:
      matrix:
        targets: # the parts of make test-extended
          - extended-scenarios
          - extended-alone extended-race-daemon extended-kernels unit
          - extended-newest
          - extended-oldest
    uses: ./.github/workflows/make.yml
    with:
      targets: ${{ matrix.targets }}
  release:
    needs: [push, extended]
    uses: ./.github/workflows/make.yml
    with:
      targets: release
