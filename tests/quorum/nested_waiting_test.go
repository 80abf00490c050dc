package quorum_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// The plain lock stays free during the wait for the quorum lock, and vice versa. Lock
// succeeds once both are free.
func TestAMultiLockWithAQuorumMemberHoldsNothingWhileItWaits(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		other := groups.MustLock(t, f.clients[1].RedLock(f.direct...))
		// A waiter subscribes only if it can acquire no member.
		redistest.Eventually(t, 5*time.Second, "the other owner holds all members", func() bool { return f.lockedServers() == 3 })
		ctx := groups.TestContext(t)
		got := make(chan holdfast.Hold, 1)
		go func() {
			h, err := f.multiWithPlain().Lock(ctx)
			if err != nil {
				t.Error(err)
			}
			got <- h
		}()
		// It subscribes on at least two busy servers.
		redistest.Eventually(t, 5*time.Second, "the waiter subscribes", func() bool { return f.hasSubscriber(1) || f.hasSubscriber(2) })
		plain := groups.NewClient(t, f.servers[0].Addr()).RLock("plain")
		h := groups.MustLock(t, plain)
		groups.MustUnlock(t, other)
		redistest.Eventually(t, 5*time.Second, "the waiter subscribes for the plain lock", func() bool {
			channels, _ := f.servers[0].Do(ctx, "PUBSUB", "CHANNELS", "redisson_lock__channel:{plain}").Val().([]any)
			return len(channels) > 0
		})
		// The last release may be late.
		redistest.Eventually(t, 5*time.Second, "the quorum lock is released during that wait", func() bool { return f.lockedServers() == 0 })
		groups.MustUnlock(t, h)
		if h := <-got; h != nil {
			groups.MustUnlock(t, h)
		}
		groups.AwaitEmpty(t, f.servers...)
	})
}

// When the quorum lock becomes free, the plain lock is busy until the wait ends.
func TestWaitingForAQuorumAndThenAPlainMemberEndsWithErrNotAcquired(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		other := groups.MustLock(t, f.clients[1].RedLock(f.direct...))
		redistest.Eventually(t, 5*time.Second, "the other owner holds all members", func() bool { return f.lockedServers() == 3 })
		got := make(chan error, 1)
		go func() {
			_, err := f.multiWithPlain().TryLock(groups.TestContext(t), 2*time.Second, 0)
			got <- err
		}()
		// It subscribes on at least two busy servers.
		redistest.Eventually(t, 5*time.Second, "the waiter subscribes", func() bool { return f.hasSubscriber(1) || f.hasSubscriber(2) })
		h := groups.MustLock(t, groups.NewClient(t, f.servers[0].Addr()).RLock("plain"))
		groups.MustUnlock(t, other)
		groups.WantErr(t, "TryLock", <-got, holdfast.ErrNotAcquired)
		groups.MustUnlock(t, h)
	})
}

// The plain member is busy for most of the wait, which then ends during an unanswered
// round (one attempt on all servers) of the quorum lock. The interrupted round proves
// nothing about the servers, so the error is ErrNotAcquired.
func TestAWaitThatEndsInTheFirstQuorumRoundReportsEarlierContention(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		other := groups.MustLock(t, groups.NewClient(t, f.servers[0].Addr()).RLock("plain"))
		got := make(chan error, 1)
		go func() {
			_, err := f.multiWithPlain().TryLock(groups.TestContext(t), 1500*time.Millisecond, 0)
			got <- err
		}()
		redistest.Eventually(t, time.Second, "the waiter subscribes", func() bool { return f.hasSubscriber(0) })
		gate := make(chan struct{})
		for i := range f.proxies {
			f.injectFault(i, "orders", faultproxy.Gate(gate))
		}
		time.Sleep(time.Second) // leaves less than a round's timeout
		groups.MustUnlock(t, other)
		groups.WantErr(t, "TryLock", <-got, holdfast.ErrNotAcquired)
		close(gate)
	})
}

