# The job that the other workflows share: make targets on a Debian 12 machine. SYSTEM among them selects other packages.
name: make

on:
  workflow_call:
    inputs:
      targets:
        required: true
        type: string

permissions:
  contents: read

jobs:
  make:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    container:
      image: golang:1.26-bookworm
      # The test hosts need namespaces, loop devices, cgroups, and overlay mounts outside the container's own overlay.
      options: --privileged --init --cgroupns=host -v /dev:/dev -v /tmp -v /var/tmp -v /var/cache/pgha-tests
    env:
      # The checkout belongs to the runner's user, and git runs as root.
      GIT_CONFIG_COUNT: 1
      GIT_CONFIG_KEY_0: safe.directory
      GIT_CONFIG_VALUE_0: "*"
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the version number and the upgrade tests need the history
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        if: contains(inputs.targets, 'extended-scenarios') || contains(inputs.targets, 'extended-postgres')
      - run: make ${{ inputs.targets }}
      - uses: actions/upload-artifact@v5
        if: always()
        with:
          name: ${{ inputs.targets }}
          path: |
            bin/*.log
            dist/
          if-no-files-found: ignore
