package mutations

// Hung addresses in --redis. A read timeout would hide that a command waits for one.
var cliAddresses = []Mutation{
	mutate("cli: the client keeps a hung sentinel", "TestSentinelAddresses/one_hangs",
		"cmd/holdfast/options.go", "s.Dial()", "connection.Dial(s.URL, s.Cluster)"),
	mutate("cli: the probe waits for a hung address", "TestProbeDoesNotWaitForAHungAddress",
		"cmd/holdfast/internal/connection/addresses.go", "defer time.AfterFunc(stragglerTimeout, cancel).Stop()", ""),
	mutate("cli: the probe waits for every master", "TestProbeNeedsOnlyOneMaster",
		"cmd/holdfast/internal/connection/addresses.go", "report(nil)", ""),
}
