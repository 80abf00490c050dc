package locktest

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A Deployment is a set of servers that can fail over. Failover promotes a replica that
// has all the data, and returns a client of only the new master.
type Deployment struct {
	Dial     func() redis.UniversalClient
	Failover func(t *testing.T) *redis.Client
}

// failoverLease outlasts a failover on a busy machine, and is renewed within five seconds.
const failoverLease = 15 * time.Second

// survivesFailover checks that a hold is renewed, reentered and released on the new
// master after a failover that loses no data. Other owners stay excluded, and a waiter
// from before the failover acquires the lock afterwards. An observer continues.
func survivesFailover(f *fixture, failover func(t *testing.T) *redis.Client) {
	name := f.name()
	long := holdfast.WithWatchdogTimeout(failoverLease)
	l := f.lock(name, long)
	h := f.mustLock(l)
	// A failover can take a minute.
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	next := f.lockAsync(ctx, f.lock(name, long))
	f.inspect(name).awaitSubscriber()
	var o *Observer
	if f.hasSingleHolder() {
		o = Observe(f.T, f.observedLock(name))
		o.Want(0, h, "")
	}

	master := failover(f.T)
	onNewMaster := &inspector{f: f, name: name, servers: []redis.UniversalClient{master}, names: f.kind.names(name)}
	if got, want := onNewMaster.countKeys(""), onNewMaster.keysWhenHeld(); got != want {
		f.Fatalf("keys at the new master: got %d, want %d", got, want)
	}
	left := onNewMaster.shortestTTL()
	redistest.Eventually(f.T, failoverLease, "the hold is renewed at the new master", func() bool { return onNewMaster.shortestTTL() > left })
	f.wantErr("the hold", h.Err(), nil)
	f.mustUnlock(f.mustLockWith(h.Context(f.ctx()), l))
	f.wantBusy(f.lock(name))
	select {
	case <-next.done:
		f.Fatalf("the waiter's Lock: got a result (%v) while the lock is held, want it to wait", next.err)
	default:
	}

	f.mustUnlock(h)
	// The waiter may first have to notice its dead subscription.
	f.await(15*time.Second, "the waiter acquires", next.done)
	f.wantErr("Lock", next.err, nil)
	if got, want := onNewMaster.countKeys(""), onNewMaster.keysWhenHeld(); got != want {
		f.Errorf("keys at the new master: got %d, want %d", got, want)
	}
	for o != nil && o.Next(0).Owner != next.hold.Owner() { // it may see the lock free first
	}
	f.mustUnlock(next.hold)
	onNewMaster.wantNoKeys()
}
