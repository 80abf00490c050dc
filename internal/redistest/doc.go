// Package redistest runs real Redis servers for tests: a single one, a cluster,
// or a master with replicas and three sentinels. Each server is a process of
// its own on a free port of 127.0.0.1 with a directory of its own, so tests may
// run in parallel.
//
// The binary is redis-server from PATH, or the one that the environment
// variable HOLDFAST_REDIS_SERVER names. Without one a test is skipped, except in
// CI: see [SkipMissing].
//
// StartWithClock starts a single server whose clock can be set.
//
// Each Start… function belongs to a test: it fails the test when the servers do
// not come up, and stops them when the test ends. Most have a Launch… beside them
// for programs without a test, which return an error and leave Close to the
// caller.
//
// # Virtual time
//
// Inside [Virtual], a real server follows the clock of a synctest bubble. A preloaded
// library sets its wall clock, so keys expire in virtual time, and each command takes
// [RoundTrip] however slow the machine is. This needs Linux and a C compiler.
//
// Some things work only in real time:
//
//   - Sentinel, clusters of several nodes, TLS, host names and child processes;
//   - commands that block the server or the connection, such as WAIT and BLPOP;
//   - an exhausted connection pool, full socket buffers, and INFO errorstats.
//
// Redis's background work also runs in real time. Wait for it with [AwaitServer], and
// count keys with KEYS, because DBSIZE includes expired ones.
//
// The virtual clock advances only when all goroutines are durably blocked. A test
// hangs if it spins without sleeping, or waits for a mutex whose holder waits for a
// reply.
//
// # How a server ends
//
// Close kills it and removes its directory. If the program that started it
// dies first, even by SIGKILL, Linux kills the server (Pdeathsig). It
// ties that to the thread that forked, not to the process, and the Go runtime
// ends threads as it likes; therefore each server is forked by a goroutine that
// is locked to its thread and stays there, waiting, until the server has ended.
//
// # Ports
//
// A server's port stays its own from start to Close, also while the server is
// down: a dial is refused then, and Restart finds it free (see package loopback).
package redistest
