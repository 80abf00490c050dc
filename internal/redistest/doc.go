// Package redistest runs real Redis servers for tests and benchmarks: a single server, a
// cluster, a master with a replica, or a master with replicas and three sentinels. Each
// server is a separate process with its own directory and port on 127.0.0.1, so tests may
// run in parallel.
//
// The binary is redis-server from PATH, or the one that the environment
// variable HOLDFAST_REDIS_SERVER names. Without one a test is skipped, except in
// CI: see [SkipMissing].
//
// StartWithClock starts a single server whose clock can be set or frozen.
//
// Each Start function fails the test if the servers do not start, and stops them when
// the test ends. The Launch functions are for use outside tests: they return an error,
// and the caller must call Close.
//
// # Waiting
//
// In real time, [Limit], [Await] and [Eventually] extend every bound to [HangTimeout],
// so they only catch hangs. That is long enough for a fallback, such as a waiter's
// periodic poll, to hide a broken mechanism. To prove that something happens promptly,
// assert its cause, as fixture.Recorder.WantWokenByMessage does, or use virtual time. Wait
// for work of many steps with [AwaitCount], and for cleanups with [AwaitCleanup].
//
// A test in real time uses the default lease, or [ShortLease] to test expiry. It can still
// fail if the machine freezes for the reply timeout of 3 s. An acquire can execute after
// Unlock has returned, if it was resent or is a quorum lock's last. The lock is then briefly
// held again, so do not assert that its keys stay absent, and give a single attempt an unused
// name.
//
// # Virtual time
//
// Inside [Virtual], a real server follows the clock of a synctest bubble. A preloaded
// library sets its wall clock, so keys expire in virtual time, and each command takes
// [RoundTrip] however slow the machine is. This needs Linux and a C compiler. The
// server's capacity is unlimited, unless a test calls [Server.LimitCapacity].
//
// Some things work only in real time:
//
//   - Sentinel, clusters of several nodes, TLS, host names and child processes;
//   - commands that block the server or the connection, such as WAIT and BLPOP;
//   - an exhausted connection pool, full socket buffers, and INFO errorstats.
//
// Except on x86-64, Valkey's clock can be up to a millisecond ahead of virtual time.
//
// Redis's background work also runs in real time. Wait for it with [AwaitServer], and
// count keys with KEYS, because DBSIZE includes expired ones.
//
// Never skip inside a plain synctest.Test, which then reports a pass. Use [Bubble].
//
// The scheduler still orders the events of one instant, such as the replies to a pipeline,
// so counts and durations can differ between runs. scripts/shuffle.sh exposes that.
//
// The virtual clock advances only when all goroutines are durably blocked. A test
// hangs if it spins without sleeping, or waits for a mutex whose holder waits for a
// reply.
//
// With Go 1.26, the race detector itself can crash in virtual time, with "ThreadSanitizer:
// CHECK failed" (https://go.dev/issue/78156). That is not a report of a data race. It
// happens if two threads run timers of one bubble that are already due, as a deadline that
// has passed is. tests/multilock/race_test.go shows how a package avoids it.
//
// # Hooks and engines
//
// [Hook] and [Around] build a go-redis hook. Package engines builds an engine without a
// Client.
//
// # Shutdown
//
// Close kills a server and removes its directory. If the parent process dies first, even
// by SIGKILL, Linux kills the server (Pdeathsig). That signal is tied to the thread that
// forked, and the Go runtime may end threads at any time. Each server is therefore forked
// by a goroutine that stays locked to its thread until the server has exited.
//
// # Ports
//
// A server's port stays reserved until Close. While the server is down, dials are
// refused, and Restart can reuse the port (see package loopback).
package redistest
