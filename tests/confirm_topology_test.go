package tests

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// These tests check that what a client has learned about one server does not decide for
// the server that has the lock later.

func TestADelayEndsWhenTheEndpointMovesToASettledServer(t *testing.T) {
	forAcquirers(t, func(z *hazard, open acquirer) {
		settled := redistest.Start(z)
		z.settle(func() *holdfast.Client { return z.connectTo(settled, withDelay) }, settled)
		time.AfterFunc(2500*time.Millisecond, func() { z.proxy.Redirect(settled.Addr()) })
		z.mustUnlock(z.mustAcquire(open(z.client), holdfast.WithWait(4500*time.Millisecond)))
	})
}

// The new server's delay starts with the first attempt that reaches it.
func TestTheDelaysOfTwoServersDoNotAddUp(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z, next := newHazard(t, withDelay), redistest.Start(t)
		w := wait(context.Background(), z.lock)
		time.Sleep(5500 * time.Millisecond)
		z.proxy.Redirect(next.Addr())
		moved := time.Now()
		z.gets(recoveryDelay+2*time.Second, w)
		if waited := time.Since(moved); waited < recoveryDelay {
			t.Errorf("got the lock %v after the move, want it after %v", waited, recoveryDelay)
		}
	})
}

func TestAnEndpointThatBecomesAProxyIsRefused(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		proxy := newSharded(t, redistest.ShardProxy{})
		z := newHazard(t, withDelay)
		z.awaitRecovery()
		z.mustUnlock(z.mustLock(z.lock))
		z.proxy.Redirect(proxy.addr)
		z.wantRefused(z.lock.Lock, "proxy")
	})
}

// twoMasters returns the master of "orders", and another one.
func (z *clustered) twoMasters() (ofOrders, other *redistest.Server) {
	ofOrders = z.cluster.MasterOf("orders")
	for i := 0; other == nil || other == ofOrders; i++ {
		other = z.cluster.MasterOf(fmt.Sprint(i))
	}
	return ofOrders, other
}

// connectWithOldMap returns a client that reloads its slot map only when it has a reason.
func (z *clustered) connectWithOldMap(opts ...holdfast.Option) *holdfast.Client {
	return z.newClient(z.cluster.Client(z, func(o *redis.ClusterOptions) { o.ClusterStateReloadInterval = time.Hour }), opts...)
}

func TestALockFollowsItsSlotOutOfADelay(t *testing.T) {
	t.Parallel()
	z := newClustered(t, 2, 0)
	from, to := z.twoMasters()
	long := holdfast.WithRecoveryDelay(time.Hour)
	z.settle(func() *holdfast.Client { return z.connect(long) }, to)
	busy, idle := z.connectWithOldMap(long), z.connectWithOldMap(long)
	_, err := idle.RLock("orders").IsLocked(z.ctx()) // loads the slot map
	z.want("IsLocked", err, nil)
	_, err = busy.RLock("orders").Lock(z.ctx(), singleAttempt)
	z.wantUnavailable("before the move", err, "recovery delay")

	slot := keys.Slot("orders")
	z.want("BeginMove", z.cluster.BeginMove(z.ctx(), slot, from, to), nil)
	_, err = busy.RLock("orders").Lock(z.ctx(), singleAttempt)
	z.wantUnavailable("during the move", err, "recovery delay")

	z.want("FinishMove", z.cluster.FinishMove(z.ctx(), slot, from, to), nil)
	z.mustUnlock(z.mustLock(busy.RLock("orders"), singleAttempt))
	z.mustUnlock(z.mustLock(idle.RLock("orders"), singleAttempt))
}

func TestALockFollowsItsSlotAwayFromANodeThatRefuses(t *testing.T) {
	t.Parallel()
	z := newClustered(t, 2, 0)
	from, to := z.twoMasters()
	z.settle(func() *holdfast.Client { return z.connect(withDelay) }, from, to)
	z.do(from, "ACL", "SETUSER", "default", "-time")
	lock := z.connectWithOldMap(withDelay).RLock("orders")
	z.wantRefused(lock.Lock, "TIME")
	z.cluster.MoveSlot(t, keys.Slot("orders"), from, to)
	redistest.Eventually(t, patience, "the lock is granted", func() bool {
		return lock.Do(z.ctx(), func(context.Context) error { return nil }) == nil
	})
}

// With a fixed hash tag, all markers are in the migrating slot, and another one would only
// have a delay of its own.
func TestAClientKeepsItsMarkerIfAllAreInOneSlot(t *testing.T) {
	t.Parallel()
	z := newClustered(t, 2, 0)
	from, to := z.twoMasters()
	connect := func() *holdfast.Client { return z.connect(withDelay, withPrefix("{orders}")) }
	z.settle(connect, from)
	lock, slot, marker := connect().RLock("orders"), keys.Slot("orders"), "{orders}:"+markerKey+":0"
	z.want("BeginMove", z.cluster.BeginMove(z.ctx(), slot, from, to), nil)
	z.want("MoveKeys", z.cluster.MoveKeys(z.ctx(), from, to, marker), nil)
	_, err := lock.Lock(z.ctx(), singleAttempt)
	z.wantUnavailable("during the move", err, "migrating")
	z.want("FinishMove", z.cluster.FinishMove(z.ctx(), slot, from, to), nil)
	z.cluster.MoveSlot(t, slot, to, from)
	// The client may have loaded its slot map between the moves, and then needs a retry.
	z.mustUnlock(z.mustLock(lock, holdfast.WithWait(recoveryDelay/2)))
}

func TestCheckFindsMastersThatGetLocksButNoMarker(t *testing.T) {
	t.Parallel()
	z := newClustered(t, 3, 0)
	tagSegment := func(i int) func(string) string {
		return func(name string) string {
			if segments := strings.Split(name, ":"); i < len(segments) {
				return "{" + segments[i] + "}" + name
			}
			return "{orders}" + name
		}
	}
	for name, c := range map[string]struct {
		mapper   func(string) string
		findings int
	}{
		"a prefix":           {func(name string) string { return "shop:" + name }, 0},
		"a fixed hash tag":   {func(name string) string { return "{shop}:" + name }, 0},
		"the second segment": {tagSegment(1), 0},
		"the first segment":  {tagSegment(0), 2},
		"the third segment":  {tagSegment(2), 2},
		"all but the marker": {func(name string) string {
			if strings.HasPrefix(name, markerKey) {
				return name
			}
			return tagSegment(0)(name)
		}, 0},
	} {
		err := z.connect(withDelay, holdfast.WithNameMapper(c.mapper)).Check(z.ctx())
		var findings holdfast.Findings
		errors.As(err, &findings)
		if len(findings) != c.findings || slices.ContainsFunc(findings, func(f holdfast.Finding) bool {
			return f.Kind != holdfast.FindingServer || !strings.Contains(f.Err.Error(), "name mapper")
		}) {
			t.Errorf("%s: got %v, want %d findings about the name mapper", name, err, c.findings)
		}
	}
}
