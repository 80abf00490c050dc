package deadlock

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/waitgraph"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// For each exclusive lock type, three clients each hold a lock and wait for that of the
// next. Exactly one call, the victim, gets ErrDeadlock, and the others acquire.
func TestADeadlockHasOneVictim(t *testing.T) {
	t.Parallel()
	for kind, open := range fixture.ExclusiveLocks {
		t.Run(kind, func(t *testing.T) {
			fixture.InVirtualTime(t, func(z *fixture.Env) { wantOneVictim(z, startCycle(z, open, z.Clients(3, fixture.WithDetection)...)...) })
		})
	}
}

// Three calls of one client form a cycle, on keys that are not valid UTF-8. One gets
// ErrDeadlock, and the others acquire.
func TestADeadlockWithinOneClientHasOneVictim(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.DirectClient(fixture.WithDetection, holdfast.WithNameMapper(func(name string) string { return "shop:\xff" + name }))
		wantOneVictim(z, startCycle(z, fixture.OpenPlain, c, c, c)...)
	})
}

// The call that closes the cycle gets ErrDeadlock within fixture.DetectionLimit, and not
// ErrNotAcquired or context.Canceled. The text names the processes, their locks and the
// call site, with control characters escaped. The victim's hold stays valid, and the
// other call acquires only after its Unlock.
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
		wantStillWaiting(z, fixture.DetectionLimit, other)
		z.WantError("the victim's hold", hold.Err(), nil)
		z.MustUnlock(hold)
		if victims := z.Victims(other); len(victims) > 0 {
			t.Error("got a second victim, want one")
		}
	})
}

// If one client in a cycle has WithDeadlockDetection, its call gets ErrDeadlock. If none
// has it, all calls keep waiting.
func TestOnlyAClientWithTheOptionHasVictims(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		calls := startCycle(z, fixture.OpenPlain, z.DirectClient(), z.DirectClient(fixture.WithDetection), z.DirectClient())
		if wantOneVictim(z, calls...) != calls[1] {
			t.Error("got a victim in a client without the option")
		}
		wantStillWaiting(z, fixture.DetectionLimit, startCycle(z, fixture.OpenPlain, z.Clients(2)...)...)
	})
}

// Both clients have leases of an hour, and so refresh their client keys only every 20
// minutes. A cycle that forms between two refreshes still has one victim in time.
func TestALongWatchdogTimeoutDoesNotDelayDetection(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		clients := z.Clients(2, fixture.WithDetection, holdfast.WithWatchdogTimeout(time.Hour))
		a, b := z.HoldOuter(clients[0].RLock("a")), z.HoldOuter(clients[1].RLock("b"))
		time.Sleep(time.Minute)
		wantOneVictim(z, a.WaitFor(z.Context(), clients[0].RLock("b")), b.WaitFor(z.Context(), clients[1].RLock("a")))
	})
}

// A cycle of waitgraph.MaxDepth calls has a victim, and a cycle of one more has none.
func TestDetectionStopsAtTheDepthLimit(t *testing.T) {
	redistest.Long(t)
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		clients := append(z.Clients(1, fixture.WithDetection), z.Clients(waitgraph.MaxDepth)...)
		wantOneVictim(z, startCycle(z, fixture.OpenPlain, clients[:waitgraph.MaxDepth]...)...)
		wantStillWaiting(z, fixture.DetectionLimit, startCycle(z, fixture.OpenPlain, clients...)...)
	})
}

// A writer waits for three readers, which each wait for a lock that the writer holds.
// Only the writer gets ErrDeadlock, although its call is the oldest. The readers acquire.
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
		if wantOneVictim(z, calls...) != writer {
			t.Error("got a reader as the victim, want the writer")
		}
	})
}

// Two clients each hold a write lock and request the read lock of the other. One call
// gets ErrDeadlock, and the other acquires.
func TestAReaderCanDeadlockWithAWriter(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.Clients(2, fixture.WithDetection)
		a, b := z.HoldOuter(c[0].ReadWriteLock("a").WriteLock()), z.HoldOuter(c[1].ReadWriteLock("b").WriteLock())
		wantOneVictim(z,
			a.WaitFor(z.Context(), c[0].ReadWriteLock("b").ReadLock()), b.WaitFor(z.Context(), c[1].ReadWriteLock("a").ReadLock()))
	})
}

