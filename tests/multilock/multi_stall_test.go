package multilock_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// A stallFixture is a multi lock of the name "item" on two servers, one of which will stall.
type stallFixture struct {
	*groups.Load
	lock           holdfast.Lock
	server         *redistest.Server // the one that stalls
	healthy, other holdfast.Lock     // another process's locks of the healthy member and the other one
}

// forEachStalledMember runs test with the first member as the one that stalls, and with the last.
func forEachStalledMember(t *testing.T, name string, test func(*stallFixture)) {
	for stalled, position := range []string{"first", "last"} {
		redistest.RunVirtual(t, name+" "+position, func(t *testing.T) {
			load := groups.NewLoad(t, 2, ms)
			defer load.Stop()
			own, others := load.NewProcess(), load.NewProcess().Everywhere("item")
			f := &stallFixture{load, own[0].MultiLock(own.Everywhere("item")...), load.Servers[stalled], others[1-stalled], others[stalled]}
			for range 3 { // measure the round trips
				groups.MustUnlock(t, groups.MustLock(t, f.lock))
			}
			test(f)
		})
	}
}

// stall suspends the server for the given time. From settle after its start, every call for
// the healthy member must succeed within wait.
func (f *stallFixture) stall(length, settle, wait time.Duration) {
	groups.WantErr(f.T, "Pause", f.server.Pause(), nil)
	defer func() { groups.WantErr(f.T, "Resume", f.server.Resume(), nil) }()
	start := time.Now()
	for time.Sleep(settle); time.Since(start) < length; time.Sleep(20 * ms) {
		if err := f.healthy.Do(f.Ctx, f.Work(ms, "item"), holdfast.WithWait(wait)); err != nil {
			f.Errorf("the healthy member, %v into the stall: got %v, want nil", time.Since(start), err)
			return
		}
	}
}

// start makes n concurrent calls, which must succeed.
func (f *stallFixture) start(n int, opts ...holdfast.AcquireOption) {
	for range n {
		f.Callers.Go(func() {
			ctx, cancel := context.WithTimeout(f.Ctx, time.Minute)
			defer cancel()
			if err := f.lock.Do(ctx, f.Work(ms, "item"), opts...); err != nil {
				f.Errorf("the multi lock: got %v, want nil", err)
			}
		})
	}
}

// finish waits for the calls, and checks that they leave nothing in Redis.
func (f *stallFixture) finish() {
	f.Callers.Wait()
	groups.AwaitEmpty(f.T, f.Servers...)
}

// The call has sent its requests before anything is known about the stall. It succeeds
// afterwards, even without a wait.
func TestAMultiLockReleasesItsMembersWhileAReplyIsLate(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]holdfast.AcquireOption{"waiting": nil, "single attempt": {holdfast.WithWait(0)}} {
		forEachStalledMember(t, name, func(f *stallFixture) {
			groups.WantErr(f.T, "Pause", f.server.Pause(), nil)
			f.start(1, opts...)
			time.Sleep(150 * ms)
			groups.MustUnlock(f.T, groups.MustLock(f.T, f.healthy, holdfast.WithWait(0)))
			groups.WantErr(f.T, "Resume", f.server.Resume(), nil)
			f.finish()
		})
	}
}

// Two processes run a scheduled job. The second takes the member that the first has released,
// so each has one member when the server replies.
func TestOneOfTwoSingleAttemptsSucceedsAfterABackOff(t *testing.T) {
	t.Parallel()
	for lag := 20 * ms; lag < 300*ms; lag += 30 * ms {
		redistest.RunVirtual(t, lag.String(), func(t *testing.T) {
			load := groups.NewLoad(t, 2, ms)
			defer load.Stop()
			var locks [2]holdfast.Lock
			for i := range locks {
				p := load.NewProcess()
				locks[i] = p[0].MultiLock(p.Everywhere("job")...)
				groups.MustUnlock(t, groups.MustLock(t, locks[i]))
			}
			load.Servers[1].SetRoundTrip(190 * ms)
			var runs atomic.Int32
			for _, lock := range locks {
				load.Callers.Go(func() {
					switch err := lock.Do(load.Ctx, load.Work(time.Second, "job"), holdfast.WithWait(0)); {
					case err == nil:
						runs.Add(1)
					case !errors.Is(err, holdfast.ErrNotAcquired):
						t.Errorf("got %v, want nil or ErrNotAcquired", err)
					}
				})
				time.Sleep(lag)
			}
			load.Callers.Wait()
			if n := runs.Load(); n != 1 {
				t.Errorf("got %d runs of the job, want 1", n)
			}
		})
	}
}

