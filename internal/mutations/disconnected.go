package mutations

// Waiting without a pub/sub connection.
var disconnected = []Mutation{
	mutate("disconnected: no polling", "TestAWaiterThatCannotSubscribeNoticesARelease/plain",
		"s.signal(\"\")\n\t\t\tcause =", "cause ="),
	mutate("disconnected: observers ignore polls", "TestAWaiterThatCannotSubscribeNoticesARelease/observer",
		"o.own.Confirmed() ==", "o.own.Confirmed() &&"),
	mutate("disconnected: unlimited rounds", "TestStandbysThatCannotSubscribeAddBoundedLoad",
		"min(len(due), pollsPerRound)", "len(due)"),
	mutate("disconnected: standbys delay a new wait", "TestStandbysThatCannotSubscribeAddBoundedLoad",
		"b.created.Compare(a.created)", "a.pollAt.Compare(b.pollAt)"),
	mutate("disconnected: a slow server is polled as often", "TestStandbysThatCannotSubscribeAddBoundedLoad",
		"4*took", "0"),
	mutate("disconnected: new waits starve an old one", "TestNewerWaitsDoNotStarveOneThatCannotSubscribe",
		"a.pollAt.Compare(b.pollAt)", "b.created.Compare(a.created)"),
	mutate("disconnected: polling never ends", "TestWithoutPubSubAWaiterSubscribesAsSoonAsItCan",
		"t.stopPolling()", "_ = t").in("replies.go"),
	mutate("disconnected: a slow confirmation causes polling", "TestASlowConfirmationOnAWorkingConnectionCausesNoPolling",
		"s != nil && s.connected", "false"),
	mutate("disconnected: an outage causes attempts", "TestAWaiterWithoutRetriesSleepsThroughABriefOutage",
		"err != nil || took", "err != nil && took"),
	mutate("disconnected: no pause in an outage", "TestAClientThatCannotSubscribeRarelyPingsAFailingServer",
		"sent.Sub(failed) < outagePause", "false"),
}
