name: push

on:
  push:
    branches: ["**"]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/make.yml
    with:
      targets: check test test-full # as .ci/run
