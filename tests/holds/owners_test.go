package holds

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

func TestHazardUnlockAfterTheLease(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		h, err := z.Lock.TryLock(z.Ctx(), 0, 500*time.Millisecond)
		if err != nil {
			z.Fatal(err)
		}
		theirs := z.MustLock(z.Other)
		z.WantError("Err", h.Err(), holdfast.ErrLost)
		z.WantError("Extend", h.Extend(z.Ctx(), time.Minute), holdfast.ErrLost)
		_, err = z.Lock.Lock(context.WithoutCancel(h.Context(z.Ctx())))
		z.WantError("re-entry", err, holdfast.ErrLost)
		z.WantError("Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
		z.WantError("a second Unlock", h.Unlock(z.Ctx()), nil)
		z.WantCount(theirs, "1")
		z.WantError("the hold of the other", theirs.Err(), nil)
		z.MustUnlock(theirs)
	})
}

// A renewal that is executed after the release must not bring the lock back, nor
// lengthen the lease of who has it now.
func TestHazardRenewalIsExecutedAfterUnlock(t *testing.T) {
	t.Parallel()
	for name, taken := range map[string]bool{"the lock is free": false, "another one has it": true} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t, holdfast.WithWatchdogTimeout(2*time.Second))
			monitor := z.Server.Monitor(t)
			h := z.MustLock(z.Lock)
			gate := make(chan struct{})
			z.InjectFault(faultproxy.GateRequest(gate))
			redistest.Eventually(z, 2*time.Second, "a renewal is under way", func() bool { return len(z.Proxy.Log()) > 0 })
			if c := z.Proxy.Log()[0].Command; !slices.Contains(c.Args, "rlock.renew") {
				z.Fatalf("held back %v, which is no renewal", c.Args)
			}
			z.MustUnlock(h)
			z.WantError("Err", h.Err(), holdfast.ErrUnlocked)
			var theirs holdfast.Hold
			if taken {
				var err error
				if theirs, err = z.Other.TryLock(z.Ctx(), 0, 1500*time.Millisecond); err != nil {
					z.Fatal(err)
				}
			}
			close(gate)
			renewal := fmt.Sprintf(`lua "HEXISTS" "orders" %q`, h.Owner())
			redistest.Eventually(z, fixture.Timeout, "the renewal is executed", func() bool { return slices.Contains(monitor(), renewal) })
			if !taken {
				if z.Exists("orders") {
					z.Errorf("afterwards: got %v, want nothing", z.Owners())
				}
				return
			}
			z.WantCount(theirs, "1")
			if ttl, err := z.Other.RemainingTTL(z.Ctx()); err != nil || ttl > 1500*time.Millisecond {
				z.Errorf("RemainingTTL: got %v %v, want what is left of 1.5s", ttl, err)
			}
			z.MustUnlock(theirs)
		})
	}
}

// However a process ends, its locks end with their leases, and not before.
func TestHazardProcessEnds(t *testing.T) {
	t.Parallel()
	const lease = redistest.ShortLease
	for name, end := range map[string]string{"kill -9": fixture.EndWithStdin, "os.Exit": fixture.EndWithExit, "panic": fixture.EndWithPanic} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			z := fixture.New(t)
			p := fixture.StartProcess(t, z.Server.Addr(), lease, end)
			if end == fixture.EndWithStdin {
				p.Signal(syscall.SIGKILL)
			}
			<-p.Dead
			if !z.Exists("orders") {
				z.Error("the lock ended with the process: its lease is for work that may still be on its way")
			}
			z.AwaitFree(lease + fixture.Slack)
		})
	}
}

