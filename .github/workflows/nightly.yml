name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        targets: [test-full, race, major, debian13, fuzz]
    uses: ./.github/workflows/make.yml
    with:
      targets: ${{ matrix.targets }}
