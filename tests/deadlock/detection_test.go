package deadlock

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/waitgraph"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

func oneVictim(z *fixture.Env, calls ...*fixture.NestedCall) *fixture.NestedCall {
	z.Helper()
	victims := z.Victims(calls...)
	if len(victims) != 1 {
		z.Fatalf("got %d victims, want 1", len(victims))
	}
	return victims[0]
}

// stillWaiting fails the test if any call returns within d.
func stillWaiting(z *fixture.Env, d time.Duration, calls ...*fixture.NestedCall) {
	z.Helper()
	time.Sleep(d)
	for i, c := range calls {
		select {
		case <-c.Done:
			z.Fatalf("call %d: got %v, want it to keep waiting", i, c.Err)
		default:
		}
	}
}

// startRing makes each client hold one lock and wait for that of the next.
func startRing(z *fixture.Env, open func(*holdfast.Client, string) holdfast.Lock, clients ...*holdfast.Client) []*fixture.NestedCall {
	calls := make([]*fixture.NestedCall, len(clients))
	for i, c := range clients {
		calls[i] = z.HoldOuter(open(c, fmt.Sprint("lock", i)))
	}
	for i, c := range clients {
		calls[i].WaitFor(z.Context(), open(c, fmt.Sprint("lock", (i+1)%len(clients))))
	}
	return calls
}

func TestADeadlockHasOneVictim(t *testing.T) {
	t.Parallel()
	for kind, open := range fixture.ExclusiveLocks {
		t.Run(kind, func(t *testing.T) {
			fixture.InVirtualTime(t, func(z *fixture.Env) { oneVictim(z, startRing(z, open, z.Clients(3, fixture.WithDetection)...)...) })
		})
	}
}

func TestADeadlockWithinOneClientHasOneVictim(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.DirectClient(fixture.WithDetection, holdfast.WithNameMapper(func(name string) string { return "shop:\xff" + name }))
		oneVictim(z, startRing(z, fixture.OpenPlain, c, c, c)...)
	})
}

func TestTheVictimsErrorListsTheCycleAndItKeepsItsHolds(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		billing := z.DirectClient(fixture.WithDetection, holdfast.WithClientInfo("billing\x1b[2J"))
		shop := z.DirectClient(fixture.WithDetection, holdfast.WithClientInfo("shop"))
		hold := z.MustLock(billing.RLock("a"))
		other := z.HoldOuter(shop.RLock("b")).WaitFor(z.Context(), shop.RLock("a"))
		time.Sleep(3 * time.Second)
		start := time.Now()
		_, err := billing.RLock("b").Lock(hold.Context(z.Context())) // the newest call is the victim
		z.WantWithin(fixture.DetectionLimit, "detection", start)
		z.WantError("Lock", err, holdfast.ErrDeadlock)
		for _, text := range []string{
			`acquire "b": deadlock: billing\x1b[2J (pid `, `to break the cycle (holdfast: it would wait for itself)`,
			`) holds "a" and waits for "b" at deadlock/detection_test.go:`, `; shop (pid `, `) holds "b" and waits for "a"`,
		} {
			if !strings.Contains(fmt.Sprint(err), text) {
				t.Errorf("got %q, want it to contain %q", err, text)
			}
		}
		if errors.Is(err, holdfast.ErrNotAcquired) || errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want it to match only ErrDeadlock", err)
		}
		stillWaiting(z, fixture.DetectionLimit, other)
		z.WantError("the victim's hold", hold.Err(), nil)
		z.MustUnlock(hold)
		if victims := z.Victims(other); len(victims) > 0 {
			t.Error("got a second victim")
		}
	})
}

func TestOnlyAClientWithTheOptionHasVictims(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		calls := startRing(z, fixture.OpenPlain, z.DirectClient(), z.DirectClient(fixture.WithDetection), z.DirectClient())
		if oneVictim(z, calls...) != calls[1] {
			t.Error("got a victim in a client without the option")
		}
		stillWaiting(z, fixture.DetectionLimit, startRing(z, fixture.OpenPlain, z.Clients(2)...)...)
	})
}

