package mutations

// Waiting without a pub/sub connection.
var disconnected = []Mutation{
	mutate("disconnected: no polling", "TestAWaiterThatCannotSubscribeNoticesARelease/plain", "pubsub/poller.go", `s.signal("")`, ""),
	mutate("disconnected: observers ignore polls", "TestAWaiterThatCannotSubscribeNoticesARelease/observer",
		"internal/observe/observation.go", "o.own.Confirmed() ==", "o.own.Confirmed() &&"),
	mutate("disconnected: unlimited rounds", "TestStandbysThatCannotSubscribeAddBoundedLoad",
		"pubsub/poller.go", "min(len(due), pollsPerRound)", "len(due)"),
	mutate("disconnected: standbys delay a new wait", "TestStandbysThatCannotSubscribeAddBoundedLoad",
		"pubsub/poller.go", "b.created.Compare(a.created)", "a.pollAt.Compare(b.pollAt)"),
	mutate("disconnected: a slow server is polled as often", "TestStandbysThatCannotSubscribeAddBoundedLoad",
		"pubsub/poller.go", "4*took", "0"),
	mutate("disconnected: new waits starve an old one", "TestNewerWaitsDoNotStarveOneThatCannotSubscribe",
		"pubsub/poller.go", "a.pollAt.Compare(b.pollAt)", "b.created.Compare(a.created)"),
	mutate("disconnected: polling never ends", "TestALongWaitPollsEverySecondUntilItCanSubscribe",
		"pubsub/replies.go", "t.stopPolling()", "_ = t"),
	mutate("disconnected: a slow confirmation causes polling", "TestASlowConfirmationOnAWorkingConnectionCausesNoPolling",
		"pubsub/router.go", "s != nil && s.connected", "false"),
	mutate("disconnected: an outage causes attempts", "TestAWaiterWithoutRetriesSleepsThroughABriefOutage",
		"pubsub/poller.go", "err != nil || took", "err != nil && took"),
	mutate("disconnected: no pause in an outage", "TestAClientThatCannotSubscribeRarelyPingsAFailingServer",
		"pubsub/poller.go", "sent.Sub(failed) < outagePause", "false"),
}
