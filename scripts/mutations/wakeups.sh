# Wake-ups. A waiter also polls every 5 s, which hides a lost notification from any test
# that only waits for the lock.

# Publishing.
mutate "a release publishes nothing" 'TestRLockConformance/^redis$/^Unlock_wakes' \
	rlock/release.lua "or ARGV[3], ARGV[4]" "or ARGV[3], 'elsewhere'"
mutate "a batch of releases publishes nothing" 'TestMultiLockConformance/^redis$/^Unlock_wakes' \
	rlock/release_each.lua "or ARGV[4 * i], ARGV[4 * i + 1]" "or ARGV[4 * i], 'elsewhere'"
mutate "ForceUnlock publishes nothing" 'TestRLockConformance/^redis$/^ForceUnlock_wakes' \
	rlock/force.lua "or ARGV[1], ARGV[2]" "or ARGV[1], 'elsewhere'"
mutate "a fair release publishes nothing" 'TestFairLockConformance/^redis$/^Unlock_wakes' \
	fairlock/release.lua "or ARGV[2], ARGV[3] .. head" "or ARGV[2], 'elsewhere'"
mutate "a read release publishes nothing" 'TestReadLockConformance/^redis$/^Unlock_wakes' \
	rwlock/read_release.lua "or ARGV[3], ARGV[4]" "or ARGV[3], 'elsewhere'"
mutate "a write release publishes nothing" 'TestWriteLockConformance/^redis$/^Unlock_wakes' \
	rwlock/write_release.lua "or ARGV[3], ARGV[4]" "or ARGV[3], 'elsewhere'"
mutate "ForceUnlock of a writer publishes nothing" 'TestWriteLockConformance/^redis$/^ForceUnlock_wakes' \
	rwlock/force.lua "or ARGV[1], ARGV[2]" "or ARGV[1], 'elsewhere'"
mutate "a semaphore release publishes nothing" 'TestSharedConformance/^redis$/wakes' \
	semaphore/release.lua "or ARGV[2], ARGV[3]" "or ARGV[2], 'elsewhere'"
mutate "a permit release publishes nothing" 'TestSharedConformance/^redis$/wakes' \
	semaphore/permits_release.lua "or ARGV[2], ARGV[3]" "or ARGV[2], 'elsewhere'"
mutate "creating a semaphore publishes nothing" TestCreatingASemaphoreWakesItsWaiters \
	semaphore/acquire.lua "or ARGV[5], ARGV[6]" "or ARGV[5], 'elsewhere'"
mutate "creating a permit semaphore publishes nothing" TestCreatingASemaphoreWakesItsWaiters \
	semaphore/permits_acquire.lua "or ARGV[5], ARGV[6]" "or ARGV[5], 'elsewhere'"
mutate "TrySetPermits publishes nothing" TestAcquireWaitsUntilThePermitsAreSet \
	semaphore/set.lua "or ARGV[3], ARGV[4]" "or ARGV[3], 'elsewhere'"
mutate "resizing a permit semaphore publishes nothing" TestScriptsPublishOnlyAPositiveNumberOfFreePermits \
	semaphore/size.lua "or ARGV[2], ARGV[3]" "or ARGV[2], 'elsewhere'"
mutate "GiveAway publishes nothing" TestOnlyFreeingOrTransferringTheLockPublishes \
	rlock/pass_on.lua "or ARGV[5], channel" "or ARGV[5], 'elsewhere'"
mutate "a fair attempt that drops a dead head publishes nothing" TestAPlainClientOfASingleNodeClusterUsesBothPublishModes \
	fairlock/acquire.lua "or ARGV[2], ARGV[3] .. entry" "or ARGV[2], 'elsewhere'"
mutate "the last count-down publishes nothing" 'TestSharedConformance/^redis$/wakes.*latch' \
	latch/count_down.lua "or ARGV[1], ARGV[2]" "or ARGV[1], 'elsewhere'"
mutate "deleting a latch publishes nothing" TestWaitReturnsIfTheLatchIsDeleted \
	latch/delete.lua "or ARGV[1], ARGV[2]" "or ARGV[1], 'elsewhere'"
mutate "the advisory queue offers no turns" TestContentionCostsFewRequests \
	internal/advisory/queue.lua "notify(waiter, 'turn')" "true"
mutate "unlock releases a fair lock as a plain one" TestUnlockNotifiesTheWaitersAndTheHolder cmd/holdfast/unlock.go \
	"return client.FairLock(s.Name)" "return client.RLock(s.Name)"

# Receiving.
mutate "lost wake-up" 'TestRLockConformance/^redis$' pubsub/replies.go \
	"m.topics[f.Channel]; t != nil" "m.topics[f.Channel]; false"
mutate "no wake-up for unusual names" TestAnyBytesAreAValidName pubsub/replies.go \
	"m.topics[f.Channel]; t != nil" "m.topics[f.Channel]; false"
mutate "no wake-up over TLS" TestLocksWorkOverTLS pubsub/replies.go \
	"m.topics[f.Channel]; t != nil" "m.topics[f.Channel]; false"
mutate "the documented message wakes no waiter" TestTheDocumentedScriptReleasesEveryLockType pubsub/replies.go \
	"m.topics[f.Channel]; t != nil" "m.topics[f.Channel]; false"