// The old waiter's client has long leases, and so refreshes its key only every 20 minutes.
func TestALongWatchdogTimeoutDoesNotDelayDetection(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		clients := z.Clients(2, fixture.WithDetection, holdfast.WithWatchdogTimeout(time.Hour))
		a, b := z.HoldOuter(clients[0].RLock("a")), z.HoldOuter(clients[1].RLock("b"))
		time.Sleep(time.Minute)
		oneVictim(z, a.WaitFor(z.Context(), clients[0].RLock("b")), b.WaitFor(z.Context(), clients[1].RLock("a")))
	})
}

func TestDetectionStopsAtTheDepthLimit(t *testing.T) {
	redistest.Long(t)
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		clients := append(z.Clients(1, fixture.WithDetection), z.Clients(waitgraph.MaxDepth)...)
		oneVictim(z, startRing(z, fixture.OpenPlain, clients[:waitgraph.MaxDepth]...)...)
		stillWaiting(z, fixture.DetectionLimit, startRing(z, fixture.OpenPlain, clients...)...)
	})
}

func TestAWriterIsTheOnlyVictimOfItsCyclesWithSeveralReaders(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.Clients(4, fixture.WithDetection)
		writer := z.HoldOuter(c[0].RLock("x"))
		calls := []*fixture.NestedCall{writer}
		for _, reader := range c[1:] {
			calls = append(calls, z.HoldOuter(reader.ReadWriteLock("rw").ReadLock()))
		}
		writer.WaitFor(z.Context(), c[0].ReadWriteLock("rw").WriteLock())
		for i, reader := range c[1:] {
			time.Sleep(100 * time.Millisecond)
			calls[1+i].WaitFor(z.Context(), reader.RLock("x"))
		}
		if oneVictim(z, calls...) != writer {
			t.Error("got a reader as the victim, want the writer")
		}
	})
}

func TestAReaderCanDeadlockWithAWriter(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.Clients(2, fixture.WithDetection)
		a, b := z.HoldOuter(c[0].ReadWriteLock("a").WriteLock()), z.HoldOuter(c[1].ReadWriteLock("b").WriteLock())
		oneVictim(z,
			a.WaitFor(z.Context(), c[0].ReadWriteLock("b").ReadLock()), b.WaitFor(z.Context(), c[1].ReadWriteLock("a").ReadLock()))
	})
}

// The multi lock sleeps in the queue of "a", whose holder is merely slow.
func TestAMultiLockWaitsForAllOfItsMembers(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.Clients(2, fixture.WithDetection)
		z.MustLock(z.DirectClient().RLock("a"))
		multi, other := z.HoldOuter(c[0].RLock("x")), z.HoldOuter(c[1].RLock("b"))
		multi.WaitFor(z.Context(), c[0].MultiLock(c[0].RLock("a"), c[0].RLock("b")))
		oneVictim(z, multi, other.WaitFor(z.Context(), c[1].RLock("x")))
	})
}

func TestTheMembersOfAQuorumInAMultiHoldAreCarried(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.Clients(4, fixture.WithDetection)
		multi := z.HoldOuter(c[0].MultiLock(c[0].RLock("a"), c[0].RedLock(c[0].RLock("q0"), c[1].RLock("q1"), c[2].RLock("q2"))))
		other := z.HoldOuter(c[3].RLock("b"))
		time.Sleep(time.Second) // the last member may still be on its way
		oneVictim(z, multi.WaitFor(z.Context(), c[0].RLock("b")), other.WaitFor(z.Context(), c[3].RLock("q0")))
	})
}

// clientField reads a field of the client key of "billing".
func clientField(z *fixture.Env, name string) string {
	text, _ := z.Server.Do(z.Ctx(), "HGET", "holdfast_client:billing", name).Text()
	return text
}

