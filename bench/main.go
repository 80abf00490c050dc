// Command bench compares holdfast with three other Go lock libraries, redis_rate and
// Redisson, in one run on one machine. README.md explains how to run it and summarizes
// the results in results.txt. This comment describes the method in detail.
//
// # Files
//
//   - workload_*.go: what is measured. The list of all workloads is in harness_run.go.
//   - peer*.go: an adapter for each library under comparison.
//   - harness_*.go: rounds, concurrent callers, child processes and the delaying relay.
//   - redis_*.go: the servers' statistics and CPU limit. Package redistest starts them.
//   - report*.go: the table, the JSON file and the charts.
//
// # Libraries
//
// Every lease is 30 seconds, except in the held and overload workloads. The libraries
// that use go-redis share one version of it. All except redis_rate have its default pool
// of ten connections per CPU.
//
//   - holdfast uses RLock(name).Lock with the watchdog. Tracing and metrics are off,
//     except in do/telemetry.
//   - redislock uses Obtain with LinearBackoff(100ms), as in its example of waiting. By
//     default it does not wait.
//   - redsync uses NewMutex(name).Lock with the go-redis v9 adapter, its default random
//     delay of 50 to 250 ms, and unlimited tries.
//   - rueidislock uses WithContext, KeyMajority 1 and NoLoopTracking, as its README
//     recommends for one server. Its client sends everything over one connection.
//   - Redisson 4.8.0 runs in a separate JVM with its defaults and one thread per caller.
//     It takes part only in workloads that count pairs, in contend, in busy, in
//     transfer, in composite, in overload, in outsider, in do, in admission and in
//     limiter.
//   - "the wire" is a baseline without a library. It sends two "return 1" scripts per
//     pair over one plain TCP connection that all callers share. It never counts as the
//     best peer.
//
// # Measurements
//
// Before each measurement, the program flushes Redis, collects garbage and creates new
// clients. Counting starts after a warm-up of a quarter of the measured time, and stops
// while all callers are still running.
//
// Failures are listed below the table, and a failure of holdfast makes the exit status
// 1. Callers that get stuck still count with the work that they completed, because
// dropping the library from that round would often remove the best peer. The library's
// value is then too low, and the ratio favors holdfast.
//
// rueidislock gets stuck on a busy machine. For uncontended locks, the likely cause is
// TryNextAfter (20 ms by default): it abandons a slower attempt and then waits for a
// notification. Under load with 128 callers, 2 of 6 rounds got stuck with 20 ms and none
// of 6 with 5 s. In the hot workload it got stuck with both values, for unknown reasons.
// The contend, do, stall and standby workloads use 5 s.
//
// # Workloads
//
// The names are those that -only matches. A number after a slash is the number of
// concurrent callers. A pair is one lock and one unlock.
//
// In pairs, each caller cycles through 16 names that no other caller uses. No process
// is pinned to a CPU. Sharing one with Redis would hide the cost of waking holdfast's
// batch worker, which matters most with one caller.
//
// The latency and far workloads report p50 and p99 of the same pairs. In far, a relay
// process delays traffic by 0.25 ms in each direction, to resemble two machines in one
// zone. The table also shows the resulting PING time.
//
// In hot, 32 callers of one client contend for one name. The critical section only
// increments an unsynchronized counter. The measurement fails unless the counter equals
// the number of critical sections. A polling library looks fast here, because the caller
// that just released the lock acquires it again while the others sleep. The table
// therefore also shows the share of the busiest caller.
//
// In handoff, two processes pass a lock back and forth. The time runs from the Unlock
// call in one process to the return of Lock in the other, by the machine's clock. Eight
// such locks are in use concurrently, and they are almost always idle. Each release
// comes a random 5 to 255 ms after the other side starts to wait, so that it can fall
// anywhere in a polling interval.
//
// In held, a process acquires 100,000 locks and then only keeps them. It runs at most
// two rounds. Heap and stack sizes are the increase in MemStats after a collection. CPU
// time and renewals are counted over one 15-second lease, in which holdfast renews each
// lock three times and rueidislock, by default, twice. A renewal is a PEXPIRE or
// PEXPIREAT in the server's statistics. A lock counts as lost if either the library or
// Redis no longer has it.
//
// In waiters, 10,000 callers of one process wait for a lock that another client holds.
// Memory is the heap and stacks in use, including each waiter's goroutine. A goroutine
// in holdfast's local wait queue usually keeps the minimum stack of 2 KB until its turn,
// provided that the caller of Lock or Do uses only a few hundred bytes of it. Otherwise
// it has 4 KB. The lock is then released and passes from waiter to waiter, a thousand
// times or for three times the measured time. Requests per turn are the EVALSHA, RESTORE
// and (for redsync) SET commands in the server's statistics. One holdfast request can
// carry several operations, and a local handoff needs none.
//
// The fair and multi workloads alternate with holdfast's plain lock, and the rounds
// alternate which goes first. In fair, 32 callers contend as in hot, but both locks use
// fixed leases, which disables local handoff so that every turn goes through Redis. In
// multi, each caller cycles through 16 uncontended groups of three names on one server,
// and the plain lock takes one name. A multi lock needs two scripts per pair, like the
// plain lock, but they run fifteen commands instead of five and involve three owners,
// holds and leases. The clients may not send RESTORE, so the plain lock uses a script,
// as the other lock types do.
//
// The read, write, semaphore and permits workloads count uncontended pairs, and compare
// them with holdfast's plain lock and with the same type in Redisson. Both semaphores
// need two round trips per pair, but holdfast's also records who holds each permit and
// until when. In readers, 1,000 callers of one client wait for a writer of another
// client.
//
// The restore workloads count the same pairs as the pairs workloads, with and without
// holdfast.WithoutRestore, in alternating order. Redis's CPU time per pair is the user
// and system time of the server, divided by all pairs including the warm-up. A client
// starts with a script and then switches to RESTORE, so the table also shows the share
// of acquires that used it.
//
// The quorum workload counts uncontended pairs on five servers, which share the CPUs
// with the callers. It compares RedLock, with one client per server, and redsync, with
// five pools, both with their defaults. RedLock runs a script on each server and returns
// once a majority has replied. redsync sends SET and waits for all servers.
//
// The replica workloads count uncontended pairs on a primary with one replica, which
// shares the CPUs with the callers. holdfast runs without options, with
// WithReplicaAcks(1), with WithRecoveryDelay, and with both, and each round starts with a
// different one. The replica is always attached, and the recovery delay of one lease
// passes once, before the first measurement that uses it. Redisson runs in master/replica
// mode, because in single-server mode it does not wait for replicas. It appears in both
// rows in which holdfast waits. Acquires per WAIT come from the primary's statistics, and
// the measurement fails if a library that should wait sent none.
//
// # Contention among clients
//
// In the contend workloads, clients with their own connections compete for a lock. Each
// caller acquires it, sleeps for 1 ms, releases it and immediately tries again. redislock
// polls every 20 ms here. With 64 clients or more, the measured time is doubled.
// Redisson's clients share their event loops and listener threads, and keep one idle
// connection per caller instead of 24. Before its first measurement, the JVM runs
// contending clients for ten times the measured time to compile that code.
//
// Callers record when they request, acquire and release, by the machine's clock. The
// measurement fails if more critical sections overlap than the lock admits. It reports:
//
//   - Throughput: acquisitions per second.
//   - The p99 wait. A caller that is still waiting at the end counts with its wait so
//     far. A value near the measured time plus the warm-up is therefore a lower bound,
//     and means that callers starved. A starved caller is only one sample, so p99 misses
//     it if the others acquire a hundred times as often. The next figure does not.
//   - The acquisitions of the unluckiest caller, as a fraction of an even share.
//   - Requests per acquisition, including the release: the scripts, RESTOREs, subscribes,
//     unsubscribes and (for redsync) SETs in the server's statistics.
//   - Redis's CPU time per acquisition, user and system.
//   - The mean length of a critical section. A sleep of 1 ms takes longer than that, by
//     an amount that depends on the machine's load.
//   - For an exclusive lock with one name, the median gap from a holder's call of Unlock
//     to the next return from Lock. The next holder may be the same caller, and with a
//     polling library it usually is.
//
// The variants are:
//
//   - contend/lock: 16, 64 or 256 clients in one process, one caller each, one name.
//   - contend/fair, fenced, write, mixed, semaphore and permits: the same for holdfast's
//     other types. In mixed, every fourth caller always writes and the others always
//     read. The semaphores have three permits, and a caller takes one. Only they have a
//     peer: redislock with three names, which a caller tries in order every 20 ms.
//   - contend/slow: contend/lock with 10 ms of work, and twice its measured time.
//   - contend/shared: four clients with eight callers each.
//   - contend/processes: each client in its own process. Redisson does not take part.
//   - contend/far: through the relay of the far workload.
//   - contend/zipf: eight clients with eight callers each. Every turn draws one of 1,000
//     names from a Zipf distribution with exponent 1.1, so the most popular name gets
//     18% of the turns.
//
// # Multi and quorum locks under contention
//
// The busy and transfer workloads use one server, and check exclusion for every name.
// They compare holdfast's MultiLock, Redisson's MultiLock and holdfast-nested, which
// acquires the members one by one and releases them in reverse. All callers list the
// names in one order, because Redisson's multi locks would otherwise block each other
// until they time out. All callers of a measurement use the same library.
//
// In busy, other callers keep locking single members for 10 to 30 ms. One more caller,
// with its own client, pauses for up to 400 ms, waits for at most 1.5 s for all members,
// and holds them for as long as the others do. The calls that begin within six times
// -seconds count. One that times out contributes the time that it took to the median and
// the longest wait, and is not a failure.
//
//   - busy/lock/2 and busy/fair/2 have two plain or fair members. Two clients compete for
//     each without a pause.
//   - busy/lock/20 and busy/lock/100 have one caller per member, all of one client. Its
//     random pauses leave the member busy for 30% or 10% of the time.
//
// In transfer, 16 clients each lock random accounts, work for 10 ms and immediately start
// the next transfer, for three times -seconds. transfer/2of10 locks 2 of 10 accounts.
//
// The composite workloads are contend/slow with one lock that has a member on each of
// three servers. A client has connections to each, and requests and CPU time are the sums
// of all servers.
//
//   - composite/red compares holdfast's RedLock, redsync and Redisson's RedLock.
//   - composite/multi compares the two MultiLocks.
//   - composite/plain is the control: holdfast's plain lock on one server.
//
// # Quorum locks in three zones
//
// In the zones workloads, each of three zones has one server and four clients with one
// caller each. A client reaches its own zone's server directly, and the others through a
// relay that adds 4 ms to each round trip. All clients know the servers by the same
// addresses. In zones/slow, the server with the lowest address takes another 30 ms for
// every client. RedLock and redsync are configured as in the quorum workload, so redsync
// waits for the slow server: it does not use WithFailFast.
//
//   - uncontended counts pairs on each caller's own names, for twice -seconds.
//   - contended has one name and 10 ms of work, lasts six times -seconds, and checks
//     exclusion.
//
// Both report the turns per second, and the turns of the unluckiest zone as a fraction of
// an even share.
//
// # Overload
//
// The overload workloads are open loops: calls arrive whether or not earlier ones were
// served. A call goes to a random one of six clients with their own connections, waits
// for at most 1 s, works for 20 ms and releases. The arrivals are a seeded Poisson
// process, conditioned on the expected number of calls in the window. They are the same
// for every library and round.
//
// A name such as overload/lock/5ms/20 gives the round trip that the relay adds and the
// offered load, as a multiple of the capacity of 50 calls per second and permit. No
// library reaches that capacity, because the lock is also held while requests travel.
//
// holdfast uses TryLock or TryAcquire, and Redisson uses tryLock with a thread per call,
// all with a fixed lease of 10 s. redislock and redsync poll as in the contend workloads
// until a context deadline, and keep their lease of 30 s. At high loads, polling can
// exhaust a client's connection pool or the CPUs, which also delays its releases.
// rueidislock does not take part.
//
// The window starts after 1.5 s, when the first waits have timed out, and lasts three
// times -seconds. It yields the acquisitions per second, and the requests per call that
// arrived, counted as in the contend workloads. Exclusion is checked. A wait that times
// out is not a failure.
//
// Peers that saturate the machine make the ratio to the best peer favor holdfast, so the
// table also shows the throughput as a share of a fixed limit: one acquisition per permit
// in 20 ms plus two round trips, or the offered load if that is lower. A library that
// passes the lock on in less than two round trips exceeds 100%.
//
//   - overload/lock/5ms has loads from 0.5 to 20, which -plot draws in overload.svg. It
//     includes both references. Each client of holdfast-baseline runs in its own process,
//     and its times include the calls over a pipe.
//   - overload/lock/1ms has loads of 2 and 20. At these loads and both distances,
//     holdfast also measures its fair, fenced and write locks. Their rows repeat the
//     peers' values for the plain lock.
//   - overload/semaphore measures both semaphores at the same four points, with three
//     permits. One measurement of redislock with three names is the peer of both.
//
// In overload/deadline and overload/cancellation, each call belongs to a request whose
// context ends after 1 s. Only a deadline is visible to the library in advance. holdfast's
// wait is 5 s, so it never expires. A holder abandons its work when its request ends, and
// only requests whose work finishes before that count as completed. These workloads
// compare the plain lock with redislock, 1 ms from Redis, at loads of 1.2, 2 and 20. At
// 1.2, the backlog needs several seconds to build up, so the window is three times as long.
//
// # Stalls and takeovers
//
// README.md describes the stall and takeover workloads, and the flags that adapt them to
// a machine. They run one round, and ignore -seconds.
//
// # Callers outside the queue
//
// In the outsider workloads, 16 holdfast clients contend as in contend/lock/16. One more
// caller, the outsider, competes with them from another process. It takes the same turns,
// without a pause between them:
//
//   - outsider/lock is the control, an ordinary client that joins the advisory queue.
//   - outsider/polling uses WithPolling with an interval of 20 ms.
//   - outsider/multi uses a multi lock of the contended lock and an uncontended one.
//   - outsider/redisson is Redisson's RLock.
//
// The window starts after 2.5 s and lasts 4 s, regardless of -seconds. The results are in
// the column of the outsider's library, which -peers must select. They are the throughput
// of all 17 callers, and the outsider's turns in even shares (a 17th of all turns). An
// outsider often reacquires the lock that it has just released, so a second figure counts
// only its turns that follow another caller's. Exclusion is checked across all callers,
// and any failure counts as holdfast's.
//
// # The README's call
//
// In the do workloads, 128 callers of one client run an empty critical section. Every
// call has a new cancellable context and a new name. holdfast uses RLock(name).Do with
// WithWait(5s). The other Go libraries lock and unlock with that context, and Redisson
// uses tryLock with the same wait.
//
//   - do/server uses one server.
//   - do/cluster uses three primaries, which share the CPUs with the callers.
//   - do/telemetry alternates holdfast with and without the OpenTelemetry SDK. All
//     metrics are recorded, under one name set by WithMetricNames. 1% of the traces are
//     sampled and batched. Nothing is exported.
//   - do/request instead makes 400 calls a second, one at a time, and reports their
//     duration. Each runs on a new goroutine under 30 stack frames, like an HTTP handler.
//     It thus includes costs that a busy loop hides: growing the stack, waking idle
//     threads and recording the call site. Redisson does not take part.
//
// # References
//
// Two more columns compare holdfast with itself: holdfast-fair uses FairLock, and
// holdfast-baseline is the last release, or the commit that -baseline names. The run
// extracts that commit with git archive, into holdfast-bench in the user's cache
// directory, and compiles internal/worker against it with the current dependencies. The
// holdfast column runs the same source. If the commit is not in the git history, the
// column is skipped with a message. A reference never counts as the best peer. The column
// "by the worse reference" divides holdfast's value by that of the worse one measured.
// holdfast-nested, in the busy and transfer workloads, is a reference too, but does not
// count in that column.
//
// # Idle standbys
//
// In standby, five processes each compete for the leadership of the same 1,000 or 10,000
// names, and nothing is released. It runs at most two rounds. Each measurement has its
// own server, with an append-only file (AOF) that is never rewritten.
//
// holdfast uses Lead with RLock. The other Go libraries have no leader election, so each
// candidate blocks in the acquire call described above. A leader calls Refresh
// (redislock) or Extend (redsync) every third of the lease. The load of these two follows
// from their polling intervals, which an application could lengthen at the cost of slower
// failover. rueidislock renews automatically, and has a TryNextAfter of 5 s. Redisson
// does not take part, because it would need five JVMs with a thread per name.
//
// The window starts 12 s after every name has a leader. It lasts 30 s, which covers whole
// periods of work that repeats every 5, 10 or 15 s. It yields the user and system CPU
// time of Redis and of the five processes together, the commands (including those that
// scripts call) and the growth of the AOF. The target for holdfast's Redis CPU and AOF
// growth is at most 1.5 in the column "by the worse reference".
//
// For another 15 s, each process then acquires and releases a new, free lock every 100
// ms. An attempt fails on an error or after 1 s, and counts in the latency with the time
// that it took. These failures are a measured value.
//
// A library is listed below the table if a name has no leader, if a leadership is lost,
// or if it saturates the machine: Redis uses over 85% of a core, or Redis and the clients
// over 85% of all cores. Its figures may then understate its load. Elections may take 30
// s, after which the measurement proceeds. A timeout kills processes that are stuck.
//
// # Semaphore admission
//
// In admission, one client starts 1,000 concurrent calls on a semaphore, through a relay
// that adds 10 ms to each round trip. A call waits up to 1 s for one permit, keeps it for
// 50 ms and releases it.
//
//   - admission/burst has 2,000 permits, so no call needs to wait or be rejected.
//   - admission/middleware has 200, like an HTTP middleware that limits concurrency. The
//     calls fit into five batches, which need less than the wait.
//
// Both report the rejected calls, the time until every call is admitted or rejected, and
// the admitted calls divided by the time until the last call returns. A rejection is a
// measured value, and any other error is a failure. An identical burst on another
// semaphore runs first as a warm-up, five times for Redisson.
//
// holdfast and holdfast-baseline use Semaphore.Do with WithWait. Redisson uses
// RSemaphore.tryAcquire and release, with one thread per call. This program sends each of
// those operations to the JVM over a pipe, and Redisson's times include that overhead.
// The other Go libraries have no semaphore.
//
// # Rate limiters
//
// In the limiter workloads, each caller of one client requests one permit after another.
// holdfast uses TryAcquire without a wait, Redisson uses tryAcquire, and redis_rate uses
// Allow. redis_rate has a connection per caller, and a burst equal to the rate. Its limit
// is weaker: it can grant the burst plus the rate in one interval. Before its first
// measurement, the JVM runs limiter/spare/128 for 15 times the measured time.
//
// These report calls per second, and Redis's CPU time per call including the warm-up:
//
//   - limiter/spare: one limiter of 500,000 permits per 100 ms, so that no call is refused
//     and grants expire throughout the measurement.
//   - limiter/names: such a limiter for each caller, so that callers cannot share a grant.
//   - limiter/far: one such limiter, through a relay that adds 1 ms to each round trip.
//     The relay shares the CPUs, which costs a library more the more requests it sends.
//   - limiter/refused: one limiter whose 100 permits are used up. Concurrent callers
//     of holdfast share a refusal, as they share a grant.
//
// In limiter/saturated, the callers wait for a limiter of 100 permits per second, with
// Acquire, with acquire, or by sleeping for redis_rate's RetryAfter. It runs at most two
// rounds. The window starts after 2.5 s and lasts 5 s, regardless of -seconds. The
// allowance used is one second divided by the mean time that 100 consecutive grants took.
// Requests are the EVALSHA commands in the server's statistics.
//
// In limiter/memory, the callers receive 102,400 grants in one interval. It runs one
// round, and divides the MEMORY USAGE of all keys by the grants. Concurrent callers of
// holdfast share log entries. redis_rate stores one number, however many it grants.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"runtime"
	"runtime/pprof"
	"syscall"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

