package quorum_test

import (
	"errors"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// aloneAndNested runs test on three servers, for a quorum lock and for a multi lock with one.
func aloneAndNested(t *testing.T, test func(f *loadFixture, open func(groups.Process) holdfast.Lock)) {
	t.Parallel()
	for name, open := range map[string]func(groups.Process) holdfast.Lock{
		"alone":  func(p groups.Process) holdfast.Lock { return p.Quorum("orders") },
		"nested": func(p groups.Process) holdfast.Lock { return p[0].MultiLock(p.Quorum("orders"), p.Quorum("users")) },
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			f := newLoadFixture(t, 3, ms)
			defer f.Stop()
			test(f, open)
		})
	}
}

// requireReplicas makes a server refuse writes, unless n is 0.
func (f *loadFixture) requireReplicas(server, n int) {
	f.Servers[server].Do(f.Context(), "CONFIG", "SET", "min-replicas-to-write", n)
}

func TestAQuorumReentryWaitsOnlyForItsOwnMembers(t *testing.T) {
	aloneAndNested(t, func(f *loadFixture, open func(groups.Process) holdfast.Lock) {
		lock := open(f.NewProcess())
		f.leaveStaleKey(2, "orders")
		outer := groups.MustLock(f.T, lock)
		reenter := func(wait time.Duration) error {
			return lock.Do(outer.Context(f.Context()), f.Work(ms), holdfast.WithWait(wait))
		}
		f.requireReplicas(1, 1)
		if err := reenter(300 * ms); !errors.Is(err, holdfast.ErrUnavailable) {
			f.Errorf("during the outage: got %v, want ErrUnavailable", err)
		}
		time.AfterFunc(time.Second, func() { f.requireReplicas(1, 0) })
		if err := reenter(3 * time.Second); err != nil {
			f.Errorf("got %v, want nil", err)
		}
		groups.MustUnlock(f.T, outer)
	})
}

func TestARecoveryDelaySuspendsTheRetryPolicyOnlyIfItsEndGivesAMajority(t *testing.T) {
	aloneAndNested(t, func(f *loadFixture, open func(groups.Process) holdfast.Lock) {
		lock := open(f.NewProcess(holdfast.WithRecoveryDelay(15*time.Second), holdfast.WithWatchdogTimeout(5*time.Second),
			holdfast.WithRetry(func() backoff.BackOff { return backoff.WithMaxRetries(backoff.NewConstantBackOff(50*ms), 2) })))
		callConcurrently := func(want error, within time.Duration) {
			for range 3 {
				f.Callers.Go(func() {
					start := time.Now()
					if err := lock.Do(f.Context(), f.Work(ms)); !errors.Is(err, want) || time.Since(start) > within {
						f.Errorf("got %v after %v, want %v within %v", err, time.Since(start), want, within)
					}
				})
			}
			f.Callers.Wait()
		}
		f.requireReplicas(1, 1)
		f.requireReplicas(2, 1)
		callConcurrently(holdfast.ErrUnavailable, 2*time.Second)
		f.requireReplicas(1, 0)
		f.Servers[1].SetRoundTrip(20 * ms) // the other replies already rule out a majority
		callConcurrently(nil, 20*time.Second)
	})
}
