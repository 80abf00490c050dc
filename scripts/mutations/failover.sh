# WithRecoveryDelay and WithReplicaAcks.
mutate "no witness for a new owner" TestFirstUseWaitsForTheRecoveryDelay internal/engine/request.go \
	"a.backend.Confirmer.Grant(op)" "a.backend.Confirmer.Renewal(op)"
mutate "renewals without WAIT" TestUnacknowledgedRenewalsDoNotKeepAHold internal/holding/owner.go \
	"o.backend.Confirmer.Renewal(o.renewOp(lease))" "o.renewOp(lease)"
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
long=true mutate "WAIT goes to any cluster node" TestWaitGoesToTheLocksClusterNode internal/script/confirm_primary.go \
	"{to: node," "{to: f.topology.cluster,"
# Redis before 7.2 is not affected.
long=true valkey=true mutate "the witness writes nothing" TestAnExtendThatWritesNothing internal/script/witness.lua \
	"redis.call('HSET', KEYS[1], 'write', '1')" ""

# Planned failovers.
long=true mutate "switchover: Unlock is not repeated" TestSwitchoverAFormerHolderRepeats internal/holding/unlock.go \
	"o.rememberIfReleased()" ""
long=true mutate "switchover: a rollback is not repeated" TestSwitchoverRepeatsReleasesThat internal/holding/rollback.go \
	"u.owner.rememberIfReleased()" "true"
long=true mutate "switchover: a minimum hold time is cut short" TestSwitchoverKeepsAMinimumHoldTime internal/holding/failover.go \
	"if p.minHold != nil {" "if false {"
long=true mutate "switchover: a transferred lock is released" TestSwitchoverDoesNotRepeatATransfer internal/holding/failover.go \
	" && !o.transferred" ""
long=true mutate "switchover: repetitions do not wait" TestSwitchoverALostHoldEndsBefore internal/backend/failover.go \
	"repeatDelay = MaxVerifyDelay + time.Second" "repeatDelay = 0"
mutate "switchover: repetitions do not wait after refused writes" \
	TestSwitchoverALostHoldEndsBeforeTheLockIsFreedAfterRefusedWrites internal/backend/failover.go \
	"!master.reachable && s.repeat == nil" "!master.reachable"
long=true mutate "switchover: an idle holder sends no probes" TestSwitchoverALostHoldEndsBefore internal/backend/failover.go \
	" && hasHolds[home]" " && hasHolds[home] && symptom"
long=true mutate "switchover: a multi lock starts no watch" TestSwitchoverALostHoldEndsBefore internal/engine/request.go \
	"a.backend.RecordSuccess(o.Resource.Key, sent, true)" ""
long=true mutate "switchover: scheduled repetitions keep their time" TestSwitchoverANewMasterRestartsTheDelay internal/backend/failover.go \
	"if proven {" "if proven && s.repeat == nil {"
mutate "switchover: a false alarm causes a repetition" TestAPoolThatReplacesConnections internal/backend/failover.go \
	"if !proven {" "if proven = true; false {"
mutate "switchover: two unknown IDs count as the same server" TestSwitchoverNewHoldsDoNotHide internal/backend/failover.go \
	'master.id != "" && master.id == s.verifiedID' 'master.id == s.verifiedID'
long=true mutate "switchover: the first probe verifies nothing" TestSwitchoverALostHoldEndsFirstWithAnyPool internal/backend/failover.go \
	'master.id != "" && master.id == s.verifiedID' 'master.id != "" && (master.id == s.verifiedID || s.verifiedID == "")'
mutate "switchover: new holds count as verified" TestSwitchoverNewHoldsDoNotHide internal/holding/failover.go \
	"case all || !h.verified.Load():" "case h.verified.Swap(true) && all:"
mutate "switchover: the oldest holds are verified first" TestSwitchoverVerifiesTheNewestHoldsFirst internal/holding/failover.go \
	"cmp.Compare(a.age, b.age)" "cmp.Compare(b.age, a.age)"
mutate "switchover: only the sample is verified" TestSwitchoverALossInTheSample internal/holding/failover.go \
	"if done && (all || sampleMissing) {" "if false && sampleMissing {"
