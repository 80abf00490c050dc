package waiting

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

var withLimitedRetries = holdfast.WithRetry(pauses(uint64(retryLimit/retryPause), retryPause))

// startCalls starts n calls, a millisecond apart, that wait for 20 s.
func startCalls(z *fixture.Env, n int, acquire fixture.AcquireFunc) (calls []*fixture.Waiter) {
	for range n {
		calls = append(calls, z.StartAcquire(acquire, holdfast.WithWait(20*time.Second)))
		time.Sleep(time.Millisecond)
	}
	return calls
}

func TestTheRetryPolicyEndsConcurrentCallsOfEveryType(t *testing.T) {
	forEachType(t, allTypes, func(z *fixture.Env, kind string) {
		p := newProcess(z, 0, withLimitedRetries)
		p.down.Store(2)
		start := time.Now()
		for _, w := range startCalls(z, 20, p.open(kind)) {
			wantFailure(z, w, holdfast.ErrUnavailable, start, retryLimit, 2*retryLimit)
		}
	})
}

// The calls are queued at the gate when the majority fails. Once they have noticed, only
// one of them retries.
func TestQueuedQuorumCallsShareTheirFailedRounds(t *testing.T) {
	forEachType(t, quorumTypes, func(z *fixture.Env, kind string) {
		const limit = 10 * retryPause
		occupy(z, kind)
		p := newProcess(z, 0, holdfast.WithRetry(pauses(10, retryPause)))
		calls := startCalls(z, 20, p.open(kind))
		time.Sleep(200 * time.Millisecond)
		p.down.Store(2)
		start := time.Now()
		time.Sleep(3 * retryPause)
		p.failed.Store(0)
		time.Sleep(6 * retryPause)
		if n := p.failed.Load(); n > 40 {
			z.Errorf("got %d commands during 6 pauses, want at most 40", n)
		}
		for _, w := range calls {
			wantFailure(z, w, holdfast.ErrUnavailable, start, limit, limit+4*retryPause)
		}
	})
}

// Without the longer pauses, five rounds of half a lease would take 2.5 s and overload slow
// servers.
func TestAQuorumLockSlowsDownAfterTimeouts(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		acquire := newProcess(z, 0, holdfast.WithRetry(pauses(4, time.Millisecond))).open("quorum")
		z.Proxy.BlackHole(true)
		defer z.Proxy.BlackHole(false)
		wantFailure(z, z.StartAcquire(acquire, holdfast.WithLease(time.Second)), holdfast.ErrUnavailable, time.Now(), 2550*time.Millisecond, 12*time.Second)
	})
}

// Neither contention nor a failing minority counts, and short outages do not add up.
func TestOnlyAFailingMajorityUsesUpARetryPolicy(t *testing.T) {
	forEachType(t, quorumTypes, func(z *fixture.Env, kind string) {
		holder, p := occupy(z, kind), newProcess(z, 0, withLimitedRetries)
		p.down.Store(2)
		calls := startCalls(z, 3, p.open(kind))
		time.Sleep(retryLimit - retryPause/2)
		p.down.Store(1)
		time.Sleep(2 * retryLimit)
		p.down.Store(2)
		z.MustUnlock(holder)
		time.Sleep(retryLimit - retryPause)
		p.down.Store(1)
		wantAllAcquire(z, calls)
	})
}

// wantAllAcquire checks that the calls acquire one at a time, in any order.
func wantAllAcquire(z *fixture.Env, calls []*fixture.Waiter) {
	z.Helper()
	done := make(chan *fixture.Waiter, len(calls))
	for _, w := range calls {
		go func() { <-w.Done; done <- w }()
	}
	for range calls {
		w := <-done
		z.WantError("Lock", w.Err, nil)
		if time.Sleep(30 * time.Millisecond); len(done) > 0 {
			z.Fatal("another call returned during a hold")
		}
		z.MustUnlock(w.Hold)
	}
}
