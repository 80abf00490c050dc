#!/usr/bin/env bash
# Builds the Java agent, fetches a second redis-server, and runs the interop tests.
#
# Usage: interop.sh [core] [go test flags]
#
# "core" tests every lock type with one Redisson version and the installed Redis. It
# runs every test that does not call skipInCore.
#
# The first run downloads from Maven Central and conda-forge for several minutes. Later
# runs take up to five minutes.
#
# "interop.sh -run Histories -histories 10m" runs random histories of both libraries'
# scripts for longer. A failure prints its seed, which -seed replays.
set -euo pipefail
cd "$(dirname "$0")/.."
agent=tests/interop/agent
other_versions="4.7.0 4.0.0 3.52.0" # Redisson versions besides the one in pom.xml

scripts/interop-install-java.sh

# Rebuild the agent only if its sources have changed.
if [ ! -f $agent/target/built ] || [ -n "$(find $agent/pom.xml $agent/src -newer $agent/target/built)" ]; then
	rm -rf $agent/target
	(cd $agent && mvn -q -B -Dstyle.color=never package dependency:copy-dependencies)
	touch $agent/target/built
fi

if [ "${1:-}" = core ]; then
	exec "${GO:-go}" -C tests/interop test -count=1 -timeout 15m -parallel 32 -core "${@:2}"
fi

if [ ! -f $agent/target/other-versions ]; then
	for version in $other_versions; do
		(cd $agent && mvn -q -B -Dstyle.color=never dependency:copy-dependencies -Dredisson.version="$version")
	done
	touch $agent/target/other-versions
fi

newest=tests/interop/.servers/redis-8.8
if [ ! -x $newest/bin/redis-server ]; then
	rm -rf $newest
	scripts/server.sh redis-server 8.8 "$PWD/$newest" >/dev/null
fi

cd tests/interop
# Most cases mainly wait, so far more of them run concurrently than there are cores.
exec "${GO:-go}" test -count=1 -timeout 20m -parallel 48 "$@"
