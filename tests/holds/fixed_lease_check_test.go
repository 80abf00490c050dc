package holds

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

const (
	// longLease is a fixed lease that outlasts many checks.
	longLease = 10 * time.Minute
	// checkInterval is a third of the default watchdog timeout.
	checkInterval = 10 * time.Second
	// settled is an age after which nothing but the check looks at a fixed lease.
	settled = 2 * time.Minute
)

var withLongLease = holdfast.WithLease(longLease)

// watchers are the ways in which a program can wait for the end of a hold.
var watchers = map[string]func(holdfast.Hold) <-chan struct{}{
	"Done":    holdfast.Hold.Done,
	"Context": func(h holdfast.Hold) <-chan struct{} { return h.Context(context.Background()).Done() },
}

// wantLossWithin checks that done is closed within d, because h is lost.
func wantLossWithin(t *testing.T, d time.Duration, h holdfast.Hold, done <-chan struct{}) {
	t.Helper()
	select {
	case <-done:
		fixture.WantError(t, "Err", h.Err(), holdfast.ErrLost)
	case <-time.After(d + fixture.Slack):
		t.Errorf("got a live hold after %v, want it lost", d)
	}
}

// deleteAllKeys deletes the keys of "orders", without the evidence that a flush leaves.
func deleteAllKeys(z *fixture.Env) {
	z.Exec("EVAL", "for _, k in ipairs(redis.call('KEYS', '*orders*')) do redis.call('DEL', k) end return 1", 0)
}

func TestAWatchedFixedLeaseNoticesThatItsKeyIsGone(t *testing.T) {
	t.Parallel()
	for kind, open := range fixture.Acquirers {
		for way, watch := range watchers {
			redistest.RunVirtual(t, kind+"/"+way, func(t *testing.T) {
				z := fixture.New(t)
				h := z.MustAcquire(open(z.Client), withLongLease)
				done := watch(h)
				time.Sleep(settled)
				z.WantError("Err", h.Err(), nil)
				deleteAllKeys(z)
				wantLossWithin(t, checkInterval, h, done)
			})
		}
	}
}

func TestAFixedLeaseIsCheckedAsSoonAsItIsWatched(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"plain", "multi"} {
		redistest.RunVirtual(t, kind, func(t *testing.T) {
			z := fixture.New(t)
			h := z.MustAcquire(fixture.Acquirers[kind](z.Client), withLongLease)
			time.Sleep(settled)
			deleteAllKeys(z)
			before := z.CommandCount("hexists")
			time.Sleep(settled)
			z.WantError("Err", h.Err(), nil)
			if got := z.CommandCount("hexists") - before; got != 0 {
				t.Errorf("got %d checks of a hold that is not watched, want 0", got)
			}
			wantLossWithin(t, 0, h, h.Done())
		})
	}
}

func TestChecksNeitherProlongNorShortenAFixedLease(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"plain", "semaphore", "permit semaphore", "multi"} {
		for _, outage := range []bool{false, true} {
			redistest.RunVirtual(t, fmt.Sprint(kind, "/outage=", outage), func(t *testing.T) {
				const lease, window = 100 * time.Second, 99 * time.Second
				z := fixture.New(t)
				open := fixture.Acquirers[kind]
				z.MustUnlock(z.MustAcquire(open(z.Client))) // loads the scripts
				start := time.Now()
				done := z.MustAcquire(open(z.Client), holdfast.WithLease(lease)).Done()
				z.Proxy.BlackHole(outage)
				<-done
				if got := time.Since(start); got < window || got > window+fixture.Slack {
					t.Errorf("got a hold of %v, want %v", got, window)
				}
				z.Proxy.BlackHole(true) // so that only the expiry can free it
				z.MustUnlock(z.MustAcquire(open(z.DirectClient())))
				if got := time.Since(start); got < lease || got > lease+fixture.Slack {
					t.Errorf("got the next hold after %v, want %v", got, lease)
				}
			})
		}
	}
}

func TestACheckIsRetriedAfterAnOutage(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		h := z.MustLock(z.Lock, withLongLease)
		done := h.Done()
		time.Sleep(settled)
		z.Proxy.BlackHole(true)
		deleteAllKeys(z)
		time.Sleep(3 * checkInterval)
		z.WantError("Err during the outage", h.Err(), nil)
		z.Proxy.BlackHole(false)
		wantLossWithin(z.T, 2*time.Second, h, done)
	})
}

func TestAFixedLeaseIsCheckedWhileNoOtherHoldIsRenewed(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		outer := z.MustLock(z.Lock, withLongLease)
		work := outer.Context(context.Background())
		inner, err := z.Lock.Lock(work)
		if err != nil {
			z.Fatal(err)
		}
		time.Sleep(settled)
		z.MustUnlock(inner)
		time.Sleep(settled)
		deleteAllKeys(z)
		wantLossWithin(z.T, checkInterval, outer, work.Done())
	})
}

