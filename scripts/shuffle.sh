#!/usr/bin/env bash
# Usage: shuffle.sh COMMAND...
#
# Runs a command, such as "make test", with a Go runtime that shuffles its goroutines. That
# exposes a test which assumes an order of concurrent events. Virtual time hides the
# machine's speed, but does not order the events of one instant.
#
# The run queues are randomized, as with the race detector. A goroutine that locks a mutex
# also sometimes yields, once or for long, as if it had been preempted. The go command cannot
# do this for a toolchain that it has downloaded into the module cache.
set -euo pipefail
src=$("${GO:-go}" env GOROOT)/src
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT

sed 's/^const randomizeScheduler = raceenabled$/const randomizeScheduler = true/' \
	"$src/runtime/proc.go" >"$dir/proc.go"
sed -e 's/^import ($/&\n"runtime"/' -e 's/^func (m \*Mutex) Lock() {$/&\npreempt()/' \
	"$src/sync/mutex.go" >"$dir/mutex.go"
if ! grep -q 'randomizeScheduler = true' "$dir/proc.go" || ! grep -qx 'preempt()' "$dir/mutex.go"; then
	echo "shuffle.sh does not match the source of this Go version" >&2
	exit 1
fi
cat >>"$dir/mutex.go" <<'GO'

func preempt() {
	switch n := runtime_randn(1024); {
	case n == 0:
		for range 200 {
			runtime.Gosched()
		}
	case n < 64:
		runtime.Gosched()
	}
}
GO
cat >"$dir/overlay.json" <<JSON
{"Replace": {"$src/runtime/proc.go": "$dir/proc.go", "$src/sync/mutex.go": "$dir/mutex.go"}}
JSON
GOFLAGS="$("${GO:-go}" env GOFLAGS) -overlay=$dir/overlay.json" "$@"
