# Builds unsigned binaries, packages and checksums as an artifact. make release GPG_KEY=... builds signed ones.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/make.yml
    with:
      targets: check test test-full test-extended
  release:
    needs: test
    uses: ./.github/workflows/make.yml
    with:
      targets: release
