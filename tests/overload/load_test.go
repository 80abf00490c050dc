package overload

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// 600 callers keep 0.6 s of work outstanding. All calls succeed, with at most 8% more
// operations than they requested and at most 300 PINGs. A call may wait for three
// iterations of the event loop, which must stay well below the 3 s reply timeout.
func TestCallersSendASaturatedServerFewDuplicates(t *testing.T) {
	t.Parallel()
	const callers, rounds = 600, 2
	const requested = 2 * callers * rounds
	for name, proxied := range map[string]bool{"direct": false, "behind a proxy": true} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			s := newSlowServer(t)
			s.proxied = proxied
			s.setOpTime(time.Millisecond)
			var failed atomic.Int32
			s.forEachJob(callers, func(i int) {
				time.Sleep(time.Duration(i) * 100 * time.Microsecond)
				for range rounds {
					h, err := s.Client.RLock(fixture.JobName(i)).TryLock(t.Context(), time.Minute, time.Minute)
					if err != nil || h.Unlock(t.Context()) != nil {
						failed.Add(1)
					}
				}
			})
			if got := failed.Load(); got > 0 {
				t.Errorf("got %d failed calls, want none", got)
			}
			time.Sleep(5 * time.Second) // for rollbacks
			s.wantAtMost(requested*108/100, 300)
		})
	}
}

// A round of renewals takes the server 0.6 s, which is several retry intervals. All holds
// survive, with at most 20% more renewals than were due and at most 300 PINGs. The first
// failover probe also verifies each hold, unless its renewals are frequent enough.
//
// A round must take less than a third of the shorter lease. Otherwise the server is overloaded,
// and the holds survive only if the scheduler happens to keep each round in one call.
func TestRenewalsSendASlowServerFewDuplicates(t *testing.T) {
	t.Parallel()
	const locks, duration = 100, 7 * time.Second
	for lease, verifications := range map[time.Duration]int{6 * time.Second: locks, 2 * time.Second: 0} {
		redistest.RunVirtual(t, lease.String(), func(t *testing.T) {
			s := newSlowServer(t, holdfast.WithWatchdogTimeout(lease))
			holds := make([]holdfast.Hold, locks)
			s.forEachJob(locks, func(i int) { holds[i] = s.MustLock(s.Client.RLock(fixture.JobName(i))) })
			s.setOpTime(6 * time.Millisecond)
			time.Sleep(duration)
			due := locks * int(duration/(lease/3))
			s.wantAtMost(due*12/10+verifications, 300)
			for _, h := range holds {
				if err := h.Err(); err != nil {
					t.Fatalf("got %v, want an open hold", err)
				}
			}
		})
	}
}

// A verification would add to the load of a server that can barely keep up with the renewals.
func TestTheFirstFailoverProbeVerifiesNoHoldThatIsRenewedSoon(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const locks = 20
		s := newSlowServer(t, holdfast.WithWatchdogTimeout(2*time.Second))
		s.forEachJob(locks, func(i int) { s.MustLock(s.Client.RLock(fixture.JobName(i))) })
		s.setOpTime(0)
		time.Sleep(1600 * time.Millisecond)
		if got := s.received().ops; got != 2*locks {
			t.Errorf("got %d operations, want two renewals for each of %d locks", got, locks)
		}
	})
}

// The client has seen no slow reply yet when a long command delays its renewals. The
// PINGs that precede its retries get their replies together with the renewals, so it
// sends no duplicate.
func TestRenewalsBehindALongCommandAreSentOnce(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const locks, lease = 100, 6 * time.Second
		s := newSlowServer(t, holdfast.WithWatchdogTimeout(lease))
		s.forEachJob(locks, func(i int) { s.MustLock(s.Client.RLock(fixture.JobName(i))) })
		time.Sleep(lease / 4)
		s.setOpTime(time.Millisecond)
		s.runLongCommand(time.Second)
		time.Sleep(500 * time.Millisecond)
		s.wantAtMost(locks, 300)
	})
}

// After a slow reply, the client expects the next one to be slow too. It must not wait
// for it so long that no time is left for a retry. One renewal takes half a lease and the
// next is dropped, but the hold stays valid.
func TestAHoldSurvivesADeadConnectionAfterASlowReply(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease = 3 * time.Second
		s := newSlowServer(t, holdfast.WithWatchdogTimeout(lease))
		h := s.MustLock(s.Client.RLock(fixture.JobName(0)))
		s.setOpTime(1500 * time.Millisecond)
		time.Sleep(lease / 2) // the first renewal is in progress
		s.setOpTime(0)
		var dropped atomic.Bool
		s.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			if c.Runs("rlock.renew") && dropped.CompareAndSwap(false, true) {
				return faultproxy.DropRequest
			}
			return s.receive(c)
		})
		time.Sleep(2 * lease)
		if !dropped.Load() {
			t.Error("got no renewal after the slow one, want one that the proxy drops")
		}
		s.WantError("Err", h.Err(), nil)
	})
}

// Every caller gets DeadlineExceeded before the reply. That costs an acquire and two
// releases: one immediately, and one when the acquire has returned. The server receives
// at most 20% more operations than that and at most 300 PINGs, and no lock stays held.
func TestRollbacksSendASlowServerFewDuplicates(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const callers = 200
		s := newSlowServer(t)
		s.setOpTime(5 * time.Millisecond)
		go s.runLongCommand(100 * time.Millisecond)
		time.Sleep(time.Millisecond)
		s.forEachJob(callers, func(i int) {
			ctx, cancel := context.WithTimeout(t.Context(), 80*time.Millisecond)
			defer cancel()
			_, err := s.Client.RLock(fixture.JobName(i)).Lock(ctx)
			s.WantError("Lock", err, context.DeadlineExceeded)
		})
		time.Sleep(20 * time.Second)
		s.wantAtMost(3*callers*12/10, 300)
		if left, err := s.Server.Do(t.Context(), "KEYS", "job:*").Slice(); err != nil || len(left) > 0 {
			t.Errorf("got the keys %v and the error %v, want neither", left, err)
		}
	})
}

// Far more calls need a duplicate than the retry budget initially allows. The budget must
// not slow their recovery once a new connection responds. All 600 calls succeed within a
// second.
func TestManyCallsOnDeadConnectionsRecoverWithinASecond(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const callers = 600
		s := newSlowServer(t)
		s.killConnections()
		start := time.Now()
		s.forEachJob(callers, func(i int) {
			_, err := s.Client.RLock(fixture.JobName(i)).IsLocked(s.Ctx())
			s.WantError("IsLocked", err, nil)
		})
		if got := time.Since(start); got > time.Second {
			t.Errorf("the calls took %v, want at most 1s", got)
		}
	})
}
