version: 2
updates:
  - package-ecosystem: github-actions
    directories: [/, /.github/actions/setup]
    schedule:
      interval: monthly
    groups:
      actions:
        patterns: ["*"]

  # The library requires the lowest versions that work, and the modules that test it must
  # not raise them. They get security updates only. "make test-newest" tests the newest.
  - package-ecosystem: gomod
    directories: [/, /cmd/holdfast, /tests, /tests/interop, /tests/soak]
    schedule:
      interval: monthly
    open-pull-requests-limit: 0

  # These modules follow the libraries that they compare with, adapt or query.
  - package-ecosystem: gomod
    directories: [/bench, /examples/adapters, /examples/tracing, /tests/dashboard]
    schedule:
      interval: monthly
    groups:
      go:
        patterns: ["*"]

  # The Redisson version is part of the compatibility statement in docs/redisson.md.
  - package-ecosystem: maven
    directory: /tests/interop/agent
    schedule:
      interval: monthly
