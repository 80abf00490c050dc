package mutations

// Hung addresses and stray commas in --redis. A read timeout would hide that a command
// waits for a hung address, and go-redis continues if Redis refuses COMMAND.
var cliAddresses = []Mutation{
	mutate("cli: the client keeps a hung sentinel", "TestSentinelAddresses/one_hangs",
		"s.Dial()", "connection.Dial(s.URL, s.Cluster)").in("options.go"),
	mutate("cli: the probe waits for a hung address", "TestProbeDoesNotWaitForAHungAddress",
		"defer time.AfterFunc(stragglerTimeout, cancel).Stop()", ""),
	mutate("cli: the probe waits for every master", "TestProbeNeedsOnlyOneMaster",
		"report(nil)", ""),
	mutate("cli: a list of one host is never a cluster without INFO", "TestAClusterNodeMayEndInAComma",
		"hasHostComma(s.URL) &&", "false &&"),
	mutate("cli: a master's name always loses its comma", "TestASentinelURLMayEndInAComma",
		"if missing && ", "if (missing || err == nil) && "),
	mutate("cli: go-redis requests its command table", "TestTheDocumentedUsersRunEveryCommandOnAClusterInSilence",
		"cmd.SetStepCount(1)", "").in("command_table.go"),
	mutate("cli: a cluster URL can select replicas", "TestTheDocumentedUsersRunEveryCommandOnAClusterInSilence",
		"options.ReadOnly, options.RouteByLatency, options.RouteRandomly = false, false, false", ""),
}
