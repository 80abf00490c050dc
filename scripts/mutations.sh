#!/usr/bin/env bash
# Injects one bug at a time with a build overlay, and checks that the given tests fail.
# Most of them belong to the quick tier. The working tree is not modified.
#
#   scripts/mutations.sh           run all mutations
#   scripts/mutations.sh REGEX     run those whose names match
#   scripts/mutations.sh --check   only verify that each mutation still applies and that
#                                  its tests exist; also covers the soak and interop tests
set -euo pipefail
cd "$(dirname "$0")/.."
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
only=${1:-.} status=0
short=true valkey=false # settings for the mutations that follow them

# Usage: mutate NAME TESTS FILE OLD NEW
mutate() {
	local name=$1 tests=$2 file=$3 old=$4 new=$5 source package
	local test=("${GO:-go}" test -short="$short" -vet=off -count=1 -timeout 2m -run "$tests")
	source=$(<"$file")
	if [[ $source != *"$old"* ]]; then
		echo "mutation \"$name\": $file no longer contains: $old" >&2
		status=1
		return
	fi
	package=$(grep -El "^func ${tests%%/*}" tests/*/*_test.go | sed 's|/[^/]*$||; s|^|./|' | sort -u) || true
	if [ ! -d "$package" ]; then
		echo "mutation \"$name\": exactly one package in tests must have the test $tests" >&2
		status=1
		return
	fi
	[[ $only != --check && $name =~ $only ]] || return 0
	if $valkey; then
		test=(env "HOLDFAST_REDIS_SERVER=$(scripts/server.sh valkey-server 9.1 "$scratch/valkey")" "${test[@]}")
	fi
	"${test[@]}" "$package" # they pass without the bug
	printf '%s\n' "${source%%"$old"*}$new${source#*"$old"}" >"$scratch/mutant"
	printf '{"Replace": {"%s": "%s"}}' "$file" "$scratch/mutant" >"$scratch/overlay.json"
	"${test[@]}" -overlay "$scratch/overlay.json" "$package" >"$scratch/output" 2>&1 || true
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
mutate "batching without evidence" 'TestSharedPromises/sharding_proxy' internal/script/topology.go \
	"case e.covers(key):" "case true:"
mutate "a probe within one hash tag" 'TestHazardProxyBatching.*/one_hash_tag' internal/script/topology_probe.go \
	"!tagged || k.sameTag {" "!tagged || true {"
mutate "expired entries stay in the advisory queue" TestDeadWaitersDelayOthersBriefly/frozen/plain \
	internal/advisory/queue.lua "if #expired == 0 then" "if true then"
mutate "the advisory queue offers no turns" TestContentionCostsFewRequests \
	internal/advisory/queue.lua "notify(waiter, 'turn')" "true"

# Resting waiters and admission.
queue=internal/advisory/queue.lua
mutate "only the head rests" 'TestALongWaitCostsOneRequestInFiveSeconds/plain' $queue \
	"local resting = not anyFits and" "local resting = head == entry and not anyFits and"
mutate "every check writes" TestIdleStandbysShareRequestsAndRarelyWrite $queue \
	"renewBelow = 21000, 7000" "renewBelow = 21000, 17000"
mutate "no roll call" 'TestDeadWaitersDelayOthersBriefly/frozen/plain' $queue "offer(waiter, false)" ""
mutate "every offer has a receiver" TestDeadWaitersInAMovingQueue $queue "receivers > 0 or" "true or"
mutate "a dead writer's mark stays" 'TestADeadWaitersReservationEndsQuickly/killed/read' $queue \
	"redis.call('DEL', marks())" ""
mutate "only the head watches the lease" TestARestingWaiterNoticesWhatAFrozenHeadMisses $queue \
	"if head == entry or resting then" "if head == entry then"
mutate "an inherited entry keeps its place" TestAnInheritedEntryMovesToItsCallersPlace \
	internal/engine/wait_advisory.go "Move: h.ticket.holder != w" "Move: false"
mutate "admission ignores the free permits" TestOnlyTheCallersThatFitAreAdmitted \
	internal/engine/wait_local.go "free -= int64(demand)" "free -= 0"
mutate "admission ignores the advisory queue" TestAdmissionLeavesThePermitsOfEarlierWaiters \
	internal/engine/wait_local.go "free >= status.Reserved" "free >= 0"
mutate "all requests of a client share one lane" TestAReservationDoesNotDeadlockADependentRequest \
	internal/waitline/waitline.go "q.tail.demand > r.Demand" "false"
mutate "an admitted caller's lost acquire stays" TestHazardRepliesToAdmittedCallersAreLost \
	internal/engine/request.go "r.o.StartRollback(unanswered...)" "_ = unanswered"

# Overload.
mutate "a head attempts although its wait is about to end" TestAStreamOfLimitedWaitsRecovers \
	internal/engine/wait_local.go "if w.isOutOfTime() {" "if false {"
mutate "idle checks delay the others" TestIdleChecksDoNotDelayThoseOfAMovingQueue \
	internal/script/sender.go "p = p.idleUpkeep()" "p = p.upkeep()"
mutate "upkeep shares the main queue" TestOverloadOtherOperationsOvertakeUpkeep \
	internal/script/sender.go "p = p.upkeep()" "_ = p.upkeep()"
mutate "duplicates are free" TestOverloadCallersAddLittleLoad \
	internal/backend/exec.go "case ops[0].IsRenewal()," "case true,"
mutate "a check that times out causes an attempt" TestACheckThatTimesOutCausesNoAttempt \
	internal/engine/wait_advisory.go "reply.Err != nil && backend.IsNoReply(reply.Err)" "false"

# WithRecoveryDelay and WithReplicaAcks.
mutate "no witness for a new owner" TestFirstUseWaitsForTheRecoveryDelay internal/engine/request.go \
	"a.Confirmer.Grant(op)" "a.Confirmer.Renewal(op)"
mutate "renewals without WAIT" TestUnacknowledgedRenewalsDoNotKeepAHold internal/holding/owner.go \
	"o.Confirmer.Renewal(o.Driver.Renew(o.Key, o.ID, lease))" "o.Driver.Renew(o.Key, o.ID, lease)"
mutate "an error reply to WAIT is a refusal" TestALockIsRolledBackIfWaitEndsWithAnError \
	internal/script/confirm.go "untrusted{reason}" "reason"
mutate "too many workers in WAIT" TestAStalledReplicaLeavesConnections internal/script/sender.go \
	"if s.Confirmer.WaitsForReplicas() {" "if false {"
mutate "the run ID identifies a primary" TestAServerThatIsPromotedAgainHasANewDelay internal/script/witness.lua \
	"string.sub(info, at + 1, at + 40)" "string.match(redis.call('INFO', 'server'), 'run_id:(%x+)')"
mutate "the delay starts without replicas" TestTheDelayStartsOnlyOnceReplicasAreOnline \
	internal/script/witness.lua "online < tonumber(ARGV[1])" "false"
mutate "the witness fails at maxmemory" TestAHoldIsRenewedAtMaxmemory internal/script/witness.lua \
	"redis.call('HDEL', KEYS[1], '')" ""
short=false
mutate "WAIT goes to any cluster node" TestWaitGoesToTheLocksClusterNode internal/script/confirm_primary.go \
	"{to: node," "{to: f.topology.cluster,"
# Redis before 7.2 is not affected.
valkey=true mutate "the witness writes nothing" TestAnExtendThatWritesNothing internal/script/witness.lua \
	"redis.call('HSET', KEYS[1], 'write', '1')" ""

# Planned failovers.
mutate "switchover: Unlock is not repeated" TestSwitchoverAFormerHolderRepeats internal/holding/unlock.go \
	"o.rememberIfReleased()" ""
mutate "switchover: a rollback is not repeated" TestSwitchoverRepeatsReleasesThat internal/holding/rollback.go \
	"u.owner.rememberIfReleased()" "true"
mutate "switchover: a minimum hold time is cut short" TestSwitchoverKeepsAMinimumHoldTime internal/holding/failover.go \
	"if p.minHold != nil {" "if false {"
mutate "switchover: a transferred lock is released" TestSwitchoverDoesNotRepeatATransfer internal/holding/failover.go \
	" && !o.transferred" ""
mutate "switchover: repetitions do not wait" TestSwitchoverALostHoldEndsBefore internal/holding/failover.go \
	"repeatDelay = time.Second" "repeatDelay = 0"
mutate "switchover: servers are not compared" TestAPoolThatReplacesConnections internal/backend/failover.go \
	"confirmed && id == s.id" "false"
mutate "switchover: subscriptions stay on the old master" TestPlannedFailoverUnderSentinelMoves \
	internal/backend/failover.go "b.PubSub.Reconnect()" ""

# The results of Do.
mutate "Do returns a failed release" TestDoDoesNotReturnAFailedRelease internal/engine/do.go \
	"err = nil" ""
mutate "Do drops a loss with a failed release" TestDoReportsALostMember internal/engine/do.go \
	"MaskSentinel(locking.ErrUnavailable," "MaskSentinel(locking.ErrLost,"

# Deadlock detection.
mutate "a cycle is not confirmed" TestAStaleReportYieldsNoVictim internal/waitgraph/confirm.go \
	"&& s.proves(cycle)" ""
mutate "every call in a cycle is a victim" TestADeadlockHasOneVictim internal/waitgraph/graph.go \
	"spared := map[*node]bool{}" "spared := map[*node]bool{}; for _, n := range g.nodes { spared[n] = true }"
mutate "a call waits for a lock that it reenters" TestWaitsWithoutACycleHaveNoVictim internal/presence/calls.go \
	"if !held.sides[need] && " "if "

if [ "$only" = --check ]; then
	for module in soak interop; do
		"${GO:-go}" -C $module test -count=1 -vet=off ./mutations || status=1
	done
fi
exit $status