func TestOnlyLiveHoldsOfLocksArePublishedAsEdges(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.DirectClient(holdfast.WithClientID("billing"))
		z.MustLock(z.Other)
		unlocked, live := z.MustLock(c.RLock("a")), z.MustLock(c.RLock("b"))
		permit, _ := c.Semaphore("s", holdfast.WithInitialPermits(1)).Acquire(z.Ctx(), 1)
		ctx := context.WithoutCancel(permit.Context(live.Context(unlocked.Context(z.Ctx()))))
		fixture.StartWaiter(ctx, c.RLock("orders"))
		z.MustUnlock(unlocked)
		time.Sleep(2500 * time.Millisecond)
		if got, want := clientField(z, "calls"), fmt.Sprintf(`"holds":[%q]`, live.Owner()); !strings.Contains(got, want) {
			z.Errorf("got %s, want %s", got, want)
		}
	})
}

func TestThePublishedCallsStayWithinTheirLimits(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"short", strings.Repeat("\x00", 500)} {
		redistest.RunVirtual(t, fmt.Sprint(len(name), " bytes"), func(t *testing.T) {
			z := fixture.New(t)
			c := z.DirectClient(holdfast.WithClientID("billing"))
			z.MustLock(z.DirectClient().RLock(name))
			ctx := z.MustLock(c.RLock("outer")).Context(z.Context())
			for range 300 {
				fixture.StartWaiter(ctx, c.RLock(name))
			}
			time.Sleep(2500 * time.Millisecond)
			calls := clientField(z, "calls")
			if n := strings.Count(calls, `"id"`); n == 0 || n > 250 || len(calls) > 256<<10 {
				t.Errorf("got %d calls in %d bytes, want 1 to 250 in at most 256 kB", n, len(calls))
			}
		})
	}
}

// The confirmation of a cycle relies on this; see package waitgraph.
func TestTheSequenceNumberAdvancesOnlyAfterAnAcknowledgedWrite(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.NewClient(z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.MaxRetries = -1 }), holdfast.WithClientID("billing"))
		z.MustLock(z.Other)
		z.HoldOuter(c.RLock("outer")).WaitFor(z.Context(), c.RLock("orders"))
		time.Sleep(3500 * time.Millisecond)
		onClientKey(z, faultproxy.DropReply)
		time.Sleep(2 * time.Second)
		seq, at := clientField(z, "seq"), clientField(z, "at")
		time.Sleep(4 * time.Second)
		if later := clientField(z, "seq"); seq == "1" || later != seq || clientField(z, "at") == at {
			z.Errorf("got %s and then %s, want a number above 1 that later writes repeat", seq, later)
		}
	})
}

// onClientKey applies d to all commands through the proxy that name a client key.
func onClientKey(z *fixture.Env, d faultproxy.Decision) {
	z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
		if strings.Contains(fmt.Sprint(c.Args), "holdfast_client:") {
			return d
		}
		return faultproxy.Pass
	})
}

func TestDetectionSurvivesAPanicInTheNameMapper(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		var panicked atomic.Bool
		c := z.DirectClient(fixture.WithDetection, holdfast.WithNameMapper(func(name string) string {
			if name == "holdfast_client:other" && !panicked.Swap(true) {
				panic("an unknown name")
			}
			return name
		}))
		if oneVictim(z, startRing(z, fixture.OpenPlain, c, z.DirectClient(holdfast.WithClientID("other")))...); !panicked.Load() {
			z.Error("got no panic, want one")
		}
	})
}