func main() {
	if os.Getenv(childVariable) != "" {
		runChild()
		return
	}
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	if err := run(ctx, os.Args[1:], os.Stdout, os.Stderr); err != nil {
		if !errors.Is(err, flag.ErrHelp) {
			fmt.Fprintln(os.Stderr, "bench:", err)
		}
		os.Exit(1)
	}
}

// flags are the command-line flags.
type flags struct {
	rounds     int
	seconds    float64
	only       string
	peers      string
	baseline   string
	quick      bool
	json       string
	plot       string
	cpuProfile string
	memProfile string

	stall        stallLoad
	takeoverPoll time.Duration
}

func parseFlags(args []string, errs io.Writer) (flags, error) {
	var f flags
	set := flag.NewFlagSet("bench", flag.ContinueOnError)
	set.SetOutput(errs)
	set.IntVar(&f.rounds, "rounds", 5, "rounds of each workload")
	set.Float64Var(&f.seconds, "seconds", 1, "measured seconds per workload, library and round")
	set.StringVar(&f.only, "only", "", "run only the workloads that match this `regexp`: "+workloadNames())
	set.StringVar(&f.peers, "peers", "", "run only the libraries that match this `regexp`")
	set.StringVar(&f.baseline, "baseline", "926dc53f", "the `commit` of holdfast that the holdfast-baseline column measures")
	set.BoolVar(&f.quick, "quick", false, "smoke test with small sizes and one round; the figures are meaningless")
	set.StringVar(&f.json, "json", "", "write all values of all rounds to this `file`")
	set.StringVar(&f.plot, "plot", "", "write SVG plots of the pairs, contend/lock, overload/lock/5ms and stall workloads into this `directory`")
	set.StringVar(&f.cpuProfile, "cpuprofile", "", "write a CPU profile of this process to this `file`")
	set.StringVar(&f.memProfile, "memprofile", "", "write a profile of all its allocations to this `file`")
	set.IntVar(&f.stall.PlainRate, "stall-rate", 1400, "`calls` per second on plain locks in stall, for every library")
	set.IntVar(&f.stall.FairRate, "stall-fair-rate", 700, "`calls` per second on fair locks in stall")
	set.IntVar(&f.stall.MultiRate, "stall-multi-rate", 700, "`calls` per second on multi locks in stall")
	set.IntVar(&f.stall.ServerCPU, "stall-cpu", 25, "the CPU limit in stall/server, in `percent` of a core")
	set.IntVar(&f.stall.MasterCPU, "stall-cluster-cpu", 15, "the CPU limit of each master in stall/cluster, in `percent` of a core")
	set.DurationVar(&f.takeoverPoll, "takeover-poll", 5*time.Second, "redislock's polling `interval` in takeover")
	if err := set.Parse(args); err != nil {
		return f, err
	}
	switch {
	case set.NArg() > 0:
		return f, fmt.Errorf("unexpected arguments %q", set.Args())
	case f.rounds < 1:
		return f, fmt.Errorf("-rounds must be at least 1, got %d", f.rounds)
	case f.seconds < 0.05:
		return f, fmt.Errorf("-seconds must be at least 0.05, got %v", f.seconds)
	case min(f.stall.PlainRate, f.stall.FairRate, f.stall.MultiRate) < 2:
		return f, errors.New("-stall-rate, -stall-fair-rate and -stall-multi-rate must be at least 2")
	case min(f.stall.ServerCPU, f.stall.MasterCPU) < 1 || max(f.stall.ServerCPU, f.stall.MasterCPU) > 100:
		return f, errors.New("-stall-cpu and -stall-cluster-cpu must be from 1 to 100")
	case f.takeoverPoll < time.Millisecond || f.takeoverPoll > 10*time.Second:
		return f, fmt.Errorf("-takeover-poll must be from 1ms to 10s, got %v", f.takeoverPoll)
	}
	return f, nil
}