func TestHazardClose(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		held := z.MustLock(z.Other)
		waiting := []*fixture.Waiter{z.StartSubscribedWaiter(z.Lock), fixture.StartWaiter(z.Ctx(), z.Lock), fixture.StartWaiter(z.Ctx(), z.Client.RLock("orders"), holdfast.WithWait(time.Hour))}
		open := z.MustLock(z.Client.RLock("other orders"))
		ctx := open.Context(z.Ctx())

		start := time.Now()
		z.WantError("Close", z.Client.Close(), nil)
		z.WantWithin(time.Second, "Close", start)
		for _, w := range waiting {
			z.Await(fixture.CancelLatency, "a waiter returns", w.Done)
			z.WantError("a waiter", w.Err, holdfast.ErrClosed)
		}
		z.Await(0, "Done of an open hold", open.Done())
		z.WantError("Err of an open hold", open.Err(), holdfast.ErrClosed)
		z.WantError("the cause of its context", context.Cause(ctx), holdfast.ErrClosed)
		if !z.Exists("other orders") {
			z.Error("Close released a hold whose work may still be running")
		}
		z.WantCount(held, "1")

		for deed, call := range map[string]func() error{
			"Lock":         func() error { _, err := z.Lock.Lock(z.Ctx()); return err },
			"TryLock":      func() error { _, err := z.Lock.TryLock(z.Ctx(), 0, 0); return err },
			"Do":           func() error { return z.Lock.Do(z.Ctx(), func(context.Context) error { return nil }) },
			"ForceUnlock":  func() error { _, err := z.Lock.ForceUnlock(z.Ctx()); return err },
			"IsLocked":     func() error { _, err := z.Lock.IsLocked(z.Ctx()); return err },
			"IsHeld":       func() error { _, err := z.Lock.IsHeld(ctx); return err },
			"HoldCount":    func() error { _, err := z.Lock.HoldCount(z.Ctx()); return err },
			"RemainingTTL": func() error { _, err := z.Lock.RemainingTTL(z.Ctx()); return err },
			"Extend":       func() error { return open.Extend(z.Ctx(), time.Minute) },
			"Check":        func() error { return z.Client.Check(z.Ctx()) },
		} {
			z.WantError(deed+" after Close", call(), holdfast.ErrClosed)
		}
		z.WantError("Unlock after Close", open.Unlock(z.Ctx()), nil)
		if z.Exists("other orders") {
			z.Error("Unlock after Close released nothing")
		}
		z.WantError("a second Close", z.Client.Close(), nil)
		z.WantError("the Redis client", z.RDB.Ping(z.Ctx()).Err(), nil)
		z.MustUnlock(held)
	})
}

// Close is bounded also where nothing is answered any more.
func TestHazardCloseInABlackHole(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.MustLock(z.Client.RLock("other orders"))
		z.MustLock(z.Other)
		w := z.StartSubscribedWaiter(z.Lock)
		z.Proxy.BlackHole(true)
		_, err := z.Client.RLock("more orders").TryLock(z.Ctx(), 50*time.Millisecond, 0) // leaves something to take back
		z.WantRefusal("TryLock", err)
		start := time.Now()
		z.WantError("Close", z.Client.Close(), nil)
		z.WantWithin(5*time.Second, "Close", start)
		z.Await(fixture.CancelLatency, "the waiter returns", w.Done)
		z.WantError("the waiter", w.Err, holdfast.ErrClosed)
	})
}

func TestHazardNothingToWorkWith(t *testing.T) {
	t.Parallel()
	ring := redis.NewRing(&redis.RingOptions{})
	defer ring.Close()
	for name, rdb := range map[string]redis.UniversalClient{
		"nil":                       nil,
		"a nil *redis.Client":       (*redis.Client)(nil),
		"a nil *ClusterClient":      (*redis.ClusterClient)(nil),
		"a *redis.Ring":             ring,
		"a nil *redis.Ring":         (*redis.Ring)(nil),
		"an interface around a nil": redis.UniversalClient((*redis.Client)(nil)),
	} {
		if c, err := holdfast.New(rdb); err == nil || c != nil {
			t.Errorf("New of %s: got %v, %v, want an error", name, c, err)
		}
	}
	rdb := redistest.NewClient(&redis.Options{})
	defer rdb.Close()
	for name, opts := range map[string][]holdfast.Option{
		"a nil option":     {nil},
		"WatchdogTimeout":  {holdfast.WithWatchdogTimeout(time.Millisecond)},
		"WithLogger":       {holdfast.WithLogger(nil)},
		"WithRetry":        {holdfast.WithRetry(nil)},
		"WithNameMapper":   {holdfast.WithNameMapper(nil)},
		"WithClientID":     {holdfast.WithClientID("a b")},
		"a version-4 UUID": {holdfast.WithClientID("6e3d30b7-83b1-433a-9335-5e8b9916d3ac")},
	} {
		c, err := holdfast.New(rdb, opts...)
		if err == nil || c != nil {
			t.Errorf("%s: got %v, %v, want an error", name, c, err)
		} else if strings.HasPrefix(name, "W") && !strings.Contains(err.Error(), name) {
			t.Errorf("%s: got %q, want it to name the option", name, err)
		}
	}
}

