package tests

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/waitgraph"
)

// detectionLimit is the promised time from the start of a deadlock to its victim.
const detectionLimit = 10 * time.Second

var detects = holdfast.WithDeadlockDetection()

// A nestedCall holds one lock and then waits for another with that hold's context. When
// the wait ends, it unlocks both, as nested calls of Do would.
type nestedCall struct {
	outer holdfast.Hold
	done  chan struct{}
	err   error
	at    time.Time // when the wait ended
}

func (z *hazard) holdOuter(l holdfast.Lock) *nestedCall {
	z.Helper()
	return &nestedCall{outer: z.mustLock(l), done: make(chan struct{})}
}

func (c *nestedCall) waitFor(ctx context.Context, l holdfast.Lock, opts ...holdfast.AcquireOption) *nestedCall {
	go func() {
		defer close(c.done)
		inner, err := l.Lock(c.outer.Context(ctx), opts...)
		if c.err, c.at = err, time.Now(); err == nil {
			_ = inner.Unlock(ctx)
		}
		_ = c.outer.Unlock(ctx)
	}()
	return c
}

// victims waits for all calls and returns those that got ErrDeadlock. The others must
// have acquired their locks.
func (z *hazard) victims(calls ...*nestedCall) (victims []*nestedCall) {
	z.Helper()
	start := time.Now()
	for i, c := range calls {
		z.waitFor(2*detectionLimit, fmt.Sprint("call ", i, " returns"), c.done)
		if errors.Is(c.err, holdfast.ErrDeadlock) {
			victims = append(victims, c)
			if took := c.at.Sub(start); took > redistest.Limit(detectionLimit) {
				z.Errorf("call %d: got ErrDeadlock after %v, want at most %v", i, took, detectionLimit)
			}
		} else if c.err != nil {
			z.Errorf("call %d: got %v, want the lock or ErrDeadlock", i, c.err)
		}
	}
	return victims
}

func (z *hazard) oneVictim(calls ...*nestedCall) *nestedCall {
	z.Helper()
	victims := z.victims(calls...)
	if len(victims) != 1 {
		z.Fatalf("got %d victims, want 1", len(victims))
	}
	return victims[0]
}

// stillWaiting fails the test if any call returns within d.
func (z *hazard) stillWaiting(d time.Duration, calls ...*nestedCall) {
	z.Helper()
	time.Sleep(d)
	for i, c := range calls {
		select {
		case <-c.done:
			z.Fatalf("call %d: got %v, want it to keep waiting", i, c.err)
		default:
		}
	}
}

// ring makes each client hold one lock and wait for that of the next.
func (z *hazard) ring(open func(*holdfast.Client, string) holdfast.Lock, clients ...*holdfast.Client) []*nestedCall {
	calls := make([]*nestedCall, len(clients))
	for i, c := range clients {
		calls[i] = z.holdOuter(open(c, fmt.Sprint("lock", i)))
	}
	for i, c := range clients {
		calls[i].waitFor(z.Context(), open(c, fmt.Sprint("lock", (i+1)%len(clients))))
	}
	return calls
}

func (z *hazard) clients(n int, opts ...holdfast.Option) (clients []*holdfast.Client) {
	for range n {
		clients = append(clients, z.direct(opts...))
	}
	return clients
}

func openPlain(c *holdfast.Client, name string) holdfast.Lock { return c.RLock(name) }

// exclusiveLocks opens a lock of each type that deadlock detection covers.
var exclusiveLocks = map[string]func(*holdfast.Client, string) holdfast.Lock{
	"plain":  openPlain,
	"fair":   func(c *holdfast.Client, name string) holdfast.Lock { return c.FairLock(name) },
	"fenced": func(c *holdfast.Client, name string) holdfast.Lock { return c.FencedLock(name) },
	"write":  func(c *holdfast.Client, name string) holdfast.Lock { return c.ReadWriteLock(name).WriteLock() },
	"multi": func(c *holdfast.Client, name string) holdfast.Lock {
		return c.MultiLock(c.RLock(name), c.FairLock(name+"-too"))
	},
	"polling": func(c *holdfast.Client, name string) holdfast.Lock {
		return c.RLock(name, holdfast.WithPolling(func() backoff.BackOff { return backoff.NewConstantBackOff(time.Second) }))
	},
}

// virtually runs test in parallel and in virtual time.
func virtually(t *testing.T, test func(z *hazard)) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) { test(newHazard(t)) })
}

func TestADeadlockHasOneVictim(t *testing.T) {
	t.Parallel()
	for kind, open := range exclusiveLocks {
		t.Run(kind, func(t *testing.T) {
			virtually(t, func(z *hazard) { z.oneVictim(z.ring(open, z.clients(3, detects)...)...) })
		})
	}
}

