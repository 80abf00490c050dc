package waiting

import (
	"context"
	"flag"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

var takeoverNames = flag.Int("takeover-names", 600, "the number of names in a mass takeover")

func limitCapacity(z *fixture.Env, serviceTime time.Duration) *redistest.Processor {
	p, err := z.Server.LimitCapacity()
	if err != nil {
		z.Fatal(err)
	}
	p.SetServiceTime(serviceTime)
	return p
}

// An election has one candidate for each name in each of its clients.
type election struct {
	leaders atomic.Int64
	resign  atomic.Pointer[chan struct{}]
}

// startElection returns when the candidates are idle. They are stopped when the test ends.
func startElection(z *fixture.Env, clients []*holdfast.Client, names int) *election {
	e, resign := &election{}, make(chan struct{})
	e.resign.Store(&resign)
	var candidates sync.WaitGroup
	z.Cleanup(candidates.Wait)
	for _, c := range clients {
		for i := range names {
			candidates.Go(func() {
				if err := holdfast.Lead(z.Context(), c.RLock(fixture.JobName(i)), e.lead); err != nil {
					z.Errorf("Lead: got %v, want nil", err)
				}
			})
		}
		time.Sleep(time.Second)
	}
	time.Sleep(15 * time.Second)
	return e
}

func (e *election) lead(ctx context.Context, _ holdfast.Hold) error {
	e.leaders.Add(1)
	select {
	case <-*e.resign.Load():
	case <-ctx.Done():
	}
	return nil
}

// replaceLeaders makes all leaders resign, and starts to count the new ones.
func (e *election) replaceLeaders() {
	next := make(chan struct{})
	e.leaders.Store(0)
	close(*e.resign.Swap(&next))
}

// The count includes the former leaders, which become standbys after a second. Each takeover
// also has a fixed cost, for the few names that have queues.
func TestAMassTakeoverIsCheapTwiceInARow(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		names, server := int64(*takeoverNames), limitCapacity(z, 2*time.Microsecond)
		e := startElection(z, z.Clients(5, fixture.WithoutClientInfo), int(names))
		for round := range 2 {
			before := server.Commands()
			e.replaceLeaders()
			time.Sleep(3 * time.Second)
			if got := e.leaders.Load(); got != names {
				z.Errorf("takeover %d: got %d leaders, want %d", round, got, names)
			}
			got := server.Commands() - before
			z.Logf("takeover %d: %d commands a name", round, got/names)
			if want := 47*names + 30_000; got > want {
				z.Errorf("takeover %d: got %d commands, want at most %d", round, got, want)
			}
		}
		time.Sleep(10 * time.Second)
		if got := queueCount(z); got > 5*16 {
			z.Errorf("got %d queues at rest, want at most 16 for each client", got)
		}
	})
}

func queueCount(z *fixture.Env) int {
	queues, err := z.Server.Do(z.Ctx(), "KEYS", "*:holdfast_queue").Slice()
	if err != nil {
		z.Fatal(err)
	}
	return len(queues)
}

// countTurns lets each client lock one name in a loop for 24 holds, and returns their turns.
func countTurns(z *fixture.Env, clients []*holdfast.Client, hold time.Duration, opts ...holdfast.AcquireOption) []int {
	turns, end := make([]int, len(clients)), time.Now().Add(24*hold)
	var callers sync.WaitGroup
	for i, c := range clients {
		callers.Go(func() {
			for ; time.Now().Before(end); turns[i]++ {
				err := c.RLock("report").Do(z.Context(), func(context.Context) error { time.Sleep(hold); return nil }, opts...)
				if err != nil {
					z.Errorf("client %d: got %v, want a turn", i, err)
				}
			}
		})
	}
	callers.Wait()
	return turns
}

// The last client is further from Redis than the others, and would lose every race.
func TestALockBesideStandbysTakesTurnsAfterATakeover(t *testing.T) {
	redistest.QuickRows(t, ".*limited_wait")
	t.Parallel()
	for name, test := range map[string]struct {
		hold time.Duration
		opts []holdfast.AcquireOption
	}{
		"limited wait":   {100 * time.Millisecond, []holdfast.AcquireOption{holdfast.WithWait(450 * time.Millisecond)}},
		"unlimited wait": {hold: 100 * time.Millisecond},
		"long holds":     {hold: 12 * time.Second},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			server := limitCapacity(z, 0)
			clients := append(z.Clients(3), z.DistantClient(3*time.Millisecond))
			e := startElection(z, append(z.Clients(1), clients...), 48)
			server.SetServiceTime(20 * time.Microsecond)
			e.replaceLeaders()
			time.Sleep(900 * time.Millisecond)
			server.SetServiceTime(0)
			if turns := countTurns(z, clients, test.hold, test.opts...); slices.Min(turns) < 5 {
				t.Errorf("got %v turns, want at least 5 for each client", turns)
			}
		})
	}
}

// Most of these standbys have no entry in a queue.
func TestStandbysNoticeLocksThatAreFreedWithoutAMessage(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		const names, lease = 100, 32 * time.Second
		var waiters []*fixture.Waiter
		var freeBy []time.Time
		for i := range names {
			z.Exec("HSET", fixture.JobName(i), "java:1", 1)
			z.Exec("PEXPIRE", fixture.JobName(i), lease.Milliseconds())
			freeBy = append(freeBy, time.Now().Add(lease))
			waiters = append(waiters, z.StartAcquire(z.Client.RLock(fixture.JobName(i)).Lock))
		}
		time.Sleep(16 * time.Second)
		for i := 0; i < names; i += 2 {
			z.Exec("DEL", fixture.JobName(i))
			freeBy[i] = time.Now().Add(5 * time.Second)
		}
		time.Sleep(lease)
		for i, w := range waiters {
			z.Await(time.Second, "the standby acquires", w.Done)
			if late := w.At.Sub(freeBy[i]); w.Err != nil || late > 100*time.Millisecond {
				z.Fatalf("standby %d: got %v, %v late, want the lock in time", i, w.Err, late)
			}
		}
	})
}

// The subscriptions survive the outage, so no confirmation wakes the standbys after it.
func TestStandbysResumeTheirChecksAfterALongOutage(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		const names = 60
		var down atomic.Bool
		rdb := z.Dial(z.Server.Addr())
		rdb.AddHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
			if !down.Load() {
				return send()
			}
			for _, cmd := range cmds {
				cmd.SetErr(os.ErrDeadlineExceeded)
			}
			return os.ErrDeadlineExceeded
		}))
		client := z.NewClient(rdb)
		var waiters []*fixture.Waiter
		for _, name := range jobNames(names) {
			z.Exec("HSET", name, "java:1", 1)
			z.Exec("PEXPIRE", name, time.Hour.Milliseconds())
			waiters = append(waiters, z.StartAcquire(client.RLock(name).Lock))
		}
		time.Sleep(16 * time.Second)
		down.Store(true)
		time.Sleep(40 * time.Second)
		down.Store(false)
		time.Sleep(10 * time.Second)

		start := time.Now()
		for _, name := range jobNames(names) {
			z.Exec("DEL", name)
		}
		for _, w := range waiters {
			z.AcquiresWithin(5500*time.Millisecond, start, w)
		}
	})
}
