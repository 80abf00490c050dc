#!/usr/bin/env bash
# Usage: test.sh [go test flags]
#
# Tests the library, the CLI and tests/ (or $PACKAGES), then reports the tests that
# were skipped for a missing prerequisite.
#
# CONTRIBUTING.md lists the main groups of tests. These cover specific subjects:
#
#   tests/conformance_test.go        which lock types run on which backends
#   internal/holding/rules_test.go   each safety invariant of owners and holds
#   <lock type>/script_test.go       scripts and raw keys
#   tests/fairness_test.go           FIFO order
#   fairlock/model_test.go           random queue histories, including Redisson's
#                                    operations, against a model in Go
#   tests/multilock                  multi and quorum locks
#   examples/recipes_test.go         recipes in several processes, some of them killed
#   tests/security_test.go           the documented ACLs
#   tests/tracing/page_test.go       the tables in docs/observability.md
#   tests/dashboard                  alerts and dashboard queries ("make dashboard")
set -uo pipefail
cd "$(dirname "$0")/.." || exit
HOLDFAST_SKIP_LOG=$(mktemp)
export HOLDFAST_SKIP_LOG
export RAPID_SEED=${RAPID_SEED:-1} # property tests; 0 picks a random seed
trap 'rm -f "$HOLDFAST_SKIP_LOG"' EXIT

# The longest packages start first. Many tests mostly wait, so three packages run
# concurrently even on two cores. "make lint" runs vet.
read -ra packages <<<"${PACKAGES:-./tests/... ./cmd/holdfast/... ./...}"
"${GO:-go}" test -count=1 -p 3 -vet=off -timeout 30m "$@" "${packages[@]}" |
	grep --line-buffered -av '\[no test files\]$'
status=${PIPESTATUS[0]}

cut -f1 "$HOLDFAST_SKIP_LOG" | sort | uniq -c | while read -r count prerequisite; do
	echo "SKIPPED: $count tests need $prerequisite"
done
if [ -s "$HOLDFAST_SKIP_LOG" ]; then
	sort "$HOLDFAST_SKIP_LOG" >skipped-tests.txt
	echo "This run was incomplete. skipped-tests.txt lists the skipped tests."
else
	rm -f skipped-tests.txt
fi
exit "$status"
