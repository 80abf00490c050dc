package multilock_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// queueAt starts n callers, in order, that each hold l once for 100 ms.
func (f *loadFixture) queueAt(l holdfast.Lock, n int) {
	for range n {
		f.Callers.Go(func() {
			_ = l.Do(f.Ctx, func(context.Context) error { // fails when the fixture stops
				time.Sleep(100 * ms)
				return nil
			})
		})
		time.Sleep(2 * ms)
	}
}

// wantHoldWithin waits for the call and unlocks its hold.
func (f *loadFixture) wantHoldWithin(limit time.Duration, call *fixture.Waiter) {
	f.Helper()
	redistest.Await(f.T, limit, "the multi lock acquires", call.Done)
	if call.Err != nil {
		f.Fatalf("Lock: got %v, want nil", call.Err)
	}
	groups.MustUnlock(f.T, call.Hold)
}

func TestAMultiLockInAMovingQueueKeepsItsPlaceAndNoOtherMember(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]openMember{"plain": plainMember, "fair": fairMember} {
		for i := range 4 {
			servers, busy := 1+i/2, i%2
			redistest.RunVirtual(t, fmt.Sprintf("%s, %d servers, member %d", name, servers, busy), func(t *testing.T) {
				f := newLoadFixture(t, servers, ms)
				defer f.Stop()
				p := f.NewProcess()
				members, _ := openMembers(p, 2, open)
				f.queueAt(members[busy], 8)
				call := fixture.StartWaiter(f.Ctx, p[0].MultiLock(members...))
				time.Sleep(50 * ms)
				f.queueAt(members[busy], 5)
				for range 6 {
					time.Sleep(100 * ms)
					if locked, err := members[1-busy].IsLocked(f.Ctx); locked || err != nil {
						t.Fatalf("IsLocked of the other member: got %v %v, want false", locked, err)
					}
				}
				f.wantHoldWithin(200*ms, call)
			})
		}
	}
}

// One member has a queue of a second. The other is busy when the call's turn comes.
func TestAMultiLockQueuesAgainOnlyAtALaterFairMember(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		open   openMember
		queued int
		passes time.Duration
	}{
		"first plain": {plainMember, 0, 1}, "later plain": {plainMember, 1, 1},
		"first fair": {fairMember, 0, 1}, "later fair": {fairMember, 1, 2},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			f := newLoadFixture(t, 1, ms)
			defer f.Stop()
			p := f.NewProcess()
			members, _ := openMembers(p, 2, c.open)
			f.queueAt(members[c.queued], 10)
			call := fixture.StartWaiter(f.Ctx, p[0].MultiLock(members...))
			time.Sleep(20 * ms)
			f.queueAt(members[c.queued], 10)
			f.KeepBusy(members[1-c.queued], 50*ms)
			f.KeepBusy(members[1-c.queued], 50*ms)
			f.wantHoldWithin(c.passes*time.Second+500*ms, call)
		})
	}
}

// The call cannot use its turn at member 1, and has to collect from then on.
func TestACollectingMultiLockTakesFreeMembersTogether(t *testing.T) {
	t.Parallel()
	for _, servers := range []int{1, 3} {
		redistest.RunVirtual(t, fmt.Sprint(servers, " servers"), func(t *testing.T) {
			f := newLoadFixture(t, servers, 4*ms)
			defer f.Stop()
			spread := func(p groups.Process, i int) holdfast.Lock { return p[i*servers/120].RLock(memberName(i)) }
			p, other := f.NewProcess(), f.NewProcess()
			members, _ := openMembers(p, 120, spread)
			first := groups.MustLock(t, spread(other, 1))
			call := fixture.StartWaiter(f.Ctx, p[0].MultiLock(members...))
			time.Sleep(500 * ms)
			second := groups.MustLock(t, spread(other, 60))
			groups.MustUnlock(t, first)
			time.Sleep(50 * ms)
			if locked, err := spread(other, 59).IsLocked(f.Ctx); !locked || err != nil {
				t.Errorf("IsLocked of the member before the busy one: got %v %v, want true", locked, err)
			}
			groups.MustUnlock(t, second)
			// The busy member, the others and their renewal take three round trips. If the pool
			// grows, a handshake and a witness for the grace period take two more.
			f.wantHoldWithin(5*4*ms+ms, call)
		})
	}
}

// startCollectingBehind starts a call of n members that has to collect them, and returns
// another process's holds of the busy ones.
func (f *loadFixture) startCollectingBehind(p groups.Process, n int, busy ...int) (call *fixture.Waiter, holds []holdfast.Hold) {
	other := f.NewProcess()
	members, _ := openMembers(p, n, plainMember)
	first := groups.MustLock(f.T, plainMember(other, 0))
	call = fixture.StartWaiter(f.Ctx, p[0].MultiLock(members...))
	time.Sleep(500 * ms)
	for _, i := range busy {
		holds = append(holds, groups.MustLock(f.T, plainMember(other, i)))
	}
	groups.MustUnlock(f.T, first)
	return call, holds
}