func TestADeadlockWithinOneClientHasOneVictim(t *testing.T) {
	virtually(t, func(z *hazard) {
		c := z.direct(detects, holdfast.WithNameMapper(func(name string) string { return "shop:\xff" + name }))
		z.oneVictim(z.ring(openPlain, c, c, c)...)
	})
}

func TestTheVictimsErrorListsTheCycleAndItKeepsItsHolds(t *testing.T) {
	virtually(t, func(z *hazard) {
		billing := z.direct(detects, holdfast.WithClientInfo("billing\x1b[2J"))
		shop := z.direct(detects, holdfast.WithClientInfo("shop"))
		hold := z.mustLock(billing.RLock("a"))
		other := z.holdOuter(shop.RLock("b")).waitFor(z.Context(), shop.RLock("a"))
		time.Sleep(3 * time.Second)
		start := time.Now()
		_, err := billing.RLock("b").Lock(hold.Context(z.Context())) // the newest call is the victim
		z.wantWithin(detectionLimit, "detection", start)
		z.want("Lock", err, holdfast.ErrDeadlock)
		for _, text := range []string{
			`acquire "b": deadlock: billing\x1b[2J (pid `, `to break the cycle (holdfast: it would wait for itself)`,
			`) holds "a" and waits for "b" at tests/deadlock_test.go:`, `; shop (pid `, `) holds "b" and waits for "a"`,
		} {
			if !strings.Contains(fmt.Sprint(err), text) {
				t.Errorf("got %q, want it to contain %q", err, text)
			}
		}
		if errors.Is(err, holdfast.ErrNotAcquired) || errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want it to match only ErrDeadlock", err)
		}
		z.stillWaiting(detectionLimit, other)
		z.want("the victim's hold", hold.Err(), nil)
		z.mustUnlock(hold)
		if victims := z.victims(other); len(victims) > 0 {
			t.Error("got a second victim")
		}
	})
}

func TestOnlyAClientWithTheOptionHasVictims(t *testing.T) {
	virtually(t, func(z *hazard) {
		calls := z.ring(openPlain, z.direct(), z.direct(detects), z.direct())
		if z.oneVictim(calls...) != calls[1] {
			t.Error("got a victim in a client without the option")
		}
		z.stillWaiting(detectionLimit, z.ring(openPlain, z.clients(2)...)...)
	})
}

// The old waiter's client has long leases, and so refreshes its key only every 20 minutes.
func TestALongWatchdogTimeoutDoesNotDelayDetection(t *testing.T) {
	virtually(t, func(z *hazard) {
		clients := z.clients(2, detects, holdfast.WithWatchdogTimeout(time.Hour))
		a, b := z.holdOuter(clients[0].RLock("a")), z.holdOuter(clients[1].RLock("b"))
		time.Sleep(time.Minute)
		z.oneVictim(a.waitFor(z.Context(), clients[0].RLock("b")), b.waitFor(z.Context(), clients[1].RLock("a")))
	})
}

func TestDetectionStopsAtTheDepthLimit(t *testing.T) {
	redistest.Long(t)
	virtually(t, func(z *hazard) {
		clients := append(z.clients(1, detects), z.clients(waitgraph.MaxDepth)...)
		z.oneVictim(z.ring(openPlain, clients[:waitgraph.MaxDepth]...)...)
		z.stillWaiting(detectionLimit, z.ring(openPlain, clients...)...)
	})
}

func TestAWriterIsTheOnlyVictimOfItsCyclesWithSeveralReaders(t *testing.T) {
	virtually(t, func(z *hazard) {
		c := z.clients(4, detects)
		writer := z.holdOuter(c[0].RLock("x"))
		calls := []*nestedCall{writer}
		for _, reader := range c[1:] {
			calls = append(calls, z.holdOuter(reader.ReadWriteLock("rw").ReadLock()))
		}
		writer.waitFor(z.Context(), c[0].ReadWriteLock("rw").WriteLock())
		for i, reader := range c[1:] {
			time.Sleep(100 * time.Millisecond)
			calls[1+i].waitFor(z.Context(), reader.RLock("x"))
		}
		if z.oneVictim(calls...) != writer {
			t.Error("got a reader as the victim, want the writer")
		}
	})
}

func TestAReaderCanDeadlockWithAWriter(t *testing.T) {
	virtually(t, func(z *hazard) {
		c := z.clients(2, detects)
		a, b := z.holdOuter(c[0].ReadWriteLock("a").WriteLock()), z.holdOuter(c[1].ReadWriteLock("b").WriteLock())
		z.oneVictim(
			a.waitFor(z.Context(), c[0].ReadWriteLock("b").ReadLock()), b.waitFor(z.Context(), c[1].ReadWriteLock("a").ReadLock()))
	})
}

