name: Set up
description: Installs Go and Redis. The runner image provides a C compiler, a JDK and Maven.
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v5
      with:
        go-version: "1.26"
        cache-dependency-path: "**/go.sum"
    - run: sudo scripts/require.sh redis-server
      shell: bash
