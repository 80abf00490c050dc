#!/usr/bin/env bash
# Usage: release-check.sh TARGET...
#
# Runs make targets on the current commit, continues after a failure, and prints a table
# of the results. It skips the targets that have passed on that commit, so the same command
# resumes an interrupted run.
#
# The logs and the record of what has passed are in .git/release-check/<commit>. Delete that
# directory to start again.
set -euo pipefail
cd "$(dirname "$0")/.."
commit=$(git rev-parse HEAD)
results=$(git rev-parse --git-path release-check)/$commit

# A result counts only if the whole target ran, so these variables must not narrow it.
unset MAKEFLAGS ONLY SEED SEEDS SERVERS SOAKFLAGS PACKAGES TARGETS BASE LOCK_DELAY SAMPLE \
	HOLDFAST_SAMPLE HOLDFAST_REDIS_SERVER
export CI=true # a missing prerequisite fails a test instead of skipping it

require_commit() {
	[ "$(git rev-parse HEAD)" != "$commit" ] || [ -n "$(git status --porcelain)" ] || return 0
	echo "The working tree differs from commit ${commit:0:8}, so no result would apply to it." >&2
	git status --short >&2
	exit 2
}

# report prints the table, and fails unless every target has passed.
report() {
	local target result seconds status=0
	printf '\nCommit %s\n\n| Target | Result | Seconds |\n|---|---|---:|\n' "${commit:0:8}"
	for target; do
		result=unfinished seconds=
		[ ! -s "$results/$target.result" ] || read -r result seconds <"$results/$target.result"
		[ "$result" = passed ] || status=1
		echo "| $target | $result | $seconds |"
	done
	return $status
}

require_commit
mkdir -p "$results"
trap 'report "$@" || true; exit 130' INT TERM

for target; do
	! grep -qs ^passed "$results/$target.result" || continue
	rm -f "$results/$target.result"
	echo "== make $target >$results/$target.log"
	SECONDS=0 result=passed
	make "$target" </dev/null >"$results/$target.log" 2>&1 || result=FAILED
	[ $result = passed ] || tail -n 20 "$results/$target.log"
	require_commit
	echo "$result $SECONDS" >"$results/$target.result"
done
report "$@"
