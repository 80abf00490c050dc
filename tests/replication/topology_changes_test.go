package replication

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
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// These tests check that what a client has learned about one server does not decide for
// the server that has the lock later.

// A waiter is blocked by one server's delay when the endpoint moves to a server whose
// delay has passed. It acquires there without waiting for the rest of the first delay.
func TestADelayEndsWhenTheEndpointMovesToAServerPastItsDelay(t *testing.T) {
	fixture.ForEachAcquirer(t, func(z *fixture.Env, open fixture.Acquirer) {
		recovered := redistest.Start(z)
		skipRecoveryDelay(z, func() *holdfast.Client { return z.ConnectTo(recovered, fixture.WithDelay) }, recovered)
		time.AfterFunc(2500*time.Millisecond, func() { z.Proxy.Redirect(recovered.Addr()) })
		z.MustUnlock(z.MustAcquire(open(z.Client), holdfast.WithWait(4500*time.Millisecond)))
	})
}

// The endpoint moves to a new server during a delay. The waiter keeps making attempts, so
// the new server's delay starts after the move, not after the first delay. It acquires
// one full delay after the move.
func TestTheDelaysOfTwoServersDoNotAddUp(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z, next := fixture.New(t, fixture.WithDelay), redistest.Start(t)
		w := fixture.StartWaiter(context.Background(), z.Lock)
		time.Sleep(5500 * time.Millisecond)
		z.Proxy.Redirect(next.Addr())
		moved := time.Now()
		z.AwaitAndUnlock(fixture.RecoveryDelay+2*time.Second, w)
		if waited := time.Since(moved); waited < fixture.RecoveryDelay {
			t.Errorf("got the lock %v after the move, want it after %v", waited, fixture.RecoveryDelay)
		}
	})
}

// A client that has verified a single server must still detect that its endpoint now
// leads to a sharding proxy.
func TestAnEndpointThatBecomesAProxyIsRefused(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		proxy := fixture.NewSharded(t, redistest.ShardProxy{})
		z := fixture.New(t, fixture.WithDelay)
		awaitRecovery(z)
		z.MustUnlock(z.MustLock(z.Lock))
		z.Proxy.Redirect(proxy.Addr)
		wantRefused(z, z.Lock.Lock, "proxy")
	})
}

// twoMasters returns the master of "orders", and another one.
func twoMasters(z *fixture.Cluster) (ofOrders, other *redistest.Server) {
	ofOrders = z.Nodes.MasterOf("orders")
	for i := 0; other == nil || other == ofOrders; i++ {
		other = z.Nodes.MasterOf(fmt.Sprint(i))
	}
	return ofOrders, other
}

// connectWithoutPeriodicReload returns a client that reloads its slot map only in
// response to an error.
func connectWithoutPeriodicReload(z *fixture.Cluster, opts ...holdfast.Option) *holdfast.Client {
	return z.NewClient(z.Nodes.Client(z, func(o *redis.ClusterOptions) { o.ClusterStateReloadInterval = time.Hour }), opts...)
}

// A slot migrates from a node in its delay to one whose delay has passed. A single
// attempt fails before and during the migration. Afterwards it succeeds, even for clients
// with an outdated slot map.
func TestALockFollowsItsSlotOutOfADelay(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	from, to := twoMasters(z)
	long := holdfast.WithRecoveryDelay(time.Hour)
	skipRecoveryDelay(z.Env, func() *holdfast.Client { return z.Connect(long) }, to)
	busy, idle := connectWithoutPeriodicReload(z, long), connectWithoutPeriodicReload(z, long)
	_, err := idle.RLock("orders").IsLocked(z.Ctx()) // loads the slot map
	z.WantError("IsLocked", err, nil)
	_, err = busy.RLock("orders").Lock(z.Ctx(), fixture.SingleAttempt)
	wantUnavailable(z.Env, "before the move", err, "recovery delay")

	slot := keys.Slot("orders")
	z.WantError("BeginMove", z.Nodes.BeginMove(z.Ctx(), slot, from, to), nil)
	_, err = busy.RLock("orders").Lock(z.Ctx(), fixture.SingleAttempt)
	wantUnavailable(z.Env, "during the move", err, "recovery delay")

	z.WantError("FinishMove", z.Nodes.FinishMove(z.Ctx(), slot, from, to), nil)
	// Each attempt has its own name in the slot, because a late duplicate of an earlier
	// acquire keeps its lock until it is rolled back.
	z.MustUnlock(z.MustLock(busy.RLock("{orders}:1"), fixture.SingleAttempt))
	z.MustUnlock(z.MustLock(idle.RLock("{orders}:2"), fixture.SingleAttempt))
}