// The multi lock sleeps in the queue of "a", whose holder is merely slow.
func TestAMultiLockWaitsForAllOfItsMembers(t *testing.T) {
	virtually(t, func(z *hazard) {
		c := z.clients(2, detects)
		z.mustLock(z.direct().RLock("a"))
		multi, other := z.holdOuter(c[0].RLock("x")), z.holdOuter(c[1].RLock("b"))
		multi.waitFor(z.Context(), c[0].MultiLock(c[0].RLock("a"), c[0].RLock("b")))
		z.oneVictim(multi, other.waitFor(z.Context(), c[1].RLock("x")))
	})
}

func TestTheMembersOfAQuorumInAMultiHoldAreCarried(t *testing.T) {
	virtually(t, func(z *hazard) {
		c := z.clients(4, detects)
		multi := z.holdOuter(c[0].MultiLock(c[0].RLock("a"), c[0].RedLock(c[0].RLock("q0"), c[1].RLock("q1"), c[2].RLock("q2"))))
		other := z.holdOuter(c[3].RLock("b"))
		time.Sleep(time.Second) // the last member may still be on its way
		z.oneVictim(multi.waitFor(z.Context(), c[0].RLock("b")), other.waitFor(z.Context(), c[3].RLock("q0")))
	})
}

// clientField reads a field of the client key of "billing".
func (z *hazard) clientField(name string) string {
	text, _ := z.server.Do(z.ctx(), "HGET", "holdfast_client:billing", name).Text()
	return text
}

func TestOnlyLiveHoldsOfLocksArePublishedAsEdges(t *testing.T) {
	virtually(t, func(z *hazard) {
		c := z.direct(holdfast.WithClientID("billing"))
		z.mustLock(z.other)
		unlocked, live := z.mustLock(c.RLock("a")), z.mustLock(c.RLock("b"))
		permit, _ := c.Semaphore("s", holdfast.WithInitialPermits(1)).Acquire(z.ctx(), 1)
		ctx := context.WithoutCancel(permit.Context(live.Context(unlocked.Context(z.ctx()))))
		wait(ctx, c.RLock("orders"))
		z.mustUnlock(unlocked)
		time.Sleep(2500 * time.Millisecond)
		if got, want := z.clientField("calls"), fmt.Sprintf(`"holds":[%q]`, live.Owner()); !strings.Contains(got, want) {
			z.Errorf("got %s, want %s", got, want)
		}
	})
}

func TestThePublishedCallsStayWithinTheirLimits(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"short", strings.Repeat("\x00", 500)} {
		redistest.RunVirtual(t, fmt.Sprint(len(name), " bytes"), func(t *testing.T) {
			z := newHazard(t)
			c := z.direct(holdfast.WithClientID("billing"))
			z.mustLock(z.direct().RLock(name))
			ctx := z.mustLock(c.RLock("outer")).Context(z.Context())
			for range 300 {
				wait(ctx, c.RLock(name))
			}
			time.Sleep(2500 * time.Millisecond)
			calls := z.clientField("calls")
			if n := strings.Count(calls, `"id"`); n == 0 || n > 250 || len(calls) > 256<<10 {
				t.Errorf("got %d calls in %d bytes, want 1 to 250 in at most 256 kB", n, len(calls))
			}
		})
	}
}

// The confirmation of a cycle relies on this; see package waitgraph.
func TestTheSequenceNumberAdvancesOnlyAfterAnAcknowledgedWrite(t *testing.T) {
	virtually(t, func(z *hazard) {
		c := z.newClient(z.dial(z.proxy.Addr(), func(o *redis.Options) { o.MaxRetries = -1 }), holdfast.WithClientID("billing"))
		z.mustLock(z.other)
		z.holdOuter(c.RLock("outer")).waitFor(z.Context(), c.RLock("orders"))
		time.Sleep(3500 * time.Millisecond)
		z.onClientKey(faultproxy.DropReply)
		time.Sleep(2 * time.Second)
		seq, at := z.clientField("seq"), z.clientField("at")
		time.Sleep(4 * time.Second)
		if later := z.clientField("seq"); seq == "1" || later != seq || z.clientField("at") == at {
			z.Errorf("got %s and then %s, want a number above 1 that later writes repeat", seq, later)
		}
	})
}

// onClientKey applies d to all commands through the proxy that name a client key.
func (z *hazard) onClientKey(d faultproxy.Decision) {
	z.proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
		if strings.Contains(fmt.Sprint(c.Args), "holdfast_client:") {
			return d
		}
		return faultproxy.Pass
	})
}

func TestDetectionSurvivesAPanicInTheNameMapper(t *testing.T) {
	virtually(t, func(z *hazard) {
		var panicked atomic.Bool
		c := z.direct(detects, holdfast.WithNameMapper(func(name string) string {
			if name == "holdfast_client:other" && !panicked.Swap(true) {
				panic("an unknown name")
			}
			return name
		}))
		if z.oneVictim(z.ring(openPlain, c, z.direct(holdfast.WithClientID("other")))...); !panicked.Load() {
			z.Error("got no panic, want one")
		}
	})
}

