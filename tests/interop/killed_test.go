package interop

import (
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A process is killed with SIGKILL while it holds a lock or waits for one. The other
// waiters proceed without a message, once its lease or queue entry has expired.
//
// The victims of each side share one process. Every case calls ready when it is set up,
// and the process is killed once all have done so.
func TestWaitersProceedAfterAPeerIsKilled(t *testing.T) {
	skipInCore(t)
	cases := []struct {
		name, kinds string
		run         func(f *fixture, ready func(), killed <-chan struct{})
	}{
		{"killed holder", "", func(f *fixture, ready func(), killed <-chan struct{}) { killedHolder(f, f.kind.id, ready, killed) }},
		{"read: killed reader", "write", func(f *fixture, ready func(), killed <-chan struct{}) { killedHolder(f, "read", ready, killed) }},
		{"read: killed reader and a longer lease", "write", killedReaderAndLongerLease},
		{"queue: killed waiter, own side behind", "fair", func(f *fixture, ready func(), killed <-chan struct{}) {
			killedWaiter(f, f.deployment.client(f.T, f.first.side(), settings{}), ready, killed)
		}},
		{"queue: killed waiter, other side behind", "fair", func(f *fixture, ready func(), killed <-chan struct{}) {
			killedWaiter(f, f.second, ready, killed)
		}},
	}
	var all sync.WaitGroup
	defer all.Wait()
	for _, side := range []string{"Go", "Java"} {
		victim := startVictim(t, side)
		killed := make(chan struct{})
		var preparing sync.WaitGroup
		for _, d := range deployments {
			for _, k := range kinds {
				for _, c := range cases {
					if !k.in(c.kinds) {
						continue
					}
					preparing.Add(1)
					ready := sync.OnceFunc(preparing.Done)
					all.Go(func() {
						defer ready() // in case the setup fails
						runVictim(t, d, k, c.name, side, victim, func(f *fixture) { c.run(f, ready, killed) })
					})
				}
			}
		}
		all.Go(func() {
			preparing.Wait()
			victim.kill()
			close(killed)
		})
	}
}

// victimSettings shorten the watchdog timeout and the life of a Java queue entry. A Go
// queue entry keeps its default of 15 seconds.
var victimSettings = settings{watchdog: redistest.ShortLease, fairWait: 3 * time.Second}

// startVictim starts an agent of the given side that the test may kill.
func startVictim(t *testing.T, side string) *agent {
	t.Helper()
	var victim *agent
	var err error
	if side == "Java" {
		victim, err = startAgent(redissonVersion)
	} else {
		victim, err = startGoChild()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(victim.kill)
	return victim
}

func runVictim(t *testing.T, d *deployment, k kind, name, side string, victim *agent, run func(f *fixture)) {
	t.Run(caseName(d, k, name, side), func(t *testing.T) {
		defer func() { results.add(k.name, name, side+" first", d, !t.Failed()) }()
		f := newFixture(t, d, k, name)
		var err error
		if f.first, err = openRemote(victim, side, d, victimSettings); err != nil {
			t.Fatal(err)
		}
		f.second = d.client(t, map[string]string{"Go": "Java", "Java": "Go"}[side], settings{})
		run(f)
	})
}

// The holder is killed, and the other side's waiter acquires the lock. holds is the kind
// of lock that the victim acquires.
func killedHolder(f *fixture, holds string, ready func(), killed <-chan struct{}) {
	one, two := f.newHandle(f.first).as(holds), f.newHandle(f.second)
	one.acquire(0)
	pending := two.begin("lock", 0, 0)
	f.awaitWaiter(f.spec)
	ready()
	<-killed
	got := f.await(pending, 10*time.Second)
	if got.err != nil {
		f.Fatal(got.err)
	}
	two.unlock()
	f.wantNoKeys()
}

// The head of a fair queue is killed, and the waiter behind it acquires the lock.
func killedWaiter(f *fixture, behind client, ready func(), killed <-chan struct{}) {
	holder := f.newHandle(f.withSettings(f.second, victimSettings))
	holder.acquire(0)
	q := fairQueue{f: f}
	q.enqueue(f.newHandle(f.first), "lock", 0)
	q.enqueue(f.newHandle(behind), "lock", 0)
	ready()
	<-killed
	dead := now()
	holder.unlock()
	// A Java entry lasts for the rest of the holder's lease plus its own three seconds.
	limit := victimSettings.watchdog + victimSettings.fairWait
	if f.first.side() == "Go" {
		limit = 15 * time.Second
	}
	got := f.await(q.pending[1], limit+10*time.Second)
	if got.err != nil {
		f.Fatal(got.err)
	}
	after := time.Duration(got.end - dead)
	results.note("%s behind a dead waiter of %s, %s: %.1f s", behind.side(), f.first.side(), f.deployment.name, after.Seconds())
	q.handles[1].unlock()
	f.wantNoKeys()
}

// A reader is killed while a reader of the other side has a longer lease. That lease
// stays in force, unless the victim was a Java reader that renewed: Redisson then sets
// the lock's TTL to its watchdog timeout, regardless of other readers.
func killedReaderAndLongerLease(f *fixture, ready func(), killed <-chan struct{}) {
	victim, survivor := f.newHandle(f.first).as("read"), f.newHandle(f.second).as("read")
	survivor.acquire(24 * time.Second)
	victim.acquire(0)
	shortened := victim.side == "Java"
	if shortened {
		redistest.Eventually(f, 10*time.Second, "Java's renewal shortens the TTL", func() bool {
			return f.deployment.admin.PTTL(f.Context(), f.name).Val() <= victimSettings.watchdog
		})
	}
	ready()
	<-killed
	redistest.Eventually(f, 10*time.Second, "the killed reader's lease expires", func() bool { return len(f.leaseKeys(f.name)) == 1 })
	if shortened {
		redistest.Eventually(f, 2*time.Second, "the lock is free", func() bool { return f.holdCounts(f.name) == "" })
		return
	}
	f.newHandle(f.second).wantTry(false)
	survivor.unlock()
	f.wantNoKeys()
}
