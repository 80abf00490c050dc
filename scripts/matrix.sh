#!/usr/bin/env bash
# Runs the tests on other servers than Debian's, from conda-forge.
#
# matrix.sh              the scripts on all of them; on the oldest also the promises, and what is about rights and clusters. make interop has the newest Redis
# matrix.sh valkey-9.1   everything on that one
#
# tests/ is run, and each package whose own tests start a server, which they can do only through
# internal/redistest; so a new lock kind is in by itself, and keys, locking, tracing and
# watchdog, which know no server, stay out. Left out by name are cmd and examples, which
# use the library as any program does: what a server does to them, it does to tests/
# first. Put in by name is internal/redistest, which cannot import itself. Clusters,
# slots on the move and sentinels are where versions differ most, and a harness that
# misreads them makes the other packages fail or wait for nothing; internal/faultproxy
# is in for the same reason, as it reads every reply. Subtests on miniredis, tests of the
# documentation and the suite of multi locks with a quorum lock are left out.
#
# Two packages run at once: tests/ on one core, and as long as it takes nearly all the others on the second.
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/.."
servers=$(mktemp -d)
trap 'rm -rf "$servers"' EXIT

# packages: prints what to test besides tests/.
packages() {
	go list -f '{{.ImportPath}} tests import {{.TestImports}} {{.XTestImports}}' ./... |
		sed -n 's|^\([^ ]*\) tests import .*/internal/redistest[] ].*|\1|p' |
		grep -v -e /holdfast/cmd/ -e /holdfast/examples
	echo ./internal/redistest
}

# Alternatives of one level come first: after one of several levels, go test finds no more of them.
skipped='^Test(Replay|MultiLockWithAQuorumLockPromises|CodeOfThePagesCompiles|LinksOfThePages|ProgramOfTheReadmeRuns)$|.*/miniredis|.*/.*/miniredis'

# on NAME: makes this server that of the tests.
on() {
	local server
	case $1 in
	redis-6.2 | redis-8.8 | valkey-9.1) server=$(scripts/server.sh "${1%-*}-server" "${1#*-}" "$servers/$1") ;;
	*) echo "$1 is none of redis-6.2, redis-8.8, valkey-9.1" >&2; exit 2 ;;
	esac
	export HOLDFAST_REDIS_SERVER=$server
	echo "== $("$server" --version)"
}

# everything: runs all that depends on the server.
everything() {
	# shellcheck disable=SC2046 # words
	go test -race -count=1 -p 2 -timeout 30m -skip "$skipped" ./tests ./tests/multilock $(packages)
}

# some: runs the scripts, the promises, and what is about rights and clusters. Races are looked for in make test-full.
some() {
	local failed=0
	go test -count=1 -p 1 -timeout 30m -skip "$skipped" ./internal/script ./rlock ./fairlock ./fencedlock ./pubsub ./internal/redistest &
	go test -count=1 -timeout 30m -skip "$skipped" -run 'Promises$|ACL|Rights|Check|Cluster|Slot|Failover' ./tests || failed=1
	wait $! || failed=1
	return $failed
}

if [ $# -gt 0 ]; then
	for name in "$@"; do on "$name"; everything; done
	exit
fi
on redis-6.2
some
for name in redis-8.8 valkey-9.1; do
	on "$name"
	go test -count=1 -timeout 30m -skip "$skipped" ./rlock ./fairlock ./fencedlock ./rwlock ./semaphore ./latch
done