mutate "lost wake-up in real time" 'TestRLockConformance/^cluster$/wakes' pubsub/replies.go \
	"m.topics[f.Channel]; t != nil" "m.topics[f.Channel]; false"
long=true mutate "lost wake-up of a latch in real time" 'TestSharedConformance/^cluster$/wakes.*latch' pubsub/replies.go \
	"m.topics[f.Channel]; t != nil" "m.topics[f.Channel]; false"
mutate "a confirmation wakes no waiter" TestAReleaseBeforeTheSubscriptionIsNotMissed pubsub/replies.go \
	's.manager.wakeAll(t, "")' ""
mutate "Redisson's message wakes no waiter" TestAWaiterIsBlockedByARedissonOwner pubsub/replies.go \
	"m.topics[f.Channel]; t != nil" "m.topics[f.Channel]; false"
mutate "a quorum lock ignores the releases of its other members" TestAQuorumWaiterIsWokenAlthoughItsGateHangs \
	internal/quorum/supervisor.go "m.Claim.Subscribe(s.a.wake)" ""

# The two kinds of pub/sub on a cluster.
mutate "a cluster client does not use sharded pub/sub" TestWaitersResubscribeAfterASlotMigration \
	internal/backend/publish.go "return publishSharded, nil" "return publishClassic, nil"
mutate "SPUBLISH is paired with SUBSCRIBE" TestOpeningALatchWakesAWaiterOnACluster \
	internal/backend/publish.go "return pubsub.Sharded, nil" "return pubsub.Classic, nil"
mutate "both modes: no SPUBLISH" TestAPlainClientOfASingleNodeClusterUsesBothPublishModes \
	internal/backend/publish.go "return publishBoth, true, nil" "return publishClassic, true, nil"
mutate "both modes: no PUBLISH" TestAPlainClientOfASingleNodeClusterUsesBothPublishModes \
	internal/backend/publish.go "return publishBoth, true, nil" "return publishSharded, true, nil"
mutate "both modes: no SSUBSCRIBE" TestAPlainClientOfASingleNodeClusterUsesBothPublishModes \
	internal/backend/publish.go "return cmp.Or(ways, pubsub.Sharded), nil" "return cmp.Or(ways&pubsub.Classic, pubsub.Sharded), nil"
mutate "both modes: no SUBSCRIBE" TestAPlainClientOfASingleNodeClusterUsesBothPublishModes \
	internal/backend/publish.go "return cmp.Or(ways, pubsub.Sharded), nil" "return cmp.Or(ways&pubsub.Sharded, pubsub.Sharded), nil"
mutate "both modes: sharded messages wake no waiter" TestAPlainClientOfASingleNodeClusterUsesBothPublishModes \
	pubsub/replies.go "m.topics[f.Channel]; t != nil" "m.topics[f.Channel]; t != nil && !s.server.sharded"
mutate "both modes: classic messages wake no waiter" TestAPlainClientOfASingleNodeClusterUsesBothPublishModes \
	pubsub/replies.go "m.topics[f.Channel]; t != nil" "m.topics[f.Channel]; t != nil && s.server.sharded"

# Broken subscriptions.
mutate "no resubscription after a slot migration" TestWaitersResubscribeAfterASlotMigration \
	pubsub/replies.go "if t.session == s {" "if false {"
long=true mutate "no resubscription after a cluster failover" TestAWaiterResubscribesAfterAClusterFailover \
	pubsub/session.go "m.routeNow(t)" ""
long=true mutate "no resubscription after a Sentinel failover" TestPermitsAndALatchSurviveASentinelFailover \
	pubsub/session.go "m.routeNow(t)" ""
mutate "a large message causes one reconnection" TestAFloodOfMessagesNeitherBlocksNorBreaksTheConnection pubsub/replies.go \
	"case *redis.Message:" 'case *redis.Message: if len(f.Payload) > 1<<16 && m.events.Load() < 8 { return errors.New("too large") }'
mutate "a half-open subscription is not replaced" TestAWaiterAcquiresAlthoughItsSubscriptionIsUnresponsive \
	pubsub/session.go "case len(s.expected) > 0 && time.Since(s.lastReply) >= m.config.Silence:" "case true: return time.Hour; case false:"

# Waking without a message.
mutate "wait polls ever more slowly" TestWaitReturnsWithinASecondOfTheRelease cmd/holdfast/wait.go \
	"pause = min(2*pause, maxPause)" "pause = min(2*pause, 60*maxPause)"
mutate "no fallback poll" TestAWaiterNoticesALockThatIsFreedWithoutANotification internal/engine/wait_head.go \
	"limit = min(limit, backend.FallbackPollInterval)" ""
mutate "a read release keeps the longest lease" TestAWaitingWriterNoticesAShortenedTTL rwlock/read_release.lua \
	"redis.call('PEXPIRE', KEYS[1], longestLease)" ""
mutate "a resting waiter ignores the lease" TestAWaiterAcquiresWhenACrashedHoldersLeaseExpires \
	internal/engine/wait_advisory.go "w.enter(resting, status.Due)" "w.enter(resting, time.Hour)"