mutate "switchover: one loss in the sample is ignored" TestASampleThatWasLostMeanwhile internal/holding/failover.go \
	"all = h.endIfNotHeld(reply) || all" "h.endIfNotHeld(reply)"
long=true mutate "switchover: verifications delay short renewals" TestRenewalsSendASlowServerFewDuplicates internal/holding/failover.go \
	"!all && h.renewsWithin" "false && h.renewsWithin"
mutate "switchover: a short fixed lease is not verified" TestSwitchoverVerifiesAHoldWhoseRenewals internal/holding/owner.go \
	" && o.wantsRenewal(time.Now().Add(d))" ""
mutate "switchover: every probe verifies all holds" TestVerificationWithoutInfo internal/backend/failover.go \
	"key), false) {" "key), true) {"
mutate "switchover: the newest releases wait for the rate limit" TestSwitchoverRepairsWhileThePool internal/backend/failover.go \
	"done && suspected && s.repeat == nil" "false"
mutate "switchover: symptoms postpone a repetition" TestSwitchoverRepairsWhileThePool internal/backend/failover.go \
	"suspected && s.repeat == nil" "suspected"
mutate "switchover: a fair queue entry is not found" TestSwitchoverRemovesTheEntryOfAFairWaiter internal/holding/failover.go \
	"if p.find != nil {" "if false {"
mutate "switchover: a verification frees permits that others use" TestAPermitThatAnotherProcessReleasesLeaves semaphore/driver.go \
	"ReleasedByID: true" "ReleasedByID: false"
mutate "switchover: Extend frees permits that others use" TestExtendAfterAnotherProcessReleasedAPermit internal/holding/hold.go \
	"o.End(o.recordNotHeld())" "o.End(Lost)"
mutate "switchover: a sample that was lost meanwhile counts as held" TestASampleThatWasLostMeanwhile internal/holding/activity.go \
	"return o.EndCause() == locking.ErrLost" "return o.EndCause() == locking.ErrClosed"
mutate "switchover: a sample that was unlocked meanwhile counts as held" TestASampleThatWasUnlockedMeanwhile internal/holding/failover.go \
	"sampleMissing := true" "sampleMissing := false"
mutate "switchover: a new hold counts as part of the sample" TestASampleThatWasUnlockedMeanwhile internal/holding/failover.go \
	"h.verified.Load() && err" "err"
mutate "switchover: a refused sample counts as held" TestARefusedSampleIsReplaced internal/holding/failover.go \
	"err == nil && v[0] != StatusNotHeld" "(err != nil || v[0] != StatusNotHeld)"
mutate "switchover: the probe writes to the last used key" TestProbesCauseNoErrorReplies internal/backend/identify.lua \
	"try('HDEL', unused, '')" "nil"
long=true mutate "switchover: a demoted master keeps the pool" TestSwitchoverALostHoldEndsBefore internal/backend/failover.go \
	"if isDemoted() &&" "if false &&"
long=true mutate "switchover: servers are not compared" TestAPoolThatReplacesConnections internal/backend/failover.go \
	"suspected = master.id != s.id" "_ = suspected"
long=true mutate "switchover: subscriptions stay on the old master" TestPlannedFailoverUnderSentinelMoves \
	internal/backend/failover.go "b.PubSub.Reconnect()" ""
mutate "recent owners: old ones stay" TestPollsVisitOnlyOwners internal/holding/recent.go \
	"o.Resource.Client.holders.setRecent(o, false)" ""
mutate "recent owners: a reentry is missed" TestPollsVisitOnlyOwners internal/holding/owner.go \
	"o.Resource.Client.holders.setRecent(o, true)" ""

# Credential providers.
mutate "streaming credentials: a dedicated connection" TestFindConnectionReturnsItsConnections internal/script/connection.go \
	" && !HasStreamingLeaks(s.Topology.plain)" ""
mutate "streaming credentials: an idle session ends" TestWaitsRetainNoConnections pubsub/session.go \
	" && !s.server.keepIdle" ""
