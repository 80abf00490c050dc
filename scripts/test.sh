#!/usr/bin/env bash
# Usage: test.sh [go test flags]
#
# Tests the library, the CLI and tests/ (or $PACKAGES), then reports the tests that
# were skipped for a missing prerequisite.
set -uo pipefail
cd "$(dirname "$0")/.." || exit
# shellcheck source=scripts/build-flags.sh
. scripts/build-flags.sh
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
