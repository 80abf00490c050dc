package quorum_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// RemainingTTL reports the lease. When it runs out, the hold ends with ErrLost, and all
// keys expire.
func TestAFixedLeaseAppliesToQuorumAndPlainMembers(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		const lease = 2 * time.Second
		h, err := f.multiWithPlain().TryLock(groups.TestContext(t), time.Second, lease)
		groups.WantErr(t, "TryLock", err, nil)
		left, err := f.multiWithPlain().RemainingTTL(groups.TestContext(t))
		if err != nil || left < lease/2 || left > lease {
			t.Errorf("RemainingTTL: got %v, %v, want about %v", left, err, lease)
		}
		redistest.Await(t, 2*lease, "the hold ends", h.Done())
		groups.WantErr(t, "Err", h.Err(), holdfast.ErrLost)
		redistest.Eventually(t, lease, "all keys are removed", func() bool { return f.lockedServers() == 0 && groups.CountKeys(t, f.servers[0], "plain") == 0 })
	})
}

// Once all members are held, their fixed leases are restarted. If a server does not reply
// to that, TryLock rolls back and fails without waiting for the lease to expire. It
// succeeds once the server replies again.
func TestAnUnansweredLeaseRestartFailsTryLockEarly(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		gate := make(chan struct{})
		f.injectFault(0, "rlock.renew", faultproxy.GateRequest(gate))
		for _, wait := range []time.Duration{0, time.Second} {
			got := make(chan error, 1)
			go func() {
				_, err := f.multiWithPlain().TryLock(groups.TestContext(t), wait, 20*time.Second)
				got <- err
			}()
			select {
			case err := <-got:
				groups.WantErrText(t, "TryLock", err, "did not answer in time")
			case <-time.After(8 * time.Second):
				t.Fatal("TryLock has not returned after 8s, want it to fail before the lease expires")
			}
			redistest.Eventually(t, 5*time.Second, "all members are rolled back", func() bool { return f.lockedServers() == 0 && groups.CountKeys(t, f.servers[0], "plain") == 0 })
		}
		close(gate)
		f.injectFault(0, "rlock.renew", faultproxy.Pass)
		h, err := f.multiWithPlain().TryLock(groups.TestContext(t), 5*time.Second, 20*time.Second)
		groups.WantErr(t, "TryLock when all servers reply", err, nil)
		groups.MustUnlock(t, h)
		groups.AwaitEmpty(t, f.servers...)
	})
}

// No server replies to the restart of the fixed lease for 5 s. Lock then succeeds, even
// if the quorum lock is the only member.
func TestLockRetriesAnUnansweredLeaseRestart(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		for _, l := range []holdfast.Lock{f.multiWithPlain(), f.clients[0].MultiLock(f.lock)} {
			gate := make(chan struct{})
			for i := range f.proxies {
				f.injectFault(i, "rlock.renew", faultproxy.GateRequest(gate))
			}
			time.AfterFunc(5*time.Second, func() {
				for i := range f.proxies {
					f.injectFault(i, "rlock.renew", faultproxy.Pass)
				}
				close(gate)
			})
			h, err := l.Lock(groups.TestContext(t), holdfast.WithLease(20*time.Second))
			groups.WantErr(t, "Lock of "+l.Name(), err, nil)
			if h != nil {
				groups.MustUnlock(t, h)
			}
		}
	})
}

// The wait ends while the restart of the fixed leases is unanswered. The plain member was
// busy for most of the wait, so the error is ErrNotAcquired.
func TestAWaitThatEndsDuringALeaseRestartReportsEarlierContention(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		other := groups.MustLock(t, groups.NewClient(t, f.servers[0].Addr()).RLock("plain"))
		gate := make(chan struct{})
		f.injectFault(0, "rlock.renew", faultproxy.GateRequest(gate))
		got := make(chan error, 1)
		go func() {
			_, err := f.multiWithPlain().TryLock(groups.TestContext(t), 1500*time.Millisecond, 20*time.Second)
			got <- err
		}()
		redistest.Eventually(t, time.Second, "the waiter subscribes for the plain lock", func() bool { return f.hasSubscriber(0) })
		time.Sleep(time.Second) // leaves less than the reply timeout
		groups.MustUnlock(t, other)
		groups.WantErr(t, "TryLock", <-got, holdfast.ErrNotAcquired)
		close(gate)
	})
}

// A server becomes a replica between the acquire and the restart of the fixed lease.
// TryLock fails with the READONLY error, and names the plain member.
func TestAnErrorReplyToALeaseRestartIsReturned(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		var replica atomic.Bool
		demoted := make(chan struct{})
		f.proxies[0].Decide(func(cmd faultproxy.Command) faultproxy.Decision {
			if !cmd.Runs("rlock.renew") {
				return faultproxy.Pass
			}
			if replica.CompareAndSwap(false, true) {
				go func() {
					defer close(demoted)
					f.servers[0].Do(context.Background(), "REPLICAOF", "127.0.0.1", "1")
				}()
			}
			// "plain" and a quorum member are both renewed on this server, in either order.
			return faultproxy.GateRequest(demoted)
		})
		_, err := f.multiWithPlain().TryLock(groups.TestContext(t), 0, 20*time.Second)
		groups.WantErrText(t, "TryLock", err, `"plain"`, "READONLY")
		f.servers[0].Do(context.Background(), "REPLICAOF", "NO", "ONE")
	})
}
