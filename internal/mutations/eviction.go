package mutations

// eviction lists bugs in the handling of a server that evicts keys.
var eviction = []Mutation{
	mutate("eviction: the pace outlasts the refusals", "TestVerificationsAreNotPaced",
		" && !endangered {", " && (!endangered || true) {"),
	mutate("eviction: a full cache refuses locks", "TestOnlyAServerWithLittleElseToEvict",
		"expiring < 100 and ", ""),
	mutate("eviction: the first acquire is trusted", "TestOnlyAServerWithLittleElseToEvict",
		"r.eviction = p.memory.Load().refusal()", ""),
	mutate("eviction: a new client trusts its first reading", "TestOnlyAServerWithLittleElseToEvict",
		"m.undatedAt = m.sent", ""),
	mutate("eviction: earlier evictions refuse a new client", "TestEarlierEvictionsOnlyDelay",
		"m.undatedAt = m.sent", "m.recentAt = m.sent"),
	mutate("eviction: the second reading is late", "TestEarlierEvictionsOnlyDelay",
		" || p.memory.Load().needsSecondReading()", ""),
	mutate("eviction: refusals never end", "TestRefusalsEndSoonAfterTheEvictions",
		"m.sent.Sub(m.recentAt) < evictionWindow", "!m.recentAt.IsZero()"),
	mutate("eviction: the counts of two servers are compared", "TestARefusalForEvictionNeeds",
		" && previous.server == m.server", ""),
	mutate("eviction: a late reading replaces a newer one", "TestARefusalForEvictionNeeds",
		"latest != nil && latest.sent.After(sent) || ", ""),
	mutate("eviction: the holder waits for its renewal", "TestAHolderOnASharedCache",
		"defer b.verifyAfterEviction(s, key)", ""),
	mutate("eviction: verifications are not paced", "TestVerificationsAfterEvictions",
		" || now.Before(e.next)", ""),
}
