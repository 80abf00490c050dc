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
  check:
    name: make ${{ matrix.target }}
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        target: [readme, test, test-race, test-deployments, test-valkey, test-install, lint, interop-core]
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the upgrade tests build older commits
      - uses: ./.github/actions/setup
      - uses: mamba-org/setup-micromamba@v2
        if: matrix.target == 'test-valkey'
      - run: make ${{ matrix.target }}

  long:
    name: make ${{ matrix.target }}
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        target: [test-full, test-failover, interop, test-matrix, test-newest, model, soak-short, mutations, adapters, dashboard, dist]
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: ./.github/actions/setup
      - uses: mamba-org/setup-micromamba@v2
        if: matrix.target == 'interop' || matrix.target == 'test-matrix' || matrix.target == 'mutations'
      - run: make ${{ matrix.target }}