// A stall has made a call without a wait take its second member first, and it pauses for the other.
// An operator then force-unlocks both, and another process takes the second.
func TestAMemberThatIsDeletedDuringThePauseDoesNotCount(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		load := groups.NewLoad(t, 2, ms)
		defer load.Stop()
		own, others := load.NewProcess(), load.NewProcess()
		lock := own[0].MultiLock(own.Everywhere("job")...)
		groups.MustUnlock(t, groups.MustLock(t, lock))
		groups.MustLock(t, others[0].RLock("job"), holdfast.WithLease(time.Minute))
		groups.WantErr(t, "Pause", load.Servers[1].Pause(), nil)
		load.Callers.Go(func() { _ = own[0].MultiLock(own.Everywhere("other")...).Do(load.Ctx, load.Work(ms, "other")) })
		time.Sleep(120 * ms)
		load.Callers.Go(func() {
			if _, err := lock.Lock(load.Ctx, holdfast.WithWait(0)); err == nil {
				t.Error("got the multi lock, want an error because another process has a member")
			}
		})
		time.Sleep(30 * ms)
		groups.WantErr(t, "Resume", load.Servers[1].Resume(), nil)
		time.Sleep(50 * ms)
		_, err := others[0].MultiLock(others.Everywhere("job")...).ForceUnlock(load.Ctx)
		groups.WantErr(t, "ForceUnlock", err, nil)
		groups.MustLock(t, others[1].RLock("job"), holdfast.WithWait(0))
		load.Callers.Wait()
	})
}

// The call has waited for its turn at a fair member, and its other member's reply is then a
// little late. Another pass through the queue would take longer than its wait.
func TestASlightlyLateReplyCostsNoTurnAtAFairMember(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		load := groups.NewLoad(t, 2, ms)
		defer load.Stop()
		own, others := load.NewProcess(), load.NewProcess()
		lock := own[0].MultiLock(own[0].FairLock("hot"), own[1].RLock("free"))
		groups.MustUnlock(t, groups.MustLock(t, lock))
		ahead := groups.MustLock(t, others[0].FairLock("hot"))
		load.Callers.Go(func() {
			groups.WantErr(t, "the multi lock", lock.Do(load.Ctx, load.Work(ms, "hot"), holdfast.WithWait(time.Second)), nil)
		})
		time.Sleep(50 * ms)
		load.Callers.Go(func() { _ = others[0].FairLock("hot").Do(load.Ctx, load.Work(2*time.Second, "hot")) })
		time.Sleep(50 * ms)
		groups.WantErr(t, "Pause", load.Servers[1].Pause(), nil)
		groups.MustUnlock(t, ahead)
		time.Sleep(150 * ms)
		groups.WantErr(t, "Resume", load.Servers[1].Resume(), nil)
		load.Callers.Wait()
	})
}

// A hundred calls a second would occupy the healthy member even if each one kept it briefly.
func TestNewMultiLocksLeaveAHealthyMemberAloneDuringAStall(t *testing.T) {
	redistest.QuickRows(t, "wait_.*")
	t.Parallel()
	for _, c := range []struct {
		name     string
		deadline time.Duration
		opts     []holdfast.AcquireOption
	}{
		{"short deadline", 50 * ms, nil},
		{"single attempt", time.Minute, []holdfast.AcquireOption{holdfast.WithWait(0)}},
		{"wait", time.Minute, []holdfast.AcquireOption{holdfast.WithWait(2 * time.Second)}},
		{"long deadline", time.Minute, nil},
	} {
		forEachStalledMember(t, c.name, func(f *stallFixture) {
			var calls sync.WaitGroup
			calls.Go(func() {
				for range 350 {
					time.Sleep(10 * ms)
					calls.Go(func() {
						ctx, cancel := context.WithTimeout(f.Ctx, c.deadline)
						defer cancel()
						if err := f.lock.Do(ctx, f.Work(ms, "item"), c.opts...); err != nil && c.name == "long deadline" {
							f.Errorf("the multi lock: got %v, want nil", err)
						}
					})
				}
			})
			f.stall(4*time.Second, 300*ms, 0)
			calls.Wait()
			f.start(1)
			f.finish()
		})
	}
}