// The plain member was busy at first, but then a whole round of the quorum lock timed
// out. If the call is canceled before the next round, the error must not blame another
// owner.
func TestCancellationAfterAnUnansweredQuorumRoundDoesNotReportContention(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		for range 3 {
			other := groups.MustLock(t, groups.NewClient(t, f.servers[0].Addr()).RLock("plain"))
			gate := make(chan struct{})
			got := make(chan error, 1)
			ctx, cancel := context.WithCancel(context.Background())
			go func() {
				_, err := f.multiWithPlain().Lock(ctx)
				got <- err
			}()
			redistest.Eventually(t, 5*time.Second, "the waiter subscribes for the plain lock", func() bool { return f.hasSubscriber(0) })
			for _, i := range []int{1, 2} {
				f.injectFault(i, "orders", faultproxy.GateRequest(gate))
			}
			groups.MustUnlock(t, other)
			redistest.Eventually(t, 5*time.Second, "the round has one vote", func() bool { return groups.CountKeys(t, f.servers[0], "orders") == 1 })
			// The next round follows the rollback within milliseconds, which Eventually would miss.
			for end := time.Now().Add(5 * time.Second); groups.CountKeys(t, f.servers[0], "orders") == 1 && time.Now().Before(end); {
				time.Sleep(ms)
			}
			cancel()
			err := <-got
			if strings.Contains(err.Error(), "another owner") {
				t.Errorf("got %v, want an error about the unresponsive servers", err)
			}
			close(gate)
			for i := range f.proxies {
				f.injectFault(i, "orders", faultproxy.Pass)
			}
		}
	})
}

// A caller waits for the plain lock behind a multi lock of the same client. It must not
// have to wait for an unresponsive server of the multi lock's quorum member.
func TestALocalWaiterBehindAMultiLockIsNotDelayedByAQuorumServer(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		gate := make(chan struct{})
		f.blackHole(true, 2)
		groups.MustUnlock(t, groups.MustLock(t, f.lock)) // marks server 2 as unresponsive
		f.blackHole(false, 2)
		other := groups.MustLock(t, groups.NewClient(t, f.servers[0].Addr()).RLock("plain"))
		first := make(chan holdfast.Hold, 1)
		go func() {
			h, err := f.multiWithPlain().Lock(groups.TestContext(t))
			if err != nil {
				t.Error(err)
			}
			first <- h
		}()
		redistest.Eventually(t, 5*time.Second, "the waiter subscribes for the plain lock", func() bool { return f.hasSubscriber(0) })
		f.injectFault(2, "orders", faultproxy.Gate(gate))
		second := make(chan struct{})
		go func() {
			defer close(second)
			if h, err := f.clients[0].RLock("plain").Lock(groups.TestContext(t)); err != nil {
				t.Error(err)
			} else {
				groups.MustUnlock(t, h)
			}
		}()
		time.Sleep(100 * time.Millisecond) // until the second caller is queued
		groups.MustUnlock(t, other)
		groups.MustUnlock(t, <-first)
		// The bound is shorter than server 2's read timeout.
		redistest.Await(t, groups.ReadTimeout-100*time.Millisecond, "the second caller acquires", second)
		close(gate)
	})
}

// The deadline passes during a round that gets no replies. The error is both
// DeadlineExceeded and ErrNotAcquired, and still names the members that the previous
// round found busy.
func TestAnInterruptedQuorumRoundKeepsTheBusyMembersInTheError(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		held := []holdfast.Hold{groups.MustLock(t, f.direct[0]), groups.MustLock(t, f.direct[1])}
		gate := 0 // the member for which the call waits
		if f.proxies[1].Addr() < f.proxies[0].Addr() {
			gate = 1
		}

		// The round times out after the deadline, but before the context is done.
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond+afterRoundTimeout)
		defer cancel()
		late := lateContext{ctx, time.Now().Add(200 * time.Millisecond)}
		got := make(chan error, 1)
		go func() {
			_, err := f.clients[0].MultiLock(f.lock).Lock(late)
			got <- err
		}()
		time.Sleep(100 * time.Millisecond) // for the contended rounds
		defer f.delayAcquireReplies(1-gate, 2)()
		groups.MustUnlock(t, held[gate])
		redistest.Eventually(t, 100*time.Millisecond, "a round starts before the deadline", func() bool {
			return len(f.proxies[2].Log()) > 0
		})

		err := <-got
		groups.WantErr(t, "Lock", err, context.DeadlineExceeded)
		groups.WantErr(t, "Lock", err, holdfast.ErrNotAcquired)
		// The free member may be one of them, if a round found it still locked by the previous one.
		if got := strings.Count(err.Error(), `member "orders" on `); got < 2 {
			t.Errorf("Lock: got %d members in the error %q, want the majority that was busy", got, err)
		}
	})
}

// A lateContext is done some time after its deadline. In real time that gap is the
// latency of a timer, which virtual time does not have.
type lateContext struct {
	context.Context
	deadline time.Time
}

func (c lateContext) Deadline() (time.Time, bool) { return c.deadline, true }
