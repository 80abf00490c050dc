package mutations

// Hung addresses and stray commas in --redis. A read timeout would hide that a command
// waits for a hung address, and go-redis continues if Redis refuses COMMAND.
var cliAddresses = []Mutation{
	mutate("cli: the client keeps a hung sentinel", "TestSentinelAddresses/one_hangs",
		"cmd/holdfast/options.go", "s.Dial()", "connection.Dial(s.URL, s.Cluster)"),
	mutate("cli: the probe waits for a hung address", "TestProbeDoesNotWaitForAHungAddress",
		"cmd/holdfast/internal/connection/addresses.go", "defer time.AfterFunc(stragglerTimeout, cancel).Stop()", ""),
	mutate("cli: the probe waits for every master", "TestProbeNeedsOnlyOneMaster",
		"cmd/holdfast/internal/connection/addresses.go", "report(nil)", ""),
	mutate("cli: a list of one host is never a cluster without INFO", "TestAClusterNodeMayEndInAComma",
		"cmd/holdfast/internal/connection/connection.go", "hasHostComma(s.URL) &&", "false &&"),
	mutate("cli: a master's name always loses its comma", "TestASentinelURLMayEndInAComma",
		"cmd/holdfast/internal/connection/connection.go", "if missing && ", "if (missing || err == nil) && "),
	mutate("cli: go-redis requests its command table", "TestTheDocumentedUsersRunEveryCommandOnAClusterInSilence",
		"cmd/holdfast/internal/connection/command_table.go", "cmd.SetStepCount(1)", ""),
	mutate("cli: a cluster URL can select replicas", "TestTheDocumentedUsersRunEveryCommandOnAClusterInSilence",
		"cmd/holdfast/internal/connection/connection.go",
		"options.ReadOnly, options.RouteByLatency, options.RouteRandomly = false, false, false", ""),
}