// Each member needs its own requests, as in different slots of a cluster: the attempt at the
// call's turn, its release, the acquire and the renewal.
func TestCollectingDoesNotRepeatRequestsForFreeMembers(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLoadFixture(t, 1, ms)
		defer f.Stop()
		call, holds := f.startCollectingBehind(f.NewProcess(holdfast.WithoutBatching()), 60, 5, 15, 25, 35, 45)
		before := f.RequestCount()
		for _, h := range holds {
			time.Sleep(100 * ms)
			groups.MustUnlock(t, h)
		}
		<-call.Done
		if got := f.RequestCount() - before; got > 5*60 {
			t.Errorf("got %d requests, want about four for each of 60 members", got)
		}
		f.wantHoldWithin(ms, call)
	})
}

// The hold of member 3 ends soon after the back-off, as that of another collecting call
// often does. Keeping member 3 while waiting for member 1 would form cycles with such calls.
func TestALargeMultiLockKeepsTheGlobalOrderAfterOneBackOff(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLoadFixture(t, 1, ms)
		defer f.Stop()
		call, holds := f.startCollectingBehind(f.NewProcess(), 5, 3)
		time.Sleep(400 * ms)
		earlier := groups.MustLock(t, plainMember(f.NewProcess(), 1))
		groups.MustUnlock(t, holds[0])
		time.Sleep(50 * ms)
		if groups.CountKeys(t, f.Servers[0], memberName(3)) != 0 {
			t.Error("got member 3 locked, want it free while the call waits for member 1")
		}
		groups.MustUnlock(t, earlier)
		f.wantHoldWithin(20*ms, call)
	})
}

// Each multi lock needs a round trip to pass on its turn at "a", which was recently contended.
func TestACallerBehindBlockedMultiLocksReportsABusyLock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLoadFixture(t, 1, 2*ms)
		defer f.Stop()
		c, other := f.NewProcess()[0], f.NewProcess()[0]
		multi := c.MultiLock(c.RLock("a"), c.RLock("z"))
		f.queueAt(other.RLock("a"), 1)
		time.Sleep(20 * ms)
		groups.MustUnlock(t, groups.MustLock(t, multi))
		groups.MustLock(t, other.RLock("z"))
		for range 20 {
			f.KeepBusy(multi, ms)
		}
		time.Sleep(ms)
		_, err := c.RLock("a").TryLock(f.Ctx, 20*ms, 0)
		groups.WantErr(t, "TryLock", err, holdfast.ErrNotAcquired)
	})
}

func TestAFailedMultiLockLeavesTheCallersLease(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"same server", "other server", "fair", "quorum", "read within write"} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			f := newLoadFixture(t, 3, ms)
			defer f.Stop()
			p := f.NewProcess()
			var own, member holdfast.Lock = p[0].RLock("a"), p[0].RLock("a")
			busy := []holdfast.Lock{p[0].FairLock("y"), p[0].FairLock("z")}
			switch name {
			case "other server":
				busy = []holdfast.Lock{p[1].FairLock("y"), p[1].FairLock("z")}
			case "fair":
				own, member = p[0].FairLock("a"), p[0].FairLock("a")
			case "quorum":
				own, member, busy[1] = p.Quorum("a"), p.Quorum("a"), p.Quorum("z")
			case "read within write":
				own, member = p[0].ReadWriteLock("a").WriteLock(), p[0].ReadWriteLock("a").ReadLock()
			}
			outer, err := own.TryLock(f.Ctx, 0, 2*time.Second)
			groups.WantErr(t, "the caller's own lock", err, nil)
			f.queueAt(busy[0], 4)
			time.AfterFunc(200*ms, func() { _, _ = busy[1].TryLock(f.Ctx, 0, time.Minute) })
			for _, wait := range []time.Duration{0, time.Second} {
				_, err = p[0].MultiLock(member, busy[0], busy[1]).TryLock(outer.Context(f.Ctx), wait, 0)
				groups.WantErr(t, "the multi lock", err, holdfast.ErrNotAcquired)
			}
			groups.WantErr(t, "the caller's hold during its lease", outer.Err(), nil)
			if ttl, err := own.RemainingTTL(f.Ctx); ttl > time.Second || err != nil {
				t.Errorf("the caller's TTL: got %v %v, want under 1s", ttl, err)
			}
			time.Sleep(1100 * ms)
			groups.WantErr(t, "the caller's hold after its lease", outer.Err(), holdfast.ErrLost)
		})
	}
}
