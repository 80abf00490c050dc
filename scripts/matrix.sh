#!/usr/bin/env bash
# Runs tests on Redis and Valkey versions from conda-forge.
#
#   matrix.sh              the script, error, migration and failover tests on every
#                          version, plus the conformance, ACL and cluster tests on the
#                          oldest ("make interop" covers the newest Redis)
#   matrix.sh cluster      the error, migration and other cluster hazard tests on Valkey
#   matrix.sh valkey-9.1   every server-dependent test on that version
#
# The server-dependent tests are tests/ and every package whose tests import
# internal/redistest, which is the only way to start a server. A new lock type is
# therefore included automatically, and keys, locking, tracing and watchdog are not. cmd
# and examples are excluded, because they use only the public API, which tests/ covers.
#
# internal/redistest is added explicitly, because it cannot import itself. Server versions
# differ most in clusters, slot migration and Sentinel, and a harness that misreads those
# makes other packages fail or hang. internal/faultproxy matters for the same reason,
# because it parses every reply.
#
# Subtests on miniredis, documentation tests and the conformance suite for multi locks
# with a quorum member are skipped.
#
# Two packages run concurrently: tests/ takes about as long as all the others together.
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/.."
servers=$(mktemp -d)
trap 'rm -rf "$servers"' EXIT

# packages prints the packages to test besides tests/.
packages() {
	go list -f '{{.ImportPath}} tests import {{.TestImports}} {{.XTestImports}}' ./... |
		sed -n 's|^\([^ ]*\) tests import .*/internal/redistest[] ].*|\1|p' |
		grep -v -e /holdfast/cmd/ -e /holdfast/examples
	echo ./internal/redistest
}

# Single-level patterns come first, because go test ignores them after a multi-level one.
skipped='^Test(Replay|MultiLockWithAQuorumLockPromises|CodeOfThePagesCompiles|LinksOfThePages|ProgramOfTheReadmeRuns)$|.*/miniredis|.*/.*/miniredis'

# on NAME installs that server and selects it for the tests.
on() {
	local server
	case $1 in
	redis-6.2 | redis-8.8 | valkey-9.1) server=$(scripts/server.sh "${1%-*}-server" "${1#*-}" "$servers/$1") ;;
	*) echo "$1 is none of redis-6.2, redis-8.8, valkey-9.1" >&2; exit 2 ;;
	esac
	export HOLDFAST_REDIS_SERVER=$server
	echo "== $("$server" --version)"
}

# everything runs all server-dependent tests.
everything() {
	# shellcheck disable=SC2046 # words
	go test -race -count=1 -p 2 -timeout 30m -skip "$skipped" ./tests ./tests/multilock ./tests/failover $(packages)
}

# some runs the script, conformance, ACL and cluster tests. It leaves race detection to
# "make test-full".
some() {
	local failed=0
	go test -count=1 -p 1 -timeout 30m -skip "$skipped" ./internal/script ./rlock ./fairlock ./fencedlock ./pubsub ./internal/redistest &
	go test -count=1 -timeout 30m -skip "$skipped" -run 'Promises$|ACL|Rights|Check|Cluster|Slot|Failover|Unrecognized' ./tests || failed=1
	wait $! || failed=1
	return $failed
}

# failover runs on every version, because WAIT changed in Redis 7.2.
failover() {
	go test -count=1 -timeout 30m ./tests/failover
	go test -count=1 -timeout 30m -run "^($(sed -n 's/^func \(Test[A-Za-z]*\).*/\1/p' tests/confirm*_test.go | paste -sd'|' -))\$" ./tests
}

# cluster runs the tests that depend on a server's error messages or slot migration. On
# the oldest version, "some" includes them.
cluster() {
	go test -count=1 -vet=off -timeout 10m -run '^Test(ServerErrors|Hazard(Slot|Cluster|Unrecognized))' ./tests ./internal/script
}

if [ "${1:-}" = cluster ]; then
	on valkey-9.1
	cluster
	exit
fi
if [ $# -gt 0 ]; then
	for name in "$@"; do on "$name"; everything; done
	exit
fi
on redis-6.2
some
failover
for name in redis-8.8 valkey-9.1; do
	on "$name"
	go test -count=1 -timeout 30m -skip "$skipped" ./rlock ./fairlock ./fencedlock ./rwlock ./semaphore ./latch
	cluster
	failover
done