// The multi lock waits in the queue of "a", whose holder is merely slow. The cycle runs
// through its other member, "b".
func TestACycleThroughAnyMemberOfAWaitingMultiLockHasOneVictim(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.Clients(2, fixture.WithDetection)
		z.MustLock(z.DirectClient().RLock("a"))
		multi, other := z.HoldOuter(c[0].RLock("x")), z.HoldOuter(c[1].RLock("b"))
		multi.WaitFor(z.Context(), c[0].MultiLock(c[0].RLock("a"), c[0].RLock("b")))
		wantOneVictim(z, multi, other.WaitFor(z.Context(), c[1].RLock("x")))
	})
}

// The context of a multi hold also carries the members of a nested quorum lock. A cycle
// through one of them is therefore detected, and one call gets ErrDeadlock.
func TestACycleThroughAQuorumMemberOfAMultiHoldHasOneVictim(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.Clients(4, fixture.WithDetection)
		multi := z.HoldOuter(c[0].MultiLock(c[0].RLock("a"), c[0].RedLock(c[0].RLock("q0"), c[1].RLock("q1"), c[2].RLock("q2"))))
		other := z.HoldOuter(c[3].RLock("b"))
		time.Sleep(time.Second) // the last member may still be in flight
		wantOneVictim(z, multi.WaitFor(z.Context(), c[0].RLock("b")), other.WaitFor(z.Context(), c[3].RLock("q0")))
	})
}

// The mapper panics once, on the key of the other client in a cycle. The cycle still has
// one victim.
func TestDetectionSurvivesAPanicInTheNameMapper(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		var panicked atomic.Bool
		c := z.DirectClient(fixture.WithDetection, holdfast.WithNameMapper(func(name string) string {
			if name == "holdfast_client:other" && !panicked.Swap(true) {
				panic("an unknown name")
			}
			return name
		}))
		if wantOneVictim(z, startCycle(z, fixture.OpenPlain, c, z.DirectClient(holdfast.WithClientID("other")))...); !panicked.Load() {
			z.Error("got no panic, want one")
		}
	})
}

// Each case resembles a deadlock, but is none. All calls are still waiting after the time
// that detection may take.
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
			remote := z.NewClient(z.Dial(redistest.Start(z.T).Addr()), fixture.WithDetection)
			z.MustLock(remote.RLock("a"))
			return []*fixture.NestedCall{z.HoldOuter(a.RLock("a")).WaitFor(z.Context(), remote.RLock("a"))}
		},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.InVirtualTime(t, func(z *fixture.Env) {
				wantStillWaiting(z, fixture.DetectionLimit, start(z, z.DirectClient(fixture.WithDetection), z.DirectClient(fixture.WithDetection))...)
			})
		})
	}
}

// The first call has timed out, but its client cannot replace the report that lists it.
// The second call then appears to close a cycle, and must keep waiting.
func TestAStaleReportYieldsNoVictim(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		stale, c := z.Client, z.DirectClient(fixture.WithDetection)
		a, b := z.MustLock(stale.RLock("a")), z.HoldOuter(c.RLock("b"))
		waiter := fixture.StartWaiter(a.Context(z.Context()), stale.RLock("b"), holdfast.WithWait(3500*time.Millisecond))
		time.Sleep(1500 * time.Millisecond)
		time.AfterFunc(1900*time.Millisecond, func() { injectOnClientKeys(z, faultproxy.DropRequest) })
		<-waiter.Done
		wantStillWaiting(z, fixture.DetectionLimit, b.WaitFor(z.Context(), c.RLock("a")))
	})
}

// The surviving call is not a victim. It acquires the lock when the lease of the crashed
// holder expires.
func TestACycleThroughAKilledProcessEndsWithItsLease(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		crashing, crash := z.CrashableClient()
		c := z.DirectClient(fixture.WithDetection)
		a, b := z.HoldOuter(crashing.RLock("a")), z.HoldOuter(c.RLock("b"))
		a.WaitFor(z.Context(), crashing.RLock("b"))
		time.Sleep(5 * time.Second)
		crash()
		wantStillWaiting(z, 20*time.Second, b.WaitFor(z.Context(), c.RLock("a")))
		if victims := z.Victims(b); len(victims) > 0 {
			t.Errorf("got %v, want the lock", b.Err)
		}
	})
}

// New rejects detection with empty client info, and its error names WithClientInfo.
func TestDeadlockDetectionNeedsClientInfo(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		if _, err := holdfast.New(z.RDB, fixture.WithDetection, holdfast.WithClientInfo("")); !strings.Contains(fmt.Sprint(err), "WithClientInfo") {
			t.Errorf("got %v, want an error that names WithClientInfo", err)
		}
	})
}
