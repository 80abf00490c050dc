package deadlock

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/presence"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/waitgraph"
)

const (
	orderedProcesses = 5
	orderedLocks     = 20
	actorsPerProcess = 3 // so that processes wait for each other in cycles, although calls do not
)

// Actors in several processes nest locks in ascending order and hold them for seconds,
// while the processes are killed, restarted and paused. No call may get ErrDeadlock, and
// all actors must finish. The run lasts until the detector has seen enough long waits and
// chains of calls.
func TestAConsistentOrderHasNoVictim(t *testing.T) {
	t.Parallel()
	t.Run("server", func(t *testing.T) {
		t.Parallel()
		runOrdered(t, startServer(t))
	})
	t.Run("cluster", func(t *testing.T) {
		redistest.Long(t)
		t.Parallel()
		runOrdered(t, startCluster(t, 0).withNameMapper())
	})
}

// An orderedRun is one run of TestAConsistentOrderHasNoVictim.
type orderedRun struct {
	*testing.T
	config  config
	reader  presence.Reader
	stopped context.Context // once it is done, the actors finish without delay
	actors  sync.WaitGroup

	// Only the test's goroutine uses these fields.
	processes []*process // the running ones
	started   []*process // including the killed ones
	clients   []string   // their distinct IDs
	faults    map[string]int
	longWaits map[string]bool // the calls that were published with a wait of three seconds
	longest   int             // the longest published chain of calls

	mu       sync.Mutex
	outcomes map[outcome]int // of acquiring calls
}

func runOrdered(t *testing.T, d deployment) {
	d.Lease = redistest.ShortLease
	stopped, stop := context.WithCancel(t.Context())
	r := &orderedRun{
		T: t, config: d.config, reader: newReader(t, d.config), stopped: stopped, processes: make([]*process, orderedProcesses),
		faults: map[string]int{}, longWaits: map[string]bool{}, outcomes: map[outcome]int{},
	}
	defer stop()
	t.Cleanup(r.actors.Wait) // after the processes are killed
	for i := range r.processes {
		r.start(i, unique("worker"))
	}
	begin := time.Now()
	random := newRandom(0)
	for !t.Failed() && (time.Since(begin) < *duration || !r.exercised()) {
		if time.Since(begin) > *duration+coverageTimeout {
			t.Fatalf("the run did not exercise the detector: %v", r)
		}
		r.injectFaults(random)
	}
	stop()
	finished := make(chan struct{})
	go func() { r.actors.Wait(); close(finished) }() // ends with the processes at the latest
	redistest.Await(t, time.Minute, "all actors finish", finished)
	t.Logf("after %v: %v", time.Since(begin).Round(time.Second), r)
}

// exercised reports whether the run has given the detector enough long waits and chains
// for the absence of a victim to be meaningful.
func (r *orderedRun) exercised() bool {
	return len(r.longWaits) >= 3 && r.longest >= 3 && r.walks() >= 10
}

func (r *orderedRun) walks() (n int) {
	for _, p := range r.started {
		n += p.walks(r.clients...)
	}
	return n
}

func (r *orderedRun) String() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return fmt.Sprintf("seed %d, faults %v, calls %v, %d long nested waits, chains of up to %d, %d reads of other clients' calls",
		*seed, r.faults, r.outcomes, len(r.longWaits), r.longest, r.walks())
}

// start starts process i and its actors.
func (r *orderedRun) start(i int, id string) {
	r.config.ID = id
	p := start(r.T, r.config)
	r.processes[i], r.started = p, append(r.started, p)
	if !slices.Contains(r.clients, id) {
		r.clients = append(r.clients, id)
	}
	for n := range actorsPerProcess {
		a := actor{r, p, newRandom(len(r.started)*actorsPerProcess + n)}
		r.actors.Go(a.run)
	}
}

// injectFaults pauses one process, and meanwhile restarts two others, one with its old ID.
// The longer pauses outlast the leases, and the age up to which a report is used.
func (r *orderedRun) injectFaults(random random) {
	order := random.Perm(len(r.processes))
	r.observeFor(random.seconds(2, 6))
	paused := r.processes[order[0]]
	paused.pause()
	for n, id := range []string{r.processes[order[1]].ID, unique("worker")} {
		r.observeFor(random.seconds(0, 2))
		r.processes[order[1+n]].kill()
		r.start(order[1+n], id)
	}
	r.observeFor(random.seconds(0, 3))
	paused.resume()
	r.faults["pauses"]++
	r.faults["kills"] += 2
}