// A client that nobody made has nothing to send with: each call says so.
func TestHazardNoClient(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		const says = "the client is nil"
		for name, c := range map[string]*holdfast.Client{"a nil *Client": nil, "a zero Client": {}} {
			for kind, l := range map[string]holdfast.Lock{"RLock": c.RLock("orders"), "FairLock": c.FairLock("orders")} {
				for deed, call := range map[string]func() error{
					"Lock":    func() error { _, err := l.Lock(z.Ctx()); return err },
					"TryLock": func() error { _, err := l.TryLock(z.Ctx(), 0, 0); return err },
					"Do": func() error {
						return l.Do(z.Ctx(), func(context.Context) error { z.Error("Do ran fn"); return nil })
					},
					"ForceUnlock":  func() error { _, err := l.ForceUnlock(z.Ctx()); return err },
					"IsLocked":     func() error { _, err := l.IsLocked(z.Ctx()); return err },
					"IsHeld":       func() error { _, err := l.IsHeld(z.Ctx()); return err },
					"HoldCount":    func() error { _, err := l.HoldCount(z.Ctx()); return err },
					"RemainingTTL": func() error { _, err := l.RemainingTTL(z.Ctx()); return err },
				} {
					z.WantRefusal(kind+" of "+name+": "+deed, call(), says)
				}
				if l.Name() != "orders" {
					z.Errorf("%s of %s: got name %q", kind, name, l.Name())
				}
			}
			if err := c.Check(z.Ctx()); err == nil || !strings.Contains(err.Error(), says) {
				z.Errorf("Check of %s: got %v, want it to say %q", name, err, says)
			}
			z.WantError("Close of "+name, c.Close(), nil)
		}
	})
}

func TestHazardNilArguments(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		h := z.MustLock(z.Lock)
		var none context.Context
		for deed, call := range map[string]func() error{
			"Lock":             func() error { _, err := z.Lock.Lock(none); return err },
			"TryLock":          func() error { _, err := z.Lock.TryLock(none, 0, 0); return err },
			"IsLocked":         func() error { _, err := z.Lock.IsLocked(none); return err },
			"IsHeld":           func() error { _, err := z.Lock.IsHeld(none); return err },
			"ForceUnlock":      func() error { _, err := z.Lock.ForceUnlock(none); return err },
			"Extend":           func() error { return h.Extend(none, time.Second) },
			"Check":            func() error { return z.Client.Check(none) },
			"Do without fn":    func() error { return z.Lock.Do(z.Ctx(), nil) },
			"a nil option":     func() error { _, err := z.Lock.Lock(z.Ctx(), nil); return err },
			"a nil LockOption": func() error { _, err := z.Client.RLock("orders", nil).Lock(z.Ctx()); return err },
		} {
			if call() == nil {
				z.Errorf("%s of nil: got no error", deed)
			}
		}
		z.WantError("the context of nil", h.Context(none).Err(), nil)
		z.WantError("Unlock with nil", h.Unlock(none), nil)
		z.AwaitFree(fixture.Slack)
	})
}

// Counts that nobody of ours wrote must not be believed beyond reason.
func TestHazardForeignCounts(t *testing.T) {
	t.Parallel()
	for _, count := range []string{"abc", "", "-1", "0", "2147483647", "9007199254740993", "1e300", "nan"} {
		redistest.RunVirtual(t, count, func(t *testing.T) {
			z := fixture.New(t)
			h := z.MustLock(z.Lock)
			z.Exec("HSET", "orders", h.Owner(), count)
			inner, err := z.Lock.TryLock(h.Context(z.Ctx()), 0, 0)
			if err == nil {
				z.WantError("inner Unlock", inner.Unlock(z.Ctx()), nil)
			} else {
				z.WantRefusal("re-entry", err)
			}
			_, _ = z.Lock.HoldCount(h.Context(z.Ctx())) // must not panic; what it tells is open
			z.WantError("Unlock", h.Unlock(z.Ctx()), nil)
			z.AwaitFree(fixture.Slack)
		})
	}
}

// Somebody else writes to the owner's count. Another number changes nothing, and the next
// Unlock sets it right; what is no number is refused. Unlock frees the lock in any case.
func TestHazardForeignCountBetweenHolds(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		outer := z.MustLock(z.Lock)
		inner, err := z.Lock.Lock(outer.Context(z.Ctx()))
		z.WantError("re-entry", err, nil)
		z.Exec("HSET", "orders", outer.Owner(), "7")
		if n, err := z.Lock.HoldCount(outer.Context(z.Ctx())); n != 2 || err != nil {
			t.Errorf("HoldCount: got %d, %v, want 2", n, err)
		}
		z.MustUnlock(inner)
		z.WantCount(outer, "1")
		z.Exec("HSET", "orders", outer.Owner(), "x")
		_, err = z.Lock.Lock(outer.Context(z.Ctx()))
		z.WantRefusal("re-entry", err, "ERR hash value is not an integer")
		z.WantError("the hold", outer.Err(), nil)
		z.MustUnlock(outer)
		z.AwaitFree(0)
		z.Exec("HSET", "orders", "somebody", "x")
		_, err = z.Lock.TryLock(z.Ctx(), 0, 0)
		z.WantError("TryLock", err, holdfast.ErrNotAcquired)
	})
}

