name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # The Makefile lists the targets, for this workflow and for .ci/run.
  list:
    runs-on: ubuntu-24.04
    outputs:
      targets: ${{ steps.list.outputs.targets }}
    steps:
      - uses: actions/checkout@v4
      - id: list
        env:
          ALL: ${{ github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' }}
        run: |
          targets=$(make -s list-checks)
          if [ "$ALL" = true ]; then targets=$(make -s list-nightly); fi
          echo "targets=$(jq -cR 'split(" ")' <<<"$targets")" >>"$GITHUB_OUTPUT"

  check:
    name: make ${{ matrix.target }}
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        target: ${{ fromJSON(needs.list.outputs.targets) }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the upgrade tests build older commits
      - uses: ./.github/actions/setup
      - uses: mamba-org/setup-micromamba@v2
      - run: make ${{ matrix.target }}

  arm64:
    name: make test (arm64)
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: ./.github/actions/setup
      - run: make test

  macos:
    name: make test (macOS)
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v5
        with:
          go-version: "1.26"
          cache-dependency-path: "**/go.sum"
      - run: brew install bash redis # the system's bash is version 3.2
      - run: CI=false make test # skips the tests that need Linux or twemproxy
