#!/usr/bin/env bash
# Tests versions that users may have but "make test" does not use: the oldest supported
# Go, and the newest go-redis and OpenTelemetry. go.mod requires the lowest that work.
#
# The conformance suite, the network faults, internal/script and pubsub run with the newest
# dependencies. They use temporary module files, so the working tree is not modified.
set -euo pipefail
cd "$(dirname "$0")/.."
go=${GO:-go}
export GOWORK=off # -modfile does not work in a workspace
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT

# newest NAME FOLDER ARGS... runs go test in FOLDER with the newest dependencies.
newest() {
	local mod=$dir/$1/go.mod
	shift
	mkdir "${mod%/*}" && cp "$1/go.mod" "$1/go.sum" "${mod%/*}" &&
		"$go" -C "$1" get -modfile="$mod" github.com/redis/go-redis/v9@latest go.opentelemetry.io/otel@latest &&
		"$go" -C "$1" list -modfile="$mod" -m github.com/redis/go-redis/v9 go.opentelemetry.io/otel &&
		"$go" -C "$1" test -modfile="$mod" -timeout 20m "${@:2}"
}

# With the oldest Go that go.mod allows, the library must compile and pass its root tests.
lowest=go$(sed -n 's/^go //p' go.mod)
GOTOOLCHAIN=$lowest "$go" vet ./...
GOTOOLCHAIN=$lowest "$go" test . ./api

newest conformance tests -short ./conformance ./network >"$dir/conformance.log" 2>&1 &
failed=0
newest scripts . ./internal/script ./pubsub || failed=1
wait $! || failed=1
cat "$dir/conformance.log"
exit $failed