// observeFor records for the given time what the running processes publish.
func (r *orderedRun) observeFor(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(min(time.Until(end), 500*time.Millisecond)) {
		var clients, keys []string
		for _, p := range r.processes {
			clients = append(clients, p.ID)
		}
		for i := range orderedLocks {
			keys = append(keys, r.config.key(orderedLock(i, false).Name))
		}
		// An error only makes this sample incomplete.
		reports, _ := r.reader.Reports(r.Context(), clients)
		fields, _ := r.reader.Fields(r.Context(), keys)
		var calls []waitgraph.Call
		for _, report := range reports {
			for _, c := range report.Calls {
				if calls = append(calls, c); report.At.Sub(c.Since) >= 3*time.Second {
					r.longWaits[fmt.Sprint(c.Holds, c.ID)] = true
				}
			}
		}
		for _, c := range calls {
			r.longest = max(r.longest, chainLength(c, calls, fields))
		}
	}
}

// chainLength returns the number of calls in the longest chain that starts with c and
// continues with others.
func chainLength(c waitgraph.Call, others []waitgraph.Call, fields map[string][]string) (length int) {
	others = slices.DeleteFunc(slices.Clone(others), func(o waitgraph.Call) bool { return slices.Equal(o.Holds, c.Holds) })
	for _, need := range c.Needs {
		for _, owner := range need.Blockers(fields[string(need.Key)]) {
			for _, next := range others {
				if slices.Contains(next.Holds, owner) {
					length = max(length, chainLength(next, others, fields))
				}
			}
		}
	}
	return 1 + length
}

// orderedLock returns lock number i. Only a read/write lock can be shared.
func orderedLock(i int, shared bool) member {
	kind := []string{"plain", "fair", "write", "fenced"}[i%4]
	if kind == "write" && shared {
		kind = "read"
	}
	return member{kind, fmt.Sprint("ordered", i)}
}

// An actor is a thread of an application that runs in one process.
type actor struct {
	*orderedRun
	process *process
	random
}

func (a actor) run() {
	for a.stopped.Err() == nil {
		i := a.IntN(orderedLocks)
		first := orderedLock(i, a.oneIn(2))
		// The limit keeps actors from queuing where they hold nothing, which has no edges.
		c := a.process.send(request{Lock: lock{first}, Wait: a.seconds(0.1, 0.3)})
		if a.acquired(c) {
			a.work(c, i, first)
		} else if c.Outcome == killed {
			return
		}
	}
}

// work continues within a hold whose highest lock is last, with number i, and then
// unlocks it.
func (a actor) work(hold *call, i int, last member) {
	defer func() { <-hold.unlock().done }() // fails if a pause has lost the hold
	a.sleep(a.seconds(0, 0.3))
	if i += 1 + a.IntN(2); i >= orderedLocks || a.oneIn(5) {
		a.sleep(a.seconds(0, 8))
		return
	}
	next := lock{orderedLock(i, a.oneIn(2))}
	switch a.IntN(5) {
	case 0: // a multi lock that reenters a member
		next = lock{last, next[0]}
	case 1:
		if i+1 < orderedLocks {
			i++
			next = append(next, orderedLock(i, a.oneIn(2)))
		}
	}
	var limit time.Duration
	if a.oneIn(3) {
		limit = a.seconds(1, 6)
	}
	if c := hold.nest(next, limit); a.acquired(c) {
		a.work(c, i, next[len(next)-1])
	}
}

// acquired waits for c and reports whether it succeeded. Only ErrDeadlock fails the test,
// because a pause can cause any other error.
func (a actor) acquired(c *call) bool {
	<-c.done
	if c.Outcome == victim {
		a.Errorf("seed %d: got %s, want no victim", *seed, c.Error)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.outcomes[c.Outcome]++
	return c.Outcome == succeeded
}

func (a actor) sleep(d time.Duration) {
	select {
	case <-time.After(d):
	case <-a.stopped.Done():
	}
}
