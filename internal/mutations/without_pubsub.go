package mutations

// Waiting while subscriptions are refused.
var withoutPubSub = []Mutation{
	mutate("refused subscription: a refused channel is not polled", "TestWithoutPubSubAWaiterPolls/plain",
		"t.err == nil || first.subscribeError() != nil", "t.err == nil"),
	mutate("refused subscription: a release wakes no local waiter", "TestWithoutPubSubAReleaseWakes",
		"m.runningPollers.Load() > 0", "false"),
	mutate("refused subscription: each failed connection is logged", "TestWithoutPubSubAClientWarnsOnce",
		"m.sender != nil && !m.hasWorked", "false"),
	mutate("refused subscription: each retry wakes the waiters", "TestManyRefusedChannels",
		"if t.err == nil {\n\t\tm.wakeAll", "if true {\n\t\tm.wakeAll"),
	mutate("refused subscription: unlimited retries", "TestManyRefusedChannels",
		"min(len(live), retriesPerRound)", "len(live)"),
	mutate("refused subscription: channels recover one round at a time", "TestManyRefusedChannels",
		"s.manager.retryAllRefused()", ""),
	mutate("refused subscription: only SSUBSCRIBE is retried", "TestWithoutPubSubAClusterWaiter",
		"cmp.Or(ways, pubsub.Both)", "cmp.Or(ways, pubsub.Sharded)"),
	mutate("refused subscription: each refused channel dials", "TestNewChannelsThatAreRefusedShareAConnection",
		"s.detach(t, !s.accepted)", "s.detach(t, false)"),
}
