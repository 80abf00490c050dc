package mutations

// eviction lists bugs in the handling of a server that evicts keys.
var eviction = []Mutation{
	mutate("eviction: a full cache refuses locks", "TestOnlyAServerThatIsAboutToEvict",
		"expiring < 100 and ", ""),
	mutate("eviction: the first acquire is trusted", "TestOnlyAServerThatIsAboutToEvict",
		"r.eviction = p.memory.Load().refusal()", ""),
	mutate("eviction: the holder waits for its renewal", "TestALossNamesEviction",
		"version += w.server.memory.Load().version()", ""),
}