func TestHazardDeepReentry(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		const depth = 500
		ctx := z.Ctx()
		var holds []holdfast.Hold
		for i := range depth {
			h, err := z.Lock.Lock(ctx)
			if err != nil || h.Count() != i+1 {
				z.Fatalf("Lock %d: got count %d, %v", i+1, h.Count(), err)
			}
			holds = append(holds, h)
			ctx = h.Context(ctx)
		}
		z.WantCount(holds[0], fmt.Sprint(depth))
		for i, h := range holds { // outermost first
			z.WantError("Unlock", h.Unlock(z.Ctx()), nil)
			if i < depth-1 {
				z.WantError("the innermost hold", holds[depth-1].Err(), nil)
			}
		}
		z.AwaitFree(fixture.Slack)
	})
}

// A hash that no lock of ours made, without an end: nobody is let in, nothing spins.
func TestHazardLockWithoutAnEnd(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.Exec("HSET", "orders", "somebody", "1")
		before := z.CommandCount("evalsha")
		_, err := z.Lock.TryLock(z.Ctx(), time.Second, 0)
		z.WantError("TryLock", err, holdfast.ErrNotAcquired)
		if n := z.CommandCount("evalsha") - before; n > 5 {
			z.Errorf("sent %d scripts in a second", n)
		}
		freed, err := z.Lock.ForceUnlock(z.Ctx())
		if !freed || err != nil {
			z.Errorf("ForceUnlock: got %v %v, want true", freed, err)
		}
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Lock))
	})
}

// Any bytes make a name; on a cluster it must keep the lock and its channel together.
var hostileNames = []struct {
	name    string
	cluster bool // possible there, too
}{
	{"\n", true}, {"\x00\xff\xfe", true}, {`"; redis.call('FLUSHALL') --`, true}, {"*3\r\n$3\r\nDEL", true},
	{"KEYS[1]", true}, {"%s%d", true}, {strings.Repeat("n", 512), true}, {"{orders}:1", true}, {" ", true},
	{"a{b}c", true}, {"{a}{b}", true}, {"名前", true},
	{"{}", false}, {"{}x", false}, {"a{", false}, {"a}b", false}, {"}", false}, {"a{b", false}, {"a{}b{c}", false},
}

func TestHazardHostileNames(t *testing.T) {
	t.Parallel()
	z := fixture.New(t)
	cluster := redistest.StartCluster(t, 3, 0)
	sharded := z.NewClient(cluster.Client(t))
	for _, row := range hostileNames {
		lives(z, z.Client, row.name)
		if row.cluster {
			lives(z, sharded, row.name)
			continue
		}
		refused(z, sharded, row.name)
	}
	for _, c := range []*holdfast.Client{z.Client, sharded} {
		refused(z, c, "")
		refused(z, c, strings.Repeat("n", 513))
	}
	if n := z.Server.Do(z.Ctx(), "DBSIZE").Val(); n != int64(0) {
		z.Errorf("%v keys are left", n)
	}
}

// lives is the life of a lock: held, waited for, handed on, freed.
func lives(z *fixture.Env, c *holdfast.Client, name string) {
	z.Helper()
	l := c.RLock(name)
	h, err := l.Lock(z.Ctx())
	if err != nil {
		z.Errorf("Lock of %q: %v", name, err)
		return
	}
	w := fixture.StartWaiter(z.Ctx(), l)
	_, err = l.TryLock(z.Ctx(), 0, 0)
	z.WantError("TryLock", err, holdfast.ErrNotAcquired)
	z.MustUnlock(h)
	z.AwaitAndUnlock(time.Second, w)
	if locked, err := l.IsLocked(z.Ctx()); locked || err != nil || l.Name() != name {
		z.Errorf("%q afterwards: got %v %v, name %q", name, locked, err, l.Name())
	}
}

func refused(z *fixture.Env, c *holdfast.Client, name string) {
	z.Helper()
	_, err := c.RLock(name).TryLock(z.Ctx(), 0, 0)
	_, asked := c.RLock(name).IsLocked(z.Ctx())
	_, forced := c.RLock(name).ForceUnlock(z.Ctx())
	for _, err := range []error{err, asked, forced} {
		if !errors.Is(err, holdfast.ErrInvalidName) {
			z.Errorf("%q: got %v, want ErrInvalidName", name, err)
		}
	}
}