func TestAnExtendedShortLeaseIsChecked(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		h := z.MustLock(z.Lock, holdfast.WithLease(time.Second))
		done := h.Done()
		z.WantError("Extend", h.Extend(z.Ctx(), longLease), nil)
		time.Sleep(settled)
		deleteAllKeys(z)
		wantLossWithin(z.T, checkInterval, h, done)
	})
}

func TestChecksAreBatchedAndEndWithTheirHolds(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		const n, rounds = 200, 6
		var holds []holdfast.Hold
		for _, name := range fixture.NumberedNames("orders:%d", n) {
			h := z.MustLock(z.Client.RLock(name), withLongLease)
			holds, _ = append(holds, h), h.Done()
		}
		time.Sleep(settled)
		// The proxy probe uses EVAL once a minute, and so can fall into the rounds twice.
		countRequests := func() int64 { return z.RequestCount() - int64(z.CommandCount("eval")) }
		checks, requests := z.CommandCount("hexists"), countRequests()
		time.Sleep(rounds * checkInterval)
		if got := z.CommandCount("hexists") - checks; got < n*rounds || got > n*(rounds+1) {
			z.Errorf("got %d checks, want %d to %d", got, n*rounds, n*(rounds+1))
		}
		if got := countRequests() - requests; got > n*rounds/4 {
			z.Errorf("got %d requests, want at most %d", got, n*rounds/4)
		}
		z.UnlockAll(holds)
		time.Sleep(settled)
		checks = z.CommandCount("hexists")
		if time.Sleep(settled); z.CommandCount("hexists") != checks {
			z.Error("got checks after Unlock, want none")
		}
	})
}

// The last member joins after the program has begun to watch the hold.
func TestAWatchedQuorumHoldChecksEveryMember(t *testing.T) {
	t.Parallel()
	for _, nested := range []bool{false, true} {
		redistest.RunVirtual(t, fmt.Sprint("nested=", nested), func(t *testing.T) {
			zones := []*fixture.Env{fixture.New(t), fixture.New(t), fixture.New(t)}
			distant := zones[2].DistantClient(5 * time.Millisecond)
			zones[2].MustUnlock(zones[2].MustLock(distant.RLock("orders"))) // connects
			lock := ordersQuorum([]*holdfast.Client{zones[0].Client, zones[1].Client, distant})
			if nested {
				lock = distant.MultiLock(lock)
			}
			h := zones[0].MustLock(lock, withLongLease)
			done := h.Done()
			time.Sleep(settled)
			deleteAllKeys(zones[0])
			time.Sleep(2 * checkInterval)
			fixture.WantError(t, "Err with a majority", h.Err(), nil)
			deleteAllKeys(zones[2])
			wantLossWithin(t, checkInterval, h, done)
		})
	}
}

// Other processes may still use the remaining permits.
func TestACheckThatMissesOnePermitReleasesNoOther(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		s := z.Client.PermitSemaphore("orders", holdfast.WithInitialPermits(2))
		h := z.MustAcquire(fixture.AcquirePermits(s.Acquire, 2), withLongLease)
		done := h.Done()
		time.Sleep(settled)
		z.Exec("ZPOPMIN", "{orders}:timeout")
		wantLossWithin(z.T, checkInterval, h, done)
		time.Sleep(settled)
		if _, held, err := s.Permits(z.Ctx()); held != 1 || err != nil {
			z.Errorf("got %d held permits and %v, want 1 and nil", held, err)
		}
	})
}

// A check confirms nothing, so it need not wait for a replica. The test counts only the WAIT
// commands that are sent with a check, because a resent acquire has its own, which can
// execute after Lock has returned.
func TestACheckDoesNotWaitForReplicas(t *testing.T) {
	t.Parallel()
	z := fixture.NewReplicated(t)
	isCheck := func(cmd redis.Cmder) bool { return strings.HasSuffix(fmt.Sprint(cmd.Args()), " rlock.renew]") }
	isWait := func(cmd redis.Cmder) bool { return cmd.Name() == "wait" }
	var checks, waits atomic.Int32
	rdb := z.Server.Client(z)
	rdb.AddHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
		if slices.ContainsFunc(cmds, isCheck) {
			checks.Add(1)
			if slices.ContainsFunc(cmds, isWait) {
				waits.Add(1)
			}
		}
		return send()
	}))
	c := z.NewClient(rdb, fixture.WithAck, holdfast.WithWatchdogTimeout(3*time.Second))
	h := z.MustLock(c.RLock("orders"), withLongLease)
	time.Sleep(1500 * time.Millisecond) // past the verification of a new hold
	z.Exec("DEL", "orders")
	redistest.Await(t, fixture.Timeout, "the hold ends", h.Done())
	z.WantError("Err", h.Err(), holdfast.ErrLost)
	if checks.Load() == 0 || waits.Load() != 0 {
		t.Errorf("got %d checks, %d of them with WAIT, want at least one and none with WAIT", checks.Load(), waits.Load())
	}
}