func TestWaitsWithoutACycleHaveNoVictim(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(z *hazard, a, b *holdfast.Client) []*nestedCall{
		"a chain behind a slow holder": func(z *hazard, a, b *holdfast.Client) (calls []*nestedCall) {
			z.mustLock(a.RLock("lock0"))
			for i := range 6 {
				c := []*holdfast.Client{b, a}[i%2]
				calls = append(calls, z.holdOuter(c.RLock(fmt.Sprint("lock", i+1))).waitFor(z.Context(), c.RLock(fmt.Sprint("lock", i))))
			}
			return calls
		},
		"two processes that wait for each other's unrelated holds": func(z *hazard, a, b *holdfast.Client) []*nestedCall {
			z.mustLock(a.RLock("a"))
			z.mustLock(b.RLock("b"))
			return []*nestedCall{
				z.holdOuter(a.RLock("x")).waitFor(z.Context(), a.RLock("b")), z.holdOuter(b.RLock("y")).waitFor(z.Context(), b.RLock("a")),
			}
		},
		"a multi lock that reenters a member": func(z *hazard, a, b *holdfast.Client) []*nestedCall {
			z.mustLock(b.RLock("b"))
			return []*nestedCall{z.holdOuter(a.RLock("a")).waitFor(z.Context(), a.MultiLock(a.RLock("a"), a.RLock("b")))}
		},
		"a multi lock that reads within its own write": func(z *hazard, a, b *holdfast.Client) []*nestedCall {
			z.mustLock(b.RLock("b"))
			rw := a.ReadWriteLock("rw")
			return []*nestedCall{z.holdOuter(rw.WriteLock()).waitFor(z.Context(), a.MultiLock(rw.ReadLock(), a.RLock("b")))}
		},
		"a reader that needs a lock with other readers": func(z *hazard, a, b *holdfast.Client) []*nestedCall {
			z.mustLock(b.RLock("slow"))
			first, second := z.holdOuter(a.RLock("a")), z.holdOuter(b.ReadWriteLock("rw").ReadLock())
			return []*nestedCall{
				first.waitFor(z.Context(), a.MultiLock(a.ReadWriteLock("rw").ReadLock(), a.RLock("slow"))),
				second.waitFor(z.Context(), b.RLock("a")),
			}
		},
		"the same names on another server": func(z *hazard, a, b *holdfast.Client) []*nestedCall {
			far := z.newClient(z.dial(redistest.Start(z.T).Addr()), detects)
			z.mustLock(far.RLock("a"))
			return []*nestedCall{z.holdOuter(a.RLock("a")).waitFor(z.Context(), far.RLock("a"))}
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtually(t, func(z *hazard) { z.stillWaiting(detectionLimit, start(z, z.direct(detects), z.direct(detects))...) })
		})
	}
}

// The first call has given up, but Redis still has the report that lists it.
func TestAStaleReportYieldsNoVictim(t *testing.T) {
	virtually(t, func(z *hazard) {
		stale, c := z.client, z.direct(detects)
		a, b := z.mustLock(stale.RLock("a")), z.holdOuter(c.RLock("b"))
		gaveUp := wait(a.Context(z.Context()), stale.RLock("b"), holdfast.WithWait(3500*time.Millisecond))
		time.Sleep(1500 * time.Millisecond)
		time.AfterFunc(1900*time.Millisecond, func() { z.onClientKey(faultproxy.DropRequest) })
		<-gaveUp.done
		z.stillWaiting(detectionLimit, b.waitFor(z.Context(), c.RLock("a")))
	})
}

func TestACycleThroughAKilledProcessEndsWithItsLease(t *testing.T) {
	virtually(t, func(z *hazard) {
		doomed, crash := z.crashable()
		c := z.direct(detects)
		a, b := z.holdOuter(doomed.RLock("a")), z.holdOuter(c.RLock("b"))
		a.waitFor(z.Context(), doomed.RLock("b"))
		time.Sleep(5 * time.Second)
		crash()
		z.stillWaiting(20*time.Second, b.waitFor(z.Context(), c.RLock("a")))
		if victims := z.victims(b); len(victims) > 0 {
			t.Errorf("got %v, want the lock", b.err)
		}
	})
}

func TestDeadlockDetectionNeedsClientInfo(t *testing.T) {
	virtually(t, func(z *hazard) {
		if _, err := holdfast.New(z.rdb, detects, holdfast.WithClientInfo("")); !strings.Contains(fmt.Sprint(err), "WithClientInfo") {
			t.Errorf("got %v, want an error that names WithClientInfo", err)
		}
	})
}
