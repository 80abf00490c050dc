package holdfasttest_test

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A subject is a lock or semaphore under test.
type subject struct {
	target  holdfasttest.Target
	acquire func(context.Context, ...holdfast.AcquireOption) (holdfast.Hold, error)
}

func lockSubject(l holdfast.Lock) subject { return subject{l, l.Lock} }

func semaphoreSubject(s interface {
	holdfasttest.Target
	Acquire(context.Context, int, ...holdfast.AcquireOption) (holdfast.Hold, error)
}) subject {
	return subject{s, func(ctx context.Context, opts ...holdfast.AcquireOption) (holdfast.Hold, error) {
		return s.Acquire(ctx, 2, opts...)
	}}
}

type (
	clients     = []*holdfast.Client
	lockOptions = []holdfast.LockOption
)

func quorum(c clients, o lockOptions) holdfast.Lock {
	return c[0].RedLock(c[0].RLock("a", o...), c[1].RLock("a", o...), c[2].RLock("a", o...))
}

// A kind creates a subject from one client for each of its servers.
type kind struct {
	name    string
	servers int
	new     func(clients, lockOptions) subject
}

var kinds = []kind{
	{"plain", 1, func(c clients, o lockOptions) subject { return lockSubject(c[0].RLock("a", o...)) }},
	{"fair", 1, func(c clients, _ lockOptions) subject { return lockSubject(c[0].FairLock("a")) }},
	{"fenced", 1, func(c clients, o lockOptions) subject { return lockSubject(c[0].FencedLock("a", o...)) }},
	{"read", 1, func(c clients, o lockOptions) subject { return lockSubject(c[0].ReadWriteLock("a", o...).ReadLock()) }},
	{"write", 1, func(c clients, o lockOptions) subject { return lockSubject(c[0].ReadWriteLock("a", o...).WriteLock()) }},
	{"multi", 1, func(c clients, o lockOptions) subject {
		return lockSubject(c[0].MultiLock(c[0].RLock("a", o...), c[0].FairLock("b"), c[0].ReadWriteLock("c").ReadLock()))
	}},
	{"quorum", 3, func(c clients, o lockOptions) subject { return lockSubject(quorum(c, o)) }},
	{"multi with quorum", 3, func(c clients, o lockOptions) subject {
		return lockSubject(c[0].MultiLock(c[1].RLock("b"), quorum(c, o)))
	}},
	{"semaphore", 1, func(c clients, o lockOptions) subject {
		return semaphoreSubject(c[0].Semaphore("a", append(o, holdfast.WithInitialPermits(3))...))
	}},
	{"permits", 1, func(c clients, o lockOptions) subject {
		return semaphoreSubject(c[0].PermitSemaphore("a", append(o, holdfast.WithInitialPermits(3))...))
	}},
}

const pollInterval = 5 * time.Millisecond

// A setup is a set of options.
type setup struct {
	name    string
	client  []holdfast.Option
	lock    lockOptions
	acquire []holdfast.AcquireOption
}

var setups = []setup{
	{name: "defaults"},
	{
		name: "options",
		client: []holdfast.Option{
			holdfast.WithClientInfo(""),
			holdfast.WithNameMapper(func(name string) string { return "test:" + name }),
		},
		lock:    lockOptions{holdfast.WithPolling(func() backoff.BackOff { return backoff.NewConstantBackOff(pollInterval) })},
		acquire: []holdfast.AcquireOption{holdfast.WithLease(time.Hour)},
	},
}

// A fixture is the same subject in two processes.
type fixture struct {
	clients      clients
	ours, theirs subject
}

func newFixture(t testing.TB, k kind, s setup) (f fixture) {
	var peers clients
	for range k.servers {
		client := holdfasttest.NewClient(t, s.client...)
		f.clients, peers = append(f.clients, client), append(peers, holdfasttest.NewPeer(t, client, s.client...))
	}
	f.ours, f.theirs = k.new(f.clients, s.lock), k.new(peers, s.lock)
	acquire := f.ours.acquire
	f.ours.acquire = func(ctx context.Context, opts ...holdfast.AcquireOption) (holdfast.Hold, error) {
		return acquire(ctx, slices.Concat(s.acquire, opts)...)
	}
	if k.name == "read" { // only a writer conflicts
		f.theirs = lockSubject(peers[0].ReadWriteLock("a").WriteLock())
	}
	return f
}

