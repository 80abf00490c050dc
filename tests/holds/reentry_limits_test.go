package holds

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// An openFunc opens the same lock each time, with the given options.
type openFunc func(...holdfast.LockOption) holdfast.Lock

// forEachReentrantType runs test for each type, with clients that have maxHoldOptions. The
// members of a composite lock have different clients, so they are acquired separately.
func forEachReentrantType(t *testing.T, test func(z *fixture.Env, open openFunc)) {
	t.Parallel()
	for _, kind := range []string{"plain", "fair", "fenced", "read", "write", "multi", "quorum"} {
		redistest.RunVirtual(t, kind, func(t *testing.T) {
			z := fixture.New(t)
			c := z.Clients(3, maxHoldOptions...)
			test(z, func(opts ...holdfast.LockOption) holdfast.Lock {
				first, second := c[0].RLock("orders", opts...), c[1].RLock("orders1", opts...)
				return map[string]holdfast.Lock{
					"plain":  first,
					"fair":   c[0].FairLock("orders", opts...),
					"fenced": c[0].FencedLock("orders", opts...),
					"read":   c[0].ReadWriteLock("orders", opts...).ReadLock(),
					"write":  c[0].ReadWriteLock("orders", opts...).WriteLock(),
					"multi":  c[0].MultiLock(first, second),
					"quorum": c[0].RedLock(first, second, c[2].RLock("orders2", opts...)),
				}[kind]
			})
		})
	}
}

func mustReenter(z *fixture.Env, outer holdfast.Hold, l holdfast.Lock, opts ...holdfast.AcquireOption) holdfast.Hold {
	z.Helper()
	h, err := l.Lock(outer.Context(z.Context()), opts...)
	if err != nil {
		z.Fatalf("reentry: got %v, want no error", err)
	}
	return h
}

// wantLoss unlocks h, and fails the test unless it was lost for the given reason.
func wantLoss(z *fixture.Env, what string, h holdfast.Hold, reason string) {
	z.Helper()
	if err := h.Unlock(z.Ctx()); !strings.HasSuffix(fmt.Sprint(err), "hold lost: "+reason) {
		z.Fatalf("%s: got %v, want a loss because %s", what, err, reason)
	}
}

const maxHoldReason = "it reached its maximum hold time"

// Work that never ends keeps calling a helper that reenters its lock.
func TestRepeatedReentryCannotEscapeAMaxHold(t *testing.T) {
	forEachReentrantType(t, func(z *fixture.Env, open openFunc) {
		for _, test := range []struct {
			outer, nested time.Duration // the fixed leases
			reason        string
		}{
			{0, 0, maxHoldReason},
			{0, time.Hour, maxHoldReason},
			{time.Second, 0, "its fixed lease of 1s expired, and so did a longer lease that it shared through reentry"},
		} {
			outer := z.MustLock(open(), holdfast.WithLease(test.outer))
			for range 4 {
				z.MustUnlock(mustReenter(z, outer, open(), holdfast.WithLease(test.nested)))
				time.Sleep((maxHoldEnd + fixture.Slack) / 4)
			}
			z.WantNoKeys("orders", "orders?")
			wantLoss(z, fmt.Sprintf("leases of %v and %v", test.outer, test.nested), outer, test.reason)
		}
	})
}

// The limit stays with a nested hold even if the outer hold is unlocked first.
func TestANestedHoldInheritsTheMaxHold(t *testing.T) {
	forEachReentrantType(t, func(z *fixture.Env, open openFunc) {
		for _, limit := range []time.Duration{0, time.Hour} {
			outer := z.MustLock(open(), holdfast.WithMaxHold(2*time.Second))
			nested := mustReenter(z, outer, open(holdfast.WithRenewedLease(time.Minute)), holdfast.WithMaxHold(limit))
			z.MustUnlock(outer)
			time.Sleep(4 * time.Second)
			z.WantError("in the last lease", nested.Err(), nil)
			time.Sleep(time.Second)
			wantLoss(z, fmt.Sprint("a nested limit of ", limit), nested, maxHoldReason)
		}
	})
}

// Work under a fixed lease may not watch its context, so the lock stays until it is unlocked.
func TestANestedFixedLeaseIsLostAtTheMaxHoldButStaysLocked(t *testing.T) {
	forEachReentrantType(t, func(z *fixture.Env, open openFunc) {
		outer := z.MustLock(open())
		nested := mustReenter(z, outer, open(), holdfast.WithLease(time.Hour))
		time.Sleep(maxHoldEnd + fixture.Slack)
		wantLoss(z, "the outer hold", outer, maxHoldReason)
		if got := z.TTL(); got < 59*time.Minute {
			z.Errorf("got a TTL of %v, want the rest of the fixed lease", got)
		}
		wantLoss(z, "the nested hold", nested, maxHoldReason)
		redistest.AwaitCleanup(z, z.RDB, "orders")
	})
}

// The client's limit applies to the nested calls here, but not to the outer holds.
func TestANestedMaxHoldDoesNotShortenTheOuterHold(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.DirectClient(maxHoldOptions...)
		holds := []holdfast.Hold{
			z.MustLock(c.RLock("unlimited"), holdfast.WithMaxHold(0)),
			z.MustLock(c.RLock("longer"), holdfast.WithMaxHold(time.Hour)),
			z.MustLock(c.RLock("fixed"), holdfast.WithLease(time.Hour)),
			z.MustLock(c.RLock("extended")),
		}
		z.WantError("Extend", holds[3].Extend(z.Ctx(), time.Hour), nil)
		for range 2 {
			for _, h := range holds {
				mustReenter(z, h, c.RLock(h.Name()))
			}
			time.Sleep(maxHoldEnd + time.Second)
		}
	})
}

// A nested quorum hold replaces a majority of the members that it has reentered.
func TestRestoredQuorumMembersKeepAnInheritedMaxHold(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.Clients(3, holdfast.WithWatchdogTimeout(3*time.Second))
		lock := z.Client.RedLock(c[0].RLock("a"), c[1].RLock("b"), c[2].RLock("c"))
		nested := mustReenter(z, z.MustLock(lock, holdfast.WithMaxHold(9*time.Second)), lock)
		for _, member := range []string{"a", "b"} {
			z.Exec("DEL", member)
			time.Sleep(4 * time.Second)
		}
		z.WantError("within the limit", nested.Err(), nil)
		time.Sleep(4*time.Second + fixture.Slack)
		wantLoss(z, "a lease after the limit", nested, maxHoldReason)
	})
}

// A fixed lease overrides a shorter limit, so nested work that begins in time is renewed.
func TestAReentryLateInALongFixedLeaseGetsItsLease(t *testing.T) {
	forEachReentrantType(t, func(z *fixture.Env, open openFunc) {
		outer := z.MustLock(open(), holdfast.WithLease(2*maxHoldEnd))
		time.Sleep(2*maxHoldEnd - time.Second)
		nested := mustReenter(z, outer, open())
		time.Sleep(2 * time.Second)
		z.WantError("after the outer lease", nested.Err(), nil)
		time.Sleep(maxHoldEnd)
		wantLoss(z, "the nested hold", nested, maxHoldReason)
	})
}
