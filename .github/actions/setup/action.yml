name: Set up
description: Installs Go, Redis and twemproxy. The runner image provides a C compiler, a JDK and Maven.
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v5
      with:
        go-version: "1.26"
        cache-dependency-path: "**/go.sum"
    - run: sudo scripts/require.sh redis-server nutcracker
      shell: bash