// Callers are waiting for the first member when a stall leads new ones to the second. If those
// queued there afterward, each queue's turn would find the other member busy.
func TestCallsRejoinTheOtherWaitersAfterAStall(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		load := groups.NewLoad(t, 2, ms)
		defer load.Stop()
		own, others := load.NewProcess(), load.NewProcess()
		f := &stallFixture{Load: load, lock: own[0].MultiLock(own.Everywhere("item")...)}
		groups.MustUnlock(t, groups.MustLock(t, f.lock))
		held := groups.MustLock(t, others[0].MultiLock(others.Everywhere("item")...))
		f.start(1)
		time.Sleep(20 * ms)
		groups.WantErr(t, "Pause", load.Servers[1].Pause(), nil)
		load.Callers.Go(func() { _ = own[0].MultiLock(own.Everywhere("other")...).Do(load.Ctx, load.Work(ms, "other")) })
		time.Sleep(120 * ms)
		f.start(5)
		time.Sleep(20 * ms)
		groups.WantErr(t, "Resume", load.Servers[1].Resume(), nil)
		time.Sleep(50 * ms)
		if got, err := load.Servers[1].Do(load.Ctx, "PUBSUB", "CHANNELS", "*item*").StringSlice(); err != nil || len(got) > 0 {
			t.Errorf("subscriptions on the second server: got %q, %v, want none", got, err)
		}
		groups.MustUnlock(t, held)
		f.finish()
	})
}

// Others have recently waited for the first member, which is free again. The wait ends before the
// late reply about the second.
func TestTheErrorAfterALateReplyNamesTheBusyMember(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		load := groups.NewLoad(t, 2, ms)
		defer load.Stop()
		own, others := load.NewProcess(), load.NewProcess()
		lock := own[0].MultiLock(own[0].RLock("free"), own[1].RLock("taken"))
		groups.MustUnlock(t, groups.MustLock(t, lock))
		for range 2 {
			load.Callers.Go(func() { _ = own[0].RLock("free").Do(load.Ctx, load.Work(10*ms, "free")) })
		}
		load.Callers.Wait()
		groups.MustLock(t, others[1].RLock("taken"))
		groups.WantErr(t, "Pause", load.Servers[1].Pause(), nil)
		time.AfterFunc(150*ms, func() { _ = load.Servers[1].Resume() })
		if _, err := lock.TryLock(load.Ctx, 120*ms, 0); !strings.Contains(fmt.Sprint(err), `member "taken"`) {
			t.Errorf("got %v, want an error that names the second member", err)
		}
	})
}

// Callers have recently waited for the healthy member, so new calls would normally join them.
func TestNewMultiLocksDoNotQueueAtAHealthyMemberDuringAStall(t *testing.T) {
	t.Parallel()
	forEachStalledMember(t, "stalled", func(f *stallFixture) {
		h := groups.MustLock(f.T, f.healthy)
		f.start(1)
		time.Sleep(20 * ms)
		groups.WantErr(f.T, "Pause", f.server.Pause(), nil)
		groups.MustUnlock(f.T, h)
		time.Sleep(150 * ms)
		monitor := f.Servers[1-slices.Index(f.Servers, f.server)].Monitor(f.T)
		f.start(5)
		time.Sleep(50 * ms)
		if n := groups.CountScriptCalls(monitor()); n > 0 {
			f.Errorf("got %d script calls on the healthy server, want none", n)
		}
		groups.WantErr(f.T, "Resume", f.server.Resume(), nil)
		f.finish()
	})
}

// Twenty calls are queued at the healthy member when the stall begins. Only the first one waits
// for a reply during its turn.
func TestQueuedMultiLocksPassTheirTurnsOnDuringAStall(t *testing.T) {
	t.Parallel()
	forEachStalledMember(t, "stalled", func(f *stallFixture) {
		h := groups.MustLock(f.T, f.healthy)
		f.start(20)
		time.Sleep(time.Second)
		f.Callers.Go(func() {
			time.Sleep(10 * ms)
			groups.WantErr(f.T, "Unlock", h.Unlock(f.Ctx), nil)
		})
		f.stall(7*time.Second, 0, 400*ms)
		f.finish()
	})
}