// forEachKind runs test for every kind: with each setup in virtual time, and with the
// defaults in real time.
func forEachKind(t *testing.T, test func(t *testing.T, f fixture)) {
	t.Parallel()
	for _, k := range kinds {
		for _, s := range setups {
			virtual(t, k.name+"/"+s.name, func(t *testing.T) { test(t, newFixture(t, k, s)) })
		}
		if k.servers > 1 {
			continue // a single attempt can time out on a slow machine
		}
		t.Run(k.name+"/real time", func(t *testing.T) {
			if k.name != "plain" {
				redistest.Long(t)
			}
			t.Parallel()
			test(t, newFixture(t, k, setups[0]))
		})
	}
}

// tryOnce makes a single attempt, and unlocks if it succeeds.
func (s subject) tryOnce(ctx context.Context) error {
	return s.acquireAndUnlock(ctx, holdfast.WithWait(0))
}

// acquireAndUnlock acquires the subject and unlocks it immediately.
func (s subject) acquireAndUnlock(ctx context.Context, opts ...holdfast.AcquireOption) error {
	hold, err := s.acquire(ctx, opts...)
	if err != nil {
		return err
	}
	return hold.Unlock(ctx)
}

// startWaiter runs acquireAndUnlock in the background. In virtual time, it checks that
// the call is still waiting after d.
func (s subject) startWaiter(t *testing.T, d time.Duration) <-chan error {
	t.Helper()
	result := make(chan error, 1)
	go func() { result <- s.acquireAndUnlock(t.Context()) }()
	if inBubble() {
		time.Sleep(d)
		synctest.Wait()
		if len(result) > 0 {
			t.Fatalf("got %v, want the call to wait", <-result)
		}
	}
	return result
}

// Busy makes attempts fail and callers wait, for any length of time. The function that it
// returns wakes them, and may be called twice. A Busy that is never undone is not
// reported as a leak.
func TestBusyBlocksUntilFreed(t *testing.T) {
	forEachKind(t, func(t *testing.T, f fixture) {
		start := time.Now()
		free := holdfasttest.Busy(t, f.ours.target)
		wantError(t, "single attempt", f.ours.tryOnce(t.Context()), holdfast.ErrNotAcquired)
		wantWithin(t, "Busy and a single attempt", start, 0)
		if inBubble() {
			time.Sleep(24 * time.Hour)
		}
		waiter := f.ours.startWaiter(t, 4*pollInterval)

		start = time.Now()
		free()
		free()
		wantError(t, "waiter", <-waiter, nil)
		wantWithin(t, "waking the waiter", start, 20*time.Millisecond)
		holdfasttest.Busy(t, f.ours.target) // never freed, and not a leak
	})
}

// Lose accepts the lock or the hold. When it returns, the hold's context is canceled with
// ErrLost, another process can acquire the lock, and Unlock reports the loss.
func TestLoseEndsTheHoldAndFreesTheLock(t *testing.T) {
	forEachKind(t, func(t *testing.T, f fixture) {
		for _, by := range []string{"lock", "hold"} {
			hold := must(f.ours.acquire(t.Context()))
			ctx, done := hold.Context(t.Context()), hold.Done()
			target := f.ours.target
			if by == "hold" {
				target = hold
			}
			start := time.Now()
			holdfasttest.Lose(t, target)
			wantWithin(t, "Lose", start, 0)

			wantError(t, "the context's cause", context.Cause(ctx), holdfast.ErrLost)
			select {
			case <-done:
			default:
				t.Fatal("got an open Done channel, want it closed")
			}
			wantError(t, "the other process", f.theirs.tryOnce(t.Context()), nil)
			wantError(t, "Unlock", hold.Unlock(t.Context()), holdfast.ErrLost)
		}
	})
}

func TestLoseWakesWaiters(t *testing.T) {
	forEachKind(t, func(t *testing.T, f fixture) {
		must(f.ours.acquire(t.Context()))
		waiter := f.theirs.startWaiter(t, 4*pollInterval)
		start := time.Now()
		holdfasttest.Lose(t, f.ours.target)
		wantError(t, "waiter", <-waiter, nil)
		wantWithin(t, "waking the waiter", start, 20*time.Millisecond)
	})
}