func workloadNames() (names string) {
	for _, w := range workloads {
		names += " " + w.name
	}
	return names
}

// run runs the program. It prints the table to out, and the progress to errs.
func run(ctx context.Context, args []string, out, errs io.Writer) (err error) {
	f, err := parseFlags(args, errs)
	if err != nil {
		return err
	}
	chosen, libraries, err := f.choose()
	if err != nil {
		return err
	}
	redis, err := redistest.Launch()
	if err != nil {
		return err
	}
	defer redis.Close()
	onMachine, err := describeMachine(redis.Addr())
	if err != nil {
		return err
	}
	stopProfiles, err := f.startProfiles()
	if err != nil {
		return err
	}
	b := &bench{settings: f.settings(), redis: redis, progress: errs}
	defer b.stop()
	r, err := b.measure(ctx, chosen, libraries)
	if err = errors.Join(err, stopProfiles()); err != nil {
		return err
	}
	r.Machine = onMachine
	r.summarize()
	r.markdown(out)
	if f.json != "" {
		if err := r.writeJSON(f.json); err != nil {
			return err
		}
	}
	if f.plot != "" {
		if err := r.draw(f.plot); err != nil {
			return err
		}
	}
	if r.failed {
		return errors.New("holdfast failed in a workload: see the list below the table")
	}
	return nil
}

