name: push

on:
  push:
    branches: ["**"]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        # .ci/run, and the rest of make test-full. The last job runs each suite that no other job names.
        targets:
          - check test
          - test-slow
          - test-clusters SYSTEM=trixie ONLY=operations
          - test-clusters SYSTEM=trixie ONLY='backups major'
          - test-clusters SYSTEM=trixie ONLY='applications bootstrap'
          - test-clusters SYSTEM=trixie ONLY='faults systemd'
          - test-clusters SYSTEM=trixie ONLY='pairs security sites'
          - test-full SYSTEM=trixie EXCEPT='operations backups major applications bootstrap faults systemd pairs security sites'
    uses: ./.github/workflows/make.yml
    with:
      targets: ${{ matrix.targets }}
