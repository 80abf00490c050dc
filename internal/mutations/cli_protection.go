package mutations

// What keeps a job of the CLI within its lock. The guard and the kernel each kill most jobs
// alone, and a holder's renewal would hide a missing notification.
var cliProtection = []Mutation{
	mutate("cli: the guard ignores the job's environment", "TestKillingRunEndsTheWholeJob/another_process_group",
		"cmd/holdfast/internal/supervisor/guard_process_linux.go", `j.marker != "" &&`, "false &&"),
	mutate("cli: the guard does not learn of signaled members", "TestKillingRunAfterAStopSignalEndsTheWholeJob",
		"cmd/holdfast/internal/supervisor/job_linux.go", "t.guard.add(p.processID)", ""),
	mutate("cli: the kernel does not kill the job", "TestKillingRunAndItsGuardEndsTheGroupOfTheJob",
		"cmd/holdfast/internal/supervisor/guard_linux.go", "unix.F_SETFL, unix.O_ASYNC", "unix.F_SETFL, 0"),
	mutate("cli: unlock notifies only its own prefix", "TestANameAsLsPrintsItReachesTheHolder/single",
		"cmd/holdfast/unlock.go", "conn.notifyHolders(ctx, channels, s.Name)", "_ = channels"),
}
