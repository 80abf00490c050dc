#!/usr/bin/env bash
# Injects one bug at a time with a build overlay, and checks that the given tests of
# the quick tier fail. The working tree is not modified.
set -euo pipefail
cd "$(dirname "$0")/.."
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
status=0

# Usage: mutate NAME TESTS FILE OLD NEW
mutate() {
	local name=$1 tests=$2 file=$3 old=$4 new=$5 source
	local test=("${GO:-go}" test -short -vet=off -count=1 -timeout 2m -run "$tests")
	source=$(<"$file")
	if [[ $source != *"$old"* ]]; then
		echo "$name: $file no longer contains: $old" >&2
		exit 1
	fi
	"${test[@]}" ./tests # they pass without the bug
	printf '%s\n' "${source%%"$old"*}$new${source#*"$old"}" >"$scratch/mutant"
	printf '{"Replace": {"%s": "%s"}}' "$file" "$scratch/mutant" >"$scratch/overlay.json"
	"${test[@]}" -overlay "$scratch/overlay.json" ./tests >"$scratch/output" 2>&1 || true
	if grep -m 2 -e '--- FAIL' "$scratch/output"; then
		echo "caught: $name"
	else
		cat "$scratch/output"
		echo "NOT CAUGHT: $name"
		status=1
	fi
}

conformance='TestRLockPromises/^redis$'
mutate "release without an owner check" "$conformance" rlock/release.lua \
	"redis.call('HDEL', KEYS[1], owner) == 0" "redis.call('DEL', KEYS[1]) == 0"
mutate "renewal without an owner check" "$conformance" rlock/renew.lua \
	"redis.call('HEXISTS', KEYS[1], ARGV[2]) == 0" "redis.call('EXISTS', KEYS[1]) == 0"
mutate "lost wake-up" "$conformance" pubsub/replies.go \
	"m.topics[f.Channel]; t != nil" "m.topics[f.Channel]; false"
mutate "missing renewal" "$conformance" internal/holding/owner.go \
	"s.RenewAt = at" "_ = at"
mutate "missing undo" TestHazardTryLockIsNeverAnswered internal/holding/rollback.go \
	"u.send(at)" "u.end()"
mutate "batching without evidence" 'TestSharedPromises/sharding_proxy' internal/script/layout.go \
	"case e.covers(key):" "case true:"
mutate "a probe within one hash tag" 'TestHazardProxyBatching.*/one_hash_tag' internal/script/probe.go \
	"!tagged || k.sameTag {" "!tagged || true {"
mutate "expired entries stay in the advisory queue" TestFrozenWaitersDelayOthers \
	internal/advisory/queue.lua "if #expired > 0 then" "if false then"
mutate "the advisory queue offers no turns" TestContentionCostsFewRequests \
	internal/advisory/queue.lua "notify(waiter, 'turn')" ""
exit $status
