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
        targets:
          # The parts of make test-extended, which together exceed the time limit of one job.
          - extended-scenarios
          - extended-alone extended-race-daemon extended-kernels unit
          - extended-newest
          - extended-oldest
          - extended-postgres-14 extended-postgres-16
          - demo test test-slow SYSTEM=bookworm
          - demo test test-slow SYSTEM=trixie
          - demo test test-slow SYSTEM=testing
          - bench SYSTEM=trixie RUNS=3 ROWS=switchover,power-off,quiet,path,rates SYSTEMS=pgha,tuned
          - soak MINUTES=20 ROUNDS=1 SEEDS=3 SCHEDULES=500000
          - race
          - newest
          - fuzz
          - vulncheck
    uses: ./.github/workflows/make.yml
    with:
      targets: ${{ matrix.targets }}

  # Without a container and through sudo, so that the tests use Ubuntu's kernel, AppArmor and packages.
  ubuntu:
    strategy:
      fail-fast: false
      matrix:
        targets: [test test-slow, ubuntu UBUNTU=noble, ubuntu UBUNTU=resolute]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the version number and the upgrade tests need the history
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: make ${{ matrix.targets }}
      - uses: actions/upload-artifact@v5
        if: always()
        with:
          name: ubuntu-${{ strategy.job-index }}
          path: bin/*.log
          if-no-files-found: ignore