func TestWaitsWithoutACycleHaveNoVictim(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(z *fixture.Env, a, b *holdfast.Client) []*fixture.NestedCall{
		"a chain behind a slow holder": func(z *fixture.Env, a, b *holdfast.Client) (calls []*fixture.NestedCall) {
			z.MustLock(a.RLock("lock0"))
			for i := range 6 {
				c := []*holdfast.Client{b, a}[i%2]
				calls = append(calls, z.HoldOuter(c.RLock(fmt.Sprint("lock", i+1))).WaitFor(z.Context(), c.RLock(fmt.Sprint("lock", i))))
			}
			return calls
		},
		"two processes that wait for each other's unrelated holds": func(z *fixture.Env, a, b *holdfast.Client) []*fixture.NestedCall {
			z.MustLock(a.RLock("a"))
			z.MustLock(b.RLock("b"))
			return []*fixture.NestedCall{
				z.HoldOuter(a.RLock("x")).WaitFor(z.Context(), a.RLock("b")), z.HoldOuter(b.RLock("y")).WaitFor(z.Context(), b.RLock("a")),
			}
		},
		"a multi lock that reenters a member": func(z *fixture.Env, a, b *holdfast.Client) []*fixture.NestedCall {
			z.MustLock(b.RLock("b"))
			return []*fixture.NestedCall{z.HoldOuter(a.RLock("a")).WaitFor(z.Context(), a.MultiLock(a.RLock("a"), a.RLock("b")))}
		},
		"a multi lock that reads within its own write": func(z *fixture.Env, a, b *holdfast.Client) []*fixture.NestedCall {
			z.MustLock(b.RLock("b"))
			rw := a.ReadWriteLock("rw")
			return []*fixture.NestedCall{z.HoldOuter(rw.WriteLock()).WaitFor(z.Context(), a.MultiLock(rw.ReadLock(), a.RLock("b")))}
		},
		"a reader that needs a lock with other readers": func(z *fixture.Env, a, b *holdfast.Client) []*fixture.NestedCall {
			z.MustLock(b.RLock("slow"))
			first, second := z.HoldOuter(a.RLock("a")), z.HoldOuter(b.ReadWriteLock("rw").ReadLock())
			return []*fixture.NestedCall{
				first.WaitFor(z.Context(), a.MultiLock(a.ReadWriteLock("rw").ReadLock(), a.RLock("slow"))),
				second.WaitFor(z.Context(), b.RLock("a")),
			}
		},
		"the same names on another server": func(z *fixture.Env, a, b *holdfast.Client) []*fixture.NestedCall {
			far := z.NewClient(z.Dial(redistest.Start(z.T).Addr()), fixture.WithDetection)
			z.MustLock(far.RLock("a"))
			return []*fixture.NestedCall{z.HoldOuter(a.RLock("a")).WaitFor(z.Context(), far.RLock("a"))}
		},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.InVirtualTime(t, func(z *fixture.Env) {
				stillWaiting(z, fixture.DetectionLimit, start(z, z.DirectClient(fixture.WithDetection), z.DirectClient(fixture.WithDetection))...)
			})
		})
	}
}

// The first call has given up, but Redis still has the report that lists it.
func TestAStaleReportYieldsNoVictim(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		stale, c := z.Client, z.DirectClient(fixture.WithDetection)
		a, b := z.MustLock(stale.RLock("a")), z.HoldOuter(c.RLock("b"))
		gaveUp := fixture.StartWaiter(a.Context(z.Context()), stale.RLock("b"), holdfast.WithWait(3500*time.Millisecond))
		time.Sleep(1500 * time.Millisecond)
		time.AfterFunc(1900*time.Millisecond, func() { onClientKey(z, faultproxy.DropRequest) })
		<-gaveUp.Done
		stillWaiting(z, fixture.DetectionLimit, b.WaitFor(z.Context(), c.RLock("a")))
	})
}

func TestACycleThroughAKilledProcessEndsWithItsLease(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		doomed, crash := z.CrashableClient()
		c := z.DirectClient(fixture.WithDetection)
		a, b := z.HoldOuter(doomed.RLock("a")), z.HoldOuter(c.RLock("b"))
		a.WaitFor(z.Context(), doomed.RLock("b"))
		time.Sleep(5 * time.Second)
		crash()
		stillWaiting(z, 20*time.Second, b.WaitFor(z.Context(), c.RLock("a")))
		if victims := z.Victims(b); len(victims) > 0 {
			t.Errorf("got %v, want the lock", b.Err)
		}
	})
}

func TestDeadlockDetectionNeedsClientInfo(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		if _, err := holdfast.New(z.RDB, fixture.WithDetection, holdfast.WithClientInfo("")); !strings.Contains(fmt.Sprint(err), "WithClientInfo") {
			t.Errorf("got %v, want an error that names WithClientInfo", err)
		}
	})
}