// One node denies a command that the confirmation needs. Once the slot has moved to
// another node, a client with an outdated slot map must stop reporting that refusal.
func TestALockFollowsItsSlotAwayFromANodeThatRefuses(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	from, to := twoMasters(z)
	skipRecoveryDelay(z.Env, func() *holdfast.Client { return z.Connect(fixture.WithDelay) }, from, to)
	z.ExecOn(from, "ACL", "SETUSER", "default", "-time")
	lock := connectWithoutPeriodicReload(z, fixture.WithDelay).RLock("orders")
	wantRefused(z.Env, lock.Lock, "TIME")
	z.Nodes.MoveSlot(t, keys.Slot("orders"), from, to)
	redistest.Eventually(t, fixture.Timeout, "the lock is granted", func() bool {
		return lock.Do(z.Ctx(), func(context.Context) error { return nil }) == nil
	})
}

// With a fixed hash tag, every possible marker is in the migrating slot. Switching to
// another marker would only start a new delay, so the client keeps the one it has. An
// attempt fails during the migration, and the lock is acquired without a new delay once
// the slot is back.
func TestAClientKeepsItsMarkerIfAllAreInOneSlot(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	from, to := twoMasters(z)
	connect := func() *holdfast.Client { return z.Connect(fixture.WithDelay, withPrefix("{orders}")) }
	skipRecoveryDelay(z.Env, connect, from)
	lock, slot, marker := connect().RLock("orders"), keys.Slot("orders"), "{orders}:"+fixture.MarkerKey+":0"
	z.WantError("BeginMove", z.Nodes.BeginMove(z.Ctx(), slot, from, to), nil)
	z.WantError("MoveKeys", z.Nodes.MoveKeys(z.Ctx(), from, to, marker), nil)
	_, err := lock.Lock(z.Ctx(), fixture.SingleAttempt)
	wantUnavailable(z.Env, "during the move", err, "migrating")
	z.WantError("FinishMove", z.Nodes.FinishMove(z.Ctx(), slot, from, to), nil)
	z.Nodes.MoveSlot(t, slot, to, from)
	// The client may have loaded its slot map between the moves, and then needs a retry.
	z.MustUnlock(z.MustLock(lock, holdfast.WithWait(fixture.RecoveryDelay/2)))
}

// A name mapper may spread locks over all masters but put every marker in one slot. Check
// reports each master that is left without a marker, and accepts other mappers.
func TestCheckFindsMastersThatGetLocksButNoMarker(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 3, 0)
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
			if strings.HasPrefix(name, fixture.MarkerKey) {
				return name
			}
			return tagSegment(0)(name)
		}, 0},
	} {
		err := z.Connect(fixture.WithDelay, holdfast.WithNameMapper(c.mapper)).Check(z.Ctx())
		var findings holdfast.Findings
		errors.As(err, &findings)
		if len(findings) != c.findings || slices.ContainsFunc(findings, func(f holdfast.Finding) bool {
			return f.Kind != holdfast.FindingServer || !strings.Contains(f.Err.Error(), "name mapper")
		}) {
			t.Errorf("%s: got %v, want %d findings about the name mapper", name, err, c.findings)
		}
	}
}
