package multilock_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// RemainingTTL reports the lease. When it runs out, the hold ends with ErrLost, and all
// keys expire.
func TestAFixedLeaseAppliesToQuorumAndPlainMembers(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		const lease = 2 * time.Second
		h, err := f.multiWithPlain().TryLock(testContext(t), time.Second, lease)
		wantErr(t, "TryLock", err, nil)
		left, err := f.multiWithPlain().RemainingTTL(testContext(t))
		if err != nil || left < lease/2 || left > lease {
			t.Errorf("RemainingTTL: got %v, %v, want about %v", left, err, lease)
		}
		redistest.Await(t, 2*lease, "the hold ends", h.Done())
		wantErr(t, "Err", h.Err(), holdfast.ErrLost)
		redistest.Eventually(t, lease, "all keys are removed", func() bool { return f.lockedServers() == 0 && countKeys(t, f.servers[0], "plain") == 0 })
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
				_, err := f.multiWithPlain().TryLock(testContext(t), wait, 20*time.Second)
				got <- err
			}()
			select {
			case err := <-got:
				wantErrText(t, "TryLock", err, "did not answer in time")
			case <-time.After(8 * time.Second):
				t.Fatal("TryLock has not returned after 8s, want it to fail before the lease expires")
			}
			redistest.Eventually(t, 5*time.Second, "all members are rolled back", func() bool { return f.lockedServers() == 0 && countKeys(t, f.servers[0], "plain") == 0 })
		}
		close(gate)
		f.injectFault(0, "rlock.renew", faultproxy.Pass)
		h, err := f.multiWithPlain().TryLock(testContext(t), 5*time.Second, 20*time.Second)
		wantErr(t, "TryLock when all servers reply", err, nil)
		mustUnlock(t, h)
		awaitEmpty(t, f.servers...)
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
			h, err := l.Lock(testContext(t), holdfast.WithLease(20*time.Second))
			wantErr(t, "Lock of "+l.Name(), err, nil)
			if h != nil {
				mustUnlock(t, h)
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
		other := mustLock(t, newClient(t, f.servers[0].Addr()).RLock("plain"))
		gate := make(chan struct{})
		f.injectFault(0, "rlock.renew", faultproxy.GateRequest(gate))
		got := make(chan error, 1)
		go func() {
			_, err := f.multiWithPlain().TryLock(testContext(t), 1500*time.Millisecond, 20*time.Second)
			got <- err
		}()
		redistest.Eventually(t, time.Second, "the waiter subscribes for the plain lock", func() bool { return f.hasSubscriber(0) })
		time.Sleep(time.Second) // leaves less than the reply timeout
		mustUnlock(t, other)
		wantErr(t, "TryLock", <-got, holdfast.ErrNotAcquired)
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
		_, err := f.multiWithPlain().TryLock(testContext(t), 0, 20*time.Second)
		wantErrText(t, "TryLock", err, `"plain"`, "READONLY")
		f.servers[0].Do(context.Background(), "REPLICAOF", "NO", "ONE")
	})
}
