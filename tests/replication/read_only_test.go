package replication

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A replica's data may be outdated, so it must not decide whether a lock is free or held.
// Every acquire and ForceUnlock fails with READONLY, within its time limit. The hold on
// the master is not affected.
func TestAcquiresOnAReplicaFailWithReadOnly(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		replica := redistest.Start(t, "--replicaof", "127.0.0.1", strconv.Itoa(z.Server.Port))
		c := z.NewClient(z.Dial(replica.Addr()))
		held := z.MustLock(z.Client.RLock("busy orders"))
		redistest.AwaitServer(z, "the replica follows", func() bool {
			return replica.Do(z.Ctx(), "EXISTS", "busy orders").Val() == int64(1)
		})
		for _, name := range []string{"free orders", "busy orders"} {
			l := c.RLock(name)
			for _, limit := range []time.Duration{0, 300 * time.Millisecond} {
				start := time.Now()
				_, err := l.TryLock(z.Ctx(), limit, 0)
				z.WantRefusal(fmt.Sprintf("TryLock(%v) of %s", limit, name), err, "READONLY")
				z.WantWithin(limit, "TryLock", start)
			}
			ctx, cancel := context.WithTimeout(z.Ctx(), 200*time.Millisecond)
			_, err := l.Lock(ctx)
			cancel()
			z.WantRefusal("Lock of "+name, err, "READONLY")
			z.WantError("Lock of "+name, err, context.DeadlineExceeded)
			_, err = l.ForceUnlock(z.Ctx())
			z.WantRefusal("ForceUnlock of "+name, err, "READONLY")
		}
		z.WantError("the hold on the master", held.Err(), nil)
		z.MustUnlock(held)
	})
}

// A replica refuses ForceUnlock with READONLY and then becomes unresponsive. The error
// must include that reply, not only the later timeout.
func TestAnErrorReplyIsReportedEvenIfTheRetryTimesOut(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		makeReadOnly(z, z.Server)
		_, err := z.Lock.TryLock(z.Ctx(), 0, 0) // also loads the scripts
		z.WantRefusal("TryLock", err, "READONLY")
		open := make(chan struct{})
		defer close(open)
		var sends atomic.Int32
		z.Proxy.Decide(func(cmd faultproxy.Command) faultproxy.Decision {
			if cmd.Name == "EVALSHA" && sends.Add(1) > 1 {
				return faultproxy.GateRequest(open)
			}
			return faultproxy.Pass
		})
		_, err = z.Lock.ForceUnlock(z.Ctx())
		z.WantRefusal("ForceUnlock", err, "READONLY")
		if n := sends.Load(); n < 2 {
			t.Errorf("sends: got %d, want at least 2", n)
		}
	})
}

// When a master becomes a replica, a hold is lost within its lease and a waiter keeps
// waiting. The waiter acquires once the server is a master again.
func TestADemotedMasterEndsHoldsAndGrantsNoLock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease = 2 * time.Second
		z := fixture.New(t, holdfast.WithWatchdogTimeout(lease))
		master := redistest.Start(t)
		h := z.MustLock(z.Lock)
		w := z.StartSubscribedWaiter(z.Other)
		z.Exec("REPLICAOF", "127.0.0.1", strconv.Itoa(master.Port))
		z.Await(lease, "the hold is lost", h.Done())
		z.WantError("the hold", h.Err(), holdfast.ErrLost)
		select {
		case <-w.Done:
			z.Errorf("the waiter returned %v on a replica, want it to keep waiting", w.Err)
		default:
		}
		z.Exec("REPLICAOF", "NO", "ONE")
		z.AwaitAndUnlock(6*time.Second, w)
	})
}