// Between Down and Up, single attempts and bounded waits of all clients fail with
// ErrUnavailable. An unbounded call keeps waiting, and acquires promptly after Up. A hold
// survives a short outage.
func TestDownFailsCallsUntilUp(t *testing.T) {
	forEachKind(t, func(t *testing.T, f fixture) {
		all := func(change func(testing.TB, *holdfast.Client)) {
			for _, client := range f.clients {
				change(t, client)
			}
		}
		hold := must(f.ours.acquire(t.Context()))
		if inBubble() {
			// A quorum lock returns before its last member has replied. If Down failed that
			// acquire, the peer would win the member, and take time to break an apparent tie.
			synctest.Wait()
		}
		start := time.Now()
		all(holdfasttest.Down)
		wantError(t, "a peer's single attempt", f.theirs.tryOnce(t.Context()), holdfast.ErrUnavailable)
		all(holdfasttest.Up)
		wantError(t, "after Up", f.theirs.tryOnce(t.Context()), holdfast.ErrNotAcquired)
		wantError(t, "Unlock", hold.Unlock(t.Context()), nil)
		var limit time.Duration
		if strings.Contains(t.Name(), "quorum") {
			limit = 3 * time.Nanosecond // one for each Up
		}
		wantWithin(t, "Down, Up and three calls", start, limit)

		all(holdfasttest.Down)
		wantError(t, "single attempt", f.ours.tryOnce(t.Context()), holdfast.ErrUnavailable)
		wantError(t, "bounded wait", f.ours.acquireAndUnlock(t.Context(), holdfast.WithWait(20*time.Millisecond)), holdfast.ErrUnavailable)
		waiter := f.ours.startWaiter(t, 2*time.Second)
		start = time.Now()
		all(holdfasttest.Up)
		wantError(t, "waiter", <-waiter, nil)
		wantWithin(t, "resuming the waiter", start, 50*time.Millisecond)
	})
}

// For each kind of lock, a renewed hold outlasts its 30 s lease. A fixed lease of 5 s
// excludes another process until its last millisecond. Then the lock is free, and the
// hold reports ErrLost.
func TestLeasesAreRenewedAndExpireInVirtualTime(t *testing.T) {
	t.Parallel()
	for _, k := range kinds {
		virtual(t, k.name, func(t *testing.T) {
			f := newFixture(t, k, setups[0])
			renewed := must(f.ours.acquire(t.Context()))
			time.Sleep(45 * time.Second)
			wantError(t, "after renewals", f.theirs.tryOnce(t.Context()), holdfast.ErrNotAcquired)
			wantError(t, "Unlock", renewed.Unlock(t.Context()), nil)
			synctest.Wait()

			fixed := must(f.ours.acquire(t.Context(), holdfast.WithLease(5*time.Second)))
			time.Sleep(5*time.Second - time.Millisecond)
			wantError(t, "before the expiry", f.theirs.tryOnce(t.Context()), holdfast.ErrNotAcquired)
			holdfasttest.Down(t, f.clients[0]) // so that the holder cannot release it
			time.Sleep(3 * time.Millisecond)
			holdfasttest.Up(t, f.clients[0])
			wantError(t, "after the expiry", f.theirs.tryOnce(t.Context()), nil)
			wantError(t, "the expired hold", fixed.Err(), holdfast.ErrLost)
		})
	}
}

// For each kind of lock, a hold that is never unlocked fails the test in its cleanup. The
// message names the lock, and the file and line where it was acquired.
func TestLeakedHoldFailsTheTest(t *testing.T) {
	t.Parallel()
	for _, k := range kinds {
		virtual(t, k.name, func(t *testing.T) {
			r := record(func(tb testing.TB) { must(newFixture(tb, k, setups[1]).ours.acquire(t.Context())) })
			want := regexp.MustCompile(`leaked a hold of "a", acquired at holdfasttest/kinds_test\.go:\d+: `)
			if !slices.ContainsFunc(r.failures, want.MatchString) {
				t.Errorf("got failures %q, want %q", r.failures, want)
			}
		})
	}
}
