package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// Unlike the other checks, the leak check needs the live servers and workers. The
// controller and the workers record leaks at the end of a round, and findLeaks reports
// them from the history.

// findLeaks turns the leaks that the controller and the workers recorded into violations.
func (a *analysis) findLeaks() {
	for _, e := range a.events {
		if e.Kind == kindLeak {
			a.stats.Leaks++
			a.violate(checkLeak, e.Lock, e.Time, "%s %s %d %s", e.Worker, e.What, e.Value, e.Err)
		}
	}
}

// recordLeakedKeys waits for the remaining keys and channels to disappear, and records
// those that do not.
func (r *runner) recordLeakedKeys() {
	const (
		clientKeyTTL = 9 * time.Second // of a killed client, for a watchdog timeout of up to 9 s
		slack        = 3 * time.Second // for a channel that lingers
	)
	limit := func(name string) time.Duration {
		if isAdvisoryQueue(name) { // of a waiter that was killed or could not leave
			return time.Duration(restLease) + slack
		}
		return max(r.Watchdog, clientKeyTTL) + slack // a lease of a worker that was killed
	}
	var leaked []string
	var err error
	for start := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		waited := time.Since(start)
		leaked, err = r.deployment.leftovers()
		overdue := slices.DeleteFunc(slices.Clone(leaked), func(name string) bool { return waited < limit(name) })
		if err == nil && len(leaked) == 0 || len(overdue) > 0 || err != nil && waited >= limit("") {
			leaked = overdue
			break
		}
	}
	if err != nil {
		r.addHarnessError(err)
	}
	for _, name := range leaked {
		r.recorder.add(event{Kind: kindLeak, What: "in Redis", Lock: name})
	}
}

// leftovers lists the keys and subscribed channels that should not outlast a round.
func (d *deployment) leftovers() (left []string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	for _, node := range d.masters() {
		for _, command := range [][]any{{"KEYS", "*"}, {"PUBSUB", "CHANNELS", "redisson*"},
			{"PUBSUB", "SHARDCHANNELS", "redisson*"}} {
			names, e := node.Do(ctx, command...).StringSlice()
			if e != nil && !strings.Contains(e.Error(), "nknown subcommand") { // no sharded channels before 7.0
				err = errors.Join(err, e)
			}
			for _, name := range names {
				isMarker := d.failover && strings.HasPrefix(name, recoveryMarker) && !isEpochMarker(name)
				if name != ballast && !mayRemain(name) && !isMarker && !expiresInTime(ctx, node, name) {
					left = append(left, name)
				}
			}
		}
	}
	slices.Sort(left)
	return slices.Compact(left), err
}

// mayRemain reports whether a key may outlast a round: a semaphore's size, a latch that
// an unanswered call has set, and the records that deduplicate commands. A semaphore's
// advisory queue may not.
func mayRemain(key string) bool {
	return !isAdvisoryQueue(key) && slices.ContainsFunc([]string{"seats:", "latch:", "holdfast_works:",
		"holdfast_opened:", "holdfast_done:"}, func(prefix string) bool {
		return strings.HasPrefix(key, prefix)
	})
}

// expiresInTime reports whether a key is an epoch marker or belongs to a probe of the
// server, and is gone or expires within the documented time. The clients are still open
// during the leak check, so such a key can appear at any moment.
func expiresInTime(ctx context.Context, node *redistest.Server, key string) bool {
	const noExpiry = -1
	var limit time.Duration
	switch {
	case strings.HasSuffix(key, ":holdfast_probe"):
		limit = 3 * time.Second
	case isEpochMarker(key):
		limit = 2*time.Minute + defaultGrace
	default:
		return false
	}
	ttl, err := node.Do(ctx, "PTTL", key).Int64()
	return err == nil && ttl != noExpiry && ttl <= limit.Milliseconds()
}

// isAdvisoryQueue reports whether a key is one of the two of an advisory queue.
func isAdvisoryQueue(key string) bool { return strings.Contains(key, ":holdfast_queue") }

// ballast is a key that is reserved for faults.
const ballast = "soak-ballast"

// recordLeakedConnections waits for the workers' connections to close, and records those
// that do not. It queries the kernel, because a proxy may be late to notice the end of a
// connection that it has disrupted.
func (r *runner) recordLeakedConnections() {
	for _, worker := range slices.Sorted(maps.Keys(r.deployment.links)) {
		open := 0
		for deadline := time.Now().Add(2 * time.Second); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
			open = 0
			for _, link := range r.deployment.linksOf(worker) {
				open += establishedConnections(link.Addr())
			}
			if open == 0 {
				break
			}
		}
		if open > 0 {
			r.recorder.add(event{Kind: kindLeak, Worker: worker, What: "connections", Value: int64(open)})
		}
	}
}

