#!/usr/bin/env bash
# What users may have that make test has not: the lowest Go, and the newest of what go.mod names.
#
# Runs the suite of promises and the package that sends scripts with the newest go-redis and OpenTelemetry, which
# users get before go.mod names them. go.mod names the lowest that serve, so everything else runs with these.
# What is committed stays as it is: the run has a module file of its own.
set -euo pipefail
cd "$(dirname "$0")/.."
go=${GO:-go}
export GOWORK=off # -modfile does not work in a workspace
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT

# newest NAME FOLDER ARGS...: go test with the newest there.
newest() {
	local mod=$dir/$1/go.mod
	shift
	mkdir "${mod%/*}" && cp "$1/go.mod" "$1/go.sum" "${mod%/*}" &&
		"$go" -C "$1" get -modfile="$mod" github.com/redis/go-redis/v9@latest go.opentelemetry.io/otel@latest &&
		"$go" -C "$1" list -modfile="$mod" -m github.com/redis/go-redis/v9 go.opentelemetry.io/otel &&
		"$go" -C "$1" test -modfile="$mod" -timeout 20m "${@:2}"
}

# The lowest Go that go.mod allows: everything compiles with it, and locks.
lowest=go$(sed -n 's/^go //p' go.mod)
GOTOOLCHAIN=$lowest "$go" vet ./...
GOTOOLCHAIN=$lowest "$go" test .

# Subtests on miniredis are left out: it runs Lua slowly, and knows nothing that is new.
newest promises tests -run 'Promises$|MasterComesBackEmpty$' -skip '.*/miniredis' . >"$dir/promises.log" 2>&1 &
failed=0
newest scripts . ./internal/script || failed=1
wait $! || failed=1
cat "$dir/promises.log"
exit $failed