func (f flags) settings() settings {
	s := fullSettings(f.rounds, time.Duration(f.seconds*float64(time.Second)))
	if f.quick {
		s = quickSettings()
	}
	s.Baseline, s.Stall = f.baseline, f.stall
	s.TakeoverPoll = f.takeoverPoll / time.Duration(s.Shrink) // the same load with fewer names
	return s
}

// choose returns the workloads and libraries that -only and -peers select.
func (f flags) choose() ([]workload, []peer, error) {
	only, err := regexp.Compile(f.only)
	if err != nil {
		return nil, nil, fmt.Errorf("-only: %w", err)
	}
	pattern, err := regexp.Compile(f.peers)
	if err != nil {
		return nil, nil, fmt.Errorf("-peers: %w", err)
	}
	var chosen []workload
	for _, w := range workloads {
		if only.MatchString(w.name) {
			chosen = append(chosen, w)
		}
	}
	libraries := peersMatching(pattern)
	if len(chosen) == 0 || len(libraries) == 0 {
		return nil, nil, fmt.Errorf("nothing to measure: -only %q and -peers %q select %d workloads and %d libraries", f.only, f.peers, len(chosen), len(libraries))
	}
	return chosen, libraries, nil
}

// startProfiles starts the requested profiles, and returns a function that writes them.
func (f flags) startProfiles() (stop func() error, err error) {
	var cpu *os.File
	if f.cpuProfile != "" {
		if cpu, err = os.Create(f.cpuProfile); err != nil {
			return nil, err
		}
		if err := pprof.StartCPUProfile(cpu); err != nil {
			return nil, errors.Join(err, cpu.Close())
		}
	}
	return func() (err error) {
		if cpu != nil {
			pprof.StopCPUProfile()
			err = cpu.Close()
		}
		if f.memProfile != "" {
			err = errors.Join(err, writeAllocations(f.memProfile))
		}
		return err
	}, nil
}

func writeAllocations(name string) error {
	file, err := os.Create(name)
	if err != nil {
		return err
	}
	runtime.GC() // the profile is as of the last collection
	return errors.Join(pprof.Lookup("allocs").WriteTo(file, 0), file.Close())
}
