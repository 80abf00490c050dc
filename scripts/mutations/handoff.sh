# Direct handoff. Run these alone with: scripts/mutations.sh '^direct handoff'

# Trust in a grant.
mutate "direct handoff: the trust window starts at the message" TestAGrantIsNotTrustedBeyondItsLeaseInRedis \
	internal/engine/wait_grant.go "AddGrantedHold(hold, t.candidacy.Since, run)" "AddGrantedHold(hold, time.Now(), run)"
mutate "direct handoff: the trust window starts at the latest attempt" TestAnExpiredGrantIsNotAcceptedAfterALaterAttempt \
	internal/engine/wait_advisory.go 'case t.entry != "":' \
	'case t.candidacy != nil: t.candidacy.Since = time.Now(); case t.entry != "":'
mutate "direct handoff: the trust window has the full lease" TestAGrantIsNotTrustedBeyondItsLeaseInRedis \
	internal/holding/grant.go "o.AddHold(h, since, advisory.GrantLease)" "o.AddHold(h, since, max(h.lease, advisory.GrantLease))"
mutate "direct handoff: any grant message is accepted" TestOnlyTheGrantForTheCurrentEntryIsAccepted \
	internal/advisory/handoff.go "return run, found && err == nil" \
	'return run, found && err == nil || strings.HasPrefix(message, "grant ")'
mutate "direct handoff: a client that waits for replicas accepts grants" TestNoGrantIsMadeToAClientThatWaitsForReplicas \
	internal/engine/engine.go " && !c.SenderOptions.Confirmation.Enabled()" ""
mutate "direct handoff: a late grant is accepted" TestALateGrantIsConfirmedByAnAttempt \
	internal/engine/wait_grant.go " || time.Since(t.candidacy.Since) > advisory.GrantLease/2" ""
mutate "direct handoff: a lease that expires during Unlock is a loss" TestAGrantThatIsUnlockedWithinItsWindowIsNotLost \
	internal/holding/end.go "cause == locking.ErrLost && (reason" "false && (reason"
mutate "direct handoff: abandoning an entry does not release its owner" TestAWaiterThatGivesUpReleasesARacingGrant \
	internal/advisory/handoff.go 'return q.wrap(release, "leave", Waiter{Entry: entry})' "return q.Leave(entry)"
mutate "direct handoff: a leftover entry keeps its subscriber" TestAWaiterThatMayNoLongerUseTheQueueGetsNoGrant \
	internal/engine/wait_advisory.go "h.own.CloseNow()" "h.own.Close()"

# Waiters outside the queue.
mutate "direct handoff: a run of grants has no bound" TestARunOfGrantsEndsAfterFifteen \
	internal/advisory/handoff.go " || run >= maxGrantRun" ""
mutate "direct handoff: subscribers do not prevent a grant" TestASubscriberOfTheSharedChannelPreventsGrants \
	internal/advisory/handoff.lua " and not reply[3]" ""
mutate "direct handoff: a pause is ignored" TestAPollingWaiterPausesGrantsAndGetsItsTurn \
	internal/advisory/handoff.lua " or redis.call('EXISTS', order .. '_pause') == 1" ""