// The call has collected its first member, and waits for the second when that server stalls. It
// does not wait for its patience with a holder to run out.
func TestACollectingMultiLockBacksOffDuringAStall(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		load := groups.NewLoad(t, 2, ms)
		defer load.Stop()
		own, others := load.NewProcess(), load.NewProcess().Everywhere("item")
		f := &stallFixture{load, own[0].MultiLock(own.Everywhere("item")...), load.Servers[1], others[0], others[1]}
		first := groups.MustLock(t, f.healthy)
		f.start(1)
		time.Sleep(time.Second)
		second := groups.MustLock(t, f.other)
		groups.MustUnlock(t, first) // the call is overdue, and cannot use this turn
		time.Sleep(20 * ms)
		if n := groups.CountKeys(t, f.Servers[0], "item"); n != 1 {
			t.Fatalf("got %d collected members, want 1", n)
		}
		f.stall(4*time.Second, 200*ms, 0)
		groups.MustUnlock(t, second)
		f.finish()
	})
}

// The server stalls between the acquire and the renewal that starts a fixed lease.
func TestAMultiLockReleasesItsMembersWhileTheFinalRenewalIsLate(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newPairFixture(t)
		var stalled atomic.Bool
		gate := make(chan struct{})
		f.proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			if c.Runs("rlock.renew") {
				stalled.Store(true)
			}
			if stalled.Load() {
				return faultproxy.GateRequest(gate)
			}
			return faultproxy.Pass
		})
		got := make(chan error, 1)
		go func() {
			got <- f.both().Do(groups.TestContext(t), func(context.Context) error { return nil }, holdfast.WithLease(time.Minute))
		}()
		time.Sleep(50 * ms)
		if err := f.otherA.RLock("a").Do(groups.TestContext(t), func(context.Context) error { return nil }, holdfast.WithWait(200*ms)); err != nil {
			t.Errorf("the healthy member: got %v, want nil", err)
		}
		close(gate)
		groups.WantErr(t, "the multi lock", <-got, nil)
		groups.AwaitEmpty(t, f.first, f.second)
	})
}

// One of a quorum lock's two servers stalls, so a round waits for its majority.
func TestAMultiLockReleasesItsMembersWhileAQuorumIsLate(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		load := groups.NewLoad(t, 2, ms)
		defer load.Stop()
		own := load.NewProcess()
		lock := own[0].MultiLock(own[0].RLock("item"), own.Quorum("orders"))
		f := &stallFixture{Load: load, lock: lock, server: load.Servers[1], healthy: load.NewProcess()[0].RLock("item")}
		groups.MustUnlock(t, groups.MustLock(t, lock))
		f.Callers.Go(func() {
			time.Sleep(10 * ms)
			f.start(1)
		})
		f.stall(4*time.Second, 0, 200*ms)
		f.finish()
	})
}

// Two of three servers become slow, so replies seem late until the client has measured them. Every
// call succeeds, at first with a delay of up to two round trips, and soon with none.
func TestAMultiLockDoesNotMistakeSlowServersForStalledOnes(t *testing.T) {
	t.Parallel()
	for _, roundTrip := range []time.Duration{100 * ms, 280 * ms} {
		for name, opts := range map[string][]holdfast.AcquireOption{
			"waiting": nil, "single attempt": {holdfast.WithWait(0)}, "fixed lease": {holdfast.WithLease(time.Minute)},
		} {
			redistest.RunVirtual(t, fmt.Sprint(name, " ", roundTrip), func(t *testing.T) {
				f := groups.NewLoad(t, 3, ms)
				own := f.NewProcess()
				lock := own[0].MultiLock(own.Everywhere("item")...)
				groups.MustUnlock(t, groups.MustLock(t, lock))
				f.Servers[1].SetRoundTrip(roundTrip)
				f.Servers[2].SetRoundTrip(roundTrip / 2)
				want := map[string]time.Duration{"waiting": roundTrip, "single attempt": 3 * roundTrip / 2, "fixed lease": 2 * roundTrip}[name]
				for i := range 8 {
					start := time.Now()
					h := groups.MustLock(t, lock, opts...)
					if took := time.Since(start); took > want+10*ms && (i >= 4 || took > want+2*roundTrip) {
						t.Errorf("call %d: got %v, want about %v", i+1, took, want)
					}
					groups.MustUnlock(t, h)
					groups.AwaitEmpty(t, f.Servers...)
				}
			})
		}
	}
}
