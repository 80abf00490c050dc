package mutations

// What keeps a job of the CLI within its lock. The guard and the kernel each kill most jobs
// alone, and a holder's renewal would hide a missing notification.
var cliProtection = []Mutation{
	mutate("cli: the guard ignores the job's environment", "TestKillingRunEndsTheWholeJob/another_process_group",
		`j.marker != "" &&`, "false &&"),
	mutate("cli: the guard does not learn of signaled members", "TestKillingRunAfterAStopSignalEndsTheWholeJob",
		"t.guard.add(p.processID)", ""),
	mutate("cli: the kernel does not kill the job", "TestKillingRunAndItsGuardEndsTheGroupOfTheJob",
		"unix.F_SETFL, unix.O_ASYNC", "unix.F_SETFL, 0"),
	mutate("cli: unlock notifies only its own prefix", "TestANameAsLsPrintsItReachesTheHolder/single",
		"conn.notifyHolders(ctx, channels, s.Name)", "_ = channels"),
}
