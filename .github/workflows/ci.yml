# Every job only prepares a machine and calls .ci/run, so a failure can be repeated on any other machine.
# actionlint accepts this file. It has not run on GitHub yet.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  quick:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    strategy:
      fail-fast: false
      matrix:
        python: ["3.11", "3.12", "3.13", "3.14"]
        part: [quick]
        include:
          - python: "3.15"
            part: newest # the same tests, without the tools that cannot be installed there
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # Tests run the released programs out of the history.
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - run: .ci/run ${{ matrix.part }}
        env:
          PYTHON: python${{ matrix.python }} # The Makefile would prefer the system's own.

  long:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: buildpack-deps:bookworm # Debian 12, whose packages .ci/run installs
      options: --privileged --init # Tests mount file systems, make network namespaces, and kill parent processes.
    env:
      # The checkout belongs to the runner's user, and git runs as root.
      GIT_CONFIG_COUNT: 1
      GIT_CONFIG_KEY_0: safe.directory
      GIT_CONFIG_VALUE_0: "*"
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: .ci/run long
