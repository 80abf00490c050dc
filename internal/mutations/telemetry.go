package mutations

// Bugs in what errors, logs, spans and metrics report.
var telemetry = []Mutation{
	// The reason for a loss.
	mutate("loss: an outage is blamed on the maximum hold time", "TestALostHoldReportsItsReasonEverywhere/plain",
		"internal/holding/loss.go", "h.renewUntil <= h.owner.trustedUntil.Sub(epoch)", "true"),
	mutate("loss: one that Unlock finds is not logged", "TestALostHoldReportsItsReasonEverywhere/plain",
		"internal/holding/unlock.go", "reason == Lost && !slices.ContainsFunc(others, (*Hold).logsLoss)", "false"),
	mutate("loss: the own client's force-unlock is unknown", "TestAForceUnlockedHoldSaysSo",
		"internal/presence/force_unlock.go", "p.forceUnlocks.onMessage(key)", ""),
	mutate("loss: an earlier force-unlock is blamed", "TestTheForceUnlockOfAnEarlierHolderIsNotBlamed",
		"internal/holding/activity.go", "o.forceAnnounced = false", ""),
	mutate("loss: a force-unlock is ignored without a hold", "TestAForceUnlockIsDetectedIfItOvertakesTheAcquiresReply",
		"internal/presence/force_unlock.go", "f.client.AnnounceForceUnlock(key) //", `if key == "orders" { return } //`),

	// The client's own hold.
	mutate("own hold: a failing quorum round counts", "TestAFailingQuorumRoundIsNotAnOwnHold",
		"internal/engine/request.go", "h.MarkClaimed()", ""),
	mutate("own hold: a successor is not indexed", "TestAHoldFromALocalHandoffIsTheClientsOwn",
		"internal/holding/handoff.go", "successor.Resource.Client.holders.add(successor)", ""),
	mutate("own hold: removing a reader drops the others", "TestAnOwnHoldIsFoundWhicheverReadersHaveLeft",
		"internal/holding/holders.go", "owners.Front() == nil", "true"),

	// Traces.
	mutate("trace: a release's command is a sibling", "TestRedisSpansAreChildrenOfTheAcquireAndTheRelease",
		"internal/holding/unlock.go", "ctx = span.Context(ctx)", ""),
	mutate("trace: all requests of a waiter are traced", "TestAStandbyDoesNotGrowATraceForever",
		"internal/backend/hook_context.go", "c.requests++", ""),
	mutate("trace: background commands share a trace", "TestAStandbyDoesNotGrowATraceForever/Observe",
		"internal/backend/hook_context.go", "rand.Uint64()", "rand.Uint64()&0"),
	mutate("trace: all terms share the caller's trace", "TestAStandbyDoesNotGrowATraceForever/short",
		"leader.go", "election = withoutSpan", "_ = withoutSpan"),
	mutate("trace: a deferred warning loses its span", "TestTheWarningAboutALossCarriesItsTrace",
		"internal/backend/log.go", "b.warnContext(record.ctx, ", "b.Warn("),
	mutate("election: a leader's long hold is logged", "TestAnElectionIsMarkedInMetricsAndLogsNothing",
		"internal/presence/long_hold.go", " || h.Unlimited", ""),

	// Outages.
	mutate("outage: a stale failure is logged", "TestAnOutageIsLoggedWhileItLastsAndItsEndOnce",
		"internal/backend/outage.go", "case noReply && ", "case false && "),
	mutate("outage: a wait that ends is not logged", "TestAnOutageIsLoggedWhileItLastsAndItsEndOnce",
		"internal/backend/retry.go", "s.LogIfProlonged(0)", ""),
	mutate("outage: any server ends it", "TestRecoveryIsLoggedForTheServerThatFailed",
		"internal/engine/claim.go", "retry.Server, retry.Key = c.a.backend, c.Lock.resource.Key", ""),
	mutate("outage: any success ends it", "TestRecoveryIsLoggedOnlyWhenLocksAreGrantedAgain",
		"internal/backend/outage.go", "!sent.Before(o.after) && (leases || !o.leases) && ", ""),
	mutate("outage: a working member is blamed", "TestRecoveryIsLoggedOnlyWhenLocksAreGrantedAgain",
		"internal/quorum/acquisition.go", "m.Claim == a.failed || ", ""),
	mutate("outage: short waits do not add up", "TestAnOutageIsLoggedWhileItLastsAndItsEndOnce",
		"internal/backend/outage.go", "return health.failingSince", "return sent"),

	// The number of traced requests of a multi or quorum lock.
	mutate("group trace: probes are traced", "TestAWaitingGroupTracesAtMostTenRequests/quorum",
		"internal/group/group.go", "backend.Unsampled(relay.Wrap(ctx))", "relay.Wrap(ctx)"),
	mutate("group trace: each member has its own limit", "TestAWaitingGroupTracesAtMostTenRequests/many",
		"internal/backend/hook_context.go", ", shared: requests", ""),
	mutate("group trace: every member's request is traced", "TestAMultiLockTracesTheRequestsOfTenMembers",
		"internal/backend/hook_context.go", "i < maxTracedRequests", "true"),
	mutate("group trace: every resent release is traced", "TestAMultiLockTracesTheRequestsOfTenMembers",
		"internal/holding/unlock_all.go", "a.nextRequest(a.workerContext())", "a.workerContext()"),

	// The size of long names, and of a large multi lock's names and errors.
	mutate("long name: spans have the full name", "TestLongNamesAreShortAndDistinctInTelemetry",
		"tracing/tracing.go", "abridge.Name(name)", `abridge.Name("")+name`),
	mutate("long name: logs have the full name", "TestALongNameHasShortErrorsLogsAndSpans",
		"internal/relay/logger.go", "withShortName(record))", "record)"),
	mutate("large multi: short names collide", "TestLargeMultiLocksHaveShortDistinctNamesInTelemetry",
		"internal/abridge/abridge.go", "[]byte(name)", "[]byte(name[:maxName])"),
	mutate("large multi: errors list every member", "TestALargeMultiLockHasShortErrorsAndLogs",
		"internal/abridge/abridge.go", "text.Len() > maxErrors", "false"),

	// Failing servers and lost members of a quorum lock.
	mutate("quorum health: a late error is ignored", "TestAFailingMinorityIsReportedAndSoIsItsRecovery/late",
		"internal/quorum/health.go", "case call != nil && ", "case false && "),
	mutate("quorum health: a hung server is ignored", "TestAFailingMinorityIsReportedAndSoIsItsRecovery/hung",
		"internal/quorum/health.go", "b.Sender.RepliedSince(r.Key, v.Sent)", "true"),
	mutate("quorum health: a slow server fails", "TestSlowServersAndCanceledCallsAreNoQuorumFailures",
		"internal/quorum/health.go", "case backend.IsNoReply(err)", "case false"),
	mutate("quorum health: a canceled call fails", "TestSlowServersAndCanceledCallsAreNoQuorumFailures",
		"internal/quorum/health.go", "&& !isReply(err)", "&& false"),
	mutate("quorum health: every failure is logged", "TestAFlappingQuorumServerIsLoggedOnceAMinute",
		"internal/backend/quorum_health.go", "time.Now().Before(q.next)", "false"),
	mutate("quorum health: any success is a recovery", "TestAQuorumServerThatFailsEveryOtherCallHasNotRecovered",
		"internal/backend/quorum_health.go", ">= quorumQuietTime", ">= 0"),
	mutate("quorum health: missing replicas are forgotten", "TestAQuorumLockReportsMissingReplicas",
		"internal/script/confirm.go", "p.missingAcks.Store(missing)", ""),
	mutate("quorum health: a nested hold logs its loss", "TestALostGroupHoldIsLoggedOnceUnderItsOwnName",
		"internal/group/loss.go", "h.returned && !h.lossLogged", "!h.lossLogged"),
	mutate("quorum health: a member logs a lost hold", "TestALostGroupHoldIsLoggedOnceUnderItsOwnName",
		"internal/holding/loss.go", "if h.claimed", "if false"),
	mutate("quorum health: an expiring lease loses members", "TestALostGroupHoldIsLoggedOnceUnderItsOwnName",
		"internal/group/loss.go", "loss.Reason == tracing.LossLeaseExpired || ", ""),
}