// establishedConnections counts the connections to a local address that their clients
// have not closed, according to the kernel.
func establishedConnections(addr string) (n int) {
	_, text, err := net.SplitHostPort(addr)
	if err != nil {
		return 0
	}
	port, err := strconv.Atoi(text)
	if err != nil {
		return 0
	}
	table, err := os.ReadFile("/proc/net/tcp")
	if err != nil {
		return 0
	}
	const connected = "01" // TCP_ESTABLISHED
	remote := fmt.Sprintf(":%04X", port)
	for line := range strings.Lines(string(table)) {
		fields := strings.Fields(line) // number, local address, remote address, state
		if len(fields) > 3 && strings.HasSuffix(fields[2], remote) && fields[3] == connected {
			n++
		}
	}
	return n
}

// sweep acquires each fair lock and each semaphore once. Only another caller's attempt
// removes the entry of a killed waiter.
func (w *worker) sweep() {
	for i := range w.config.Load["fair"] {
		if hold, err := w.client.FairLock(fmt.Sprintf("fair:%d", i)).TryLock(context.Background(),
			5*time.Second, 0); err == nil {
			_ = hold.Unlock(context.Background())
		}
	}
	if w.config.Load["seats"] > 0 || w.config.Load["queue"] > 0 {
		w.sweepSemaphores()
	}
}

// sweepSemaphores acquires all permits of each semaphore, and records a leak if their
// number has changed. The permits of killed workers must have expired by then.
func (w *worker) sweepSemaphores() {
	for name, s := range w.semaphores() {
		if w.config.Failover { // the last fault may have removed it
			_, _ = s.TrySetPermits(context.Background(), permitsPerSemaphore)
		}
		hold, err := s.TryAcquire(context.Background(), permitsPerSemaphore, 10*time.Second, 0)
		free, held := 0, 0
		if err == nil {
			free, held, err = s.Permits(context.Background())
			err = errors.Join(err, hold.Unlock(context.Background()))
		}
		if err != nil || free+held != permitsPerSemaphore {
			w.recorder.add(event{Kind: kindLeak, Worker: w.config.Name, Lock: name, What: "permits",
				Value: int64(free + held), Err: errText(err)})
		}
	}
}

// maxHeapGrowth is how much the heap may have grown once every lock is released. It
// allows for connection buffers and memory that the runtime retains.
const maxHeapGrowth = 32 << 20

func heapInUse() int64 {
	var memory runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&memory)
	return int64(memory.HeapAlloc)
}

// close closes the clients and records leaked memory and goroutines.
func (w *worker) close(baseline int) error {
	grown := heapInUse() - w.heap
	w.recorder.add(event{Kind: kindStat, Worker: w.config.Name, What: "heap", Value: grown})
	allowed := int64(maxHeapGrowth)
	if w.config.Failover && w.config.Topology == "cluster" {
		allowed *= 3 // go-redis keeps connections to each of nine nodes that was a primary
	}
	if grown > allowed {
		w.recorder.add(event{Kind: kindLeak, Worker: w.config.Name, What: "bytes of memory", Value: grown})
	}
	var err error
	for i, client := range w.clients {
		err = errors.Join(err, client.Close(), w.rdbs[i].Close())
	}
	err = errors.Join(err, w.register.rdb.Close())
	left := 0
	for range 100 {
		if left = runtime.NumGoroutine() - baseline - 2; left <= 0 { // reportProgress and recordFreezes
			break
		}
		time.Sleep(50 * time.Millisecond)
	}
	if left > 0 {
		stacks := make([]byte, 1<<20)
		stacks = stacks[:runtime.Stack(stacks, true)]
		w.recorder.add(event{Kind: kindLeak, Worker: w.config.Name, What: "goroutines",
			Value: int64(left), Err: libraryStacks(string(stacks))})
	}
	return err
}

// libraryStacks keeps the goroutine stacks that involve the library or go-redis.
func libraryStacks(stacks string) string {
	var kept []string
	for stack := range strings.SplitSeq(stacks, "\n\n") {
		if strings.Contains(stack, "holdfast") && !strings.Contains(stack, "main.(*worker)") ||
			strings.Contains(stack, "go-redis") {
			kept = append(kept, stack)
		}
	}
	return strings.Join(kept, "\n\n")
}
