name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  azure:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: opentofu/setup-opentofu@v1
        with:
          tofu_version: 1.11.5
          tofu_wrapper: false
      - run: make azure
  test:
    strategy:
      fail-fast: false
      matrix:
        targets: [test-full, race, major, debian13, fuzz]
    uses: ./.github/workflows/make.yml
    with:
      targets: ${{ matrix.targets }}
