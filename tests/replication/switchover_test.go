package replication

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The old master executes a release that the new master lacks. The client repeats it
// there, so the next owner does not have to wait for the lease to expire.
func TestSwitchoverAFormerHolderRepeatsItsRelease(t *testing.T) {
	t.Parallel()
	for _, k := range switchoverKinds() {
		redistest.RunVirtual(t, k.name, func(t *testing.T) {
			s := newSwitchover(t)
			h := s.must(k.hold(s.Ctx(), s.Client))
			s.promote()
			s.MustUnlock(h)
			time.Sleep(2 * time.Second)
			s.moveEndpoint()
			s.wantResumed(k.contend)
		})
	}
}

// A release by a background rollback, or of permits by their IDs, is also repeated on the
// new master.
func TestSwitchoverRepeatsReleasesThatWereNotMadeByUnlock(t *testing.T) {
	t.Parallel()
	plain, permits := switchoverKindNamed("plain"), switchoverKindNamed("permit semaphore")
	redistest.RunVirtual(t, "rollback of an Unlock without a reply", func(t *testing.T) {
		s := newSwitchover(t)
		h := s.MustLock(s.Lock)
		s.promote()
		s.InjectFaults("rlock.release", faultproxy.DropRequest)
		if err := h.Unlock(s.Ctx()); !errors.Is(err, holdfast.ErrUnavailable) {
			t.Fatalf("Unlock: got %v, want ErrUnavailable", err)
		}
		s.Proxy.Decide(nil)
		redistest.Eventually(t, 10*time.Second, "the rollback has released the lock", func() bool { return !s.Exists("orders") })
		time.Sleep(time.Second)
		s.moveEndpoint()
		s.wantResumed(plain.contend)
	})
	redistest.RunVirtual(t, "permits by ID, one of them released before", func(t *testing.T) {
		s := newSwitchover(t)
		holder, crash := s.CrashableClient()
		ids := strings.Split(s.must(holder.PermitSemaphore("orders", holdfast.WithInitialPermits(3)).Acquire(s.Ctx(), 3)).Owner(), ",")
		crash()
		s.WantError("Release", s.DirectClient().PermitSemaphore("orders").Release(s.Ctx(), ids[0]), nil)
		s.promote()
		s.WantError("Release", s.Client.PermitSemaphore("orders").Release(s.Ctx(), ids...), holdfast.ErrNotHeld)
		s.moveEndpoint()
		s.wantResumed(permits.contend)
	})
	redistest.RunVirtual(t, "permits by ID", func(t *testing.T) {
		s := newSwitchover(t)
		holder, crash := s.CrashableClient()
		h := s.must(permits.hold(s.Ctx(), holder))
		crash()
		s.promote()
		if err := s.Client.PermitSemaphore("orders").Release(s.Ctx(), strings.Split(h.Owner(), ",")...); err != nil {
			t.Fatal(err)
		}
		s.moveEndpoint()
		s.wantResumed(permits.contend)
	})
}

// The new master still has the queue entry that a last attempt removed on the old one.
// The client removes it again, so that it does not block the lock until it expires.
func TestSwitchoverRemovesTheEntryOfAFairWaiterThatGaveWay(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s, fair := newSwitchover(t), switchoverKindNamed("fair")
		s.MustLock(s.DirectClient().FairLock("orders"), holdfast.WithLease(1500*time.Millisecond))
		late := s.StartAcquire(s.Client.FairLock("orders").Lock, holdfast.WithWait(time.Second))
		time.Sleep(100 * time.Millisecond)
		s.promote()
		s.StartAcquire(s.DirectClient().FairLock("orders").Lock)
		<-late.Done
		s.WantError("the late waiter", late.Err, holdfast.ErrNotAcquired)
		s.moveEndpoint()
		s.wantResumed(fair.contend)
	})
}

// Four clients keep acquiring without a long pause, although the new master has outdated
// queue entries and lacks the hold that is open when the endpoint moves.
func TestSwitchoverClientsThatTakeTurnsContinue(t *testing.T) {
	t.Parallel()
	for _, k := range switchoverKinds() {
		redistest.RunVirtual(t, k.name, func(t *testing.T) {
			s := newSwitchover(t)
			ctx, cancel := context.WithCancel(t.Context())
			var workers sync.WaitGroup
			defer workers.Wait()
			defer cancel()
			turns := make(chan struct{}, 1)
			for i := range 4 {
				client, acquire := s.newProcess(), k.hold
				if i%2 == 1 {
					acquire = k.contend
				}
				workers.Go(func() {
					for ctx.Err() == nil {
						if h, err := acquire(ctx, client); err == nil {
							select {
							case turns <- struct{}{}:
							default:
							}
							time.Sleep(130 * time.Millisecond)
							_ = h.Unlock(ctx) // the hold that spans the switchover is lost
						}
					}
				})
			}
			time.Sleep(time.Second)
			s.promote()
			time.Sleep(time.Second)
			s.moveEndpoint()
			for began := time.Now(); time.Since(began) < 4*time.Second; {
				redistest.Await(t, resumeLimit, "a worker acquires the lock", turns)
			}
		})
	}
}

// A waiter acquires on the old master, so on the new master it is still at the head of
// the queue. That entry must not block the next owner.
func TestSwitchoverALostHoldLeavesNoQueueEntry(t *testing.T) {
	t.Parallel()
	for _, k := range switchoverKinds() {
		redistest.RunVirtual(t, k.name, func(t *testing.T) {
			s := newSwitchover(t)
			first := s.must(k.hold(s.Ctx(), s.Client))
			acquired := make(chan error)
			go func() {
				_, err := k.contend(s.Ctx(), s.Client)
				acquired <- err
			}()
			time.Sleep(100 * time.Millisecond)
			s.promote()
			s.MustUnlock(first)
			if err := <-acquired; err != nil {
				t.Fatal(err)
			}
			s.moveEndpoint()
			s.wantResumed(k.hold)
		})
	}
}

// The client repeats two releases, of which the new master already has one. The semaphore
// must end up with exactly its initial permits.
func TestSwitchoverReturnsNoPermitTwice(t *testing.T) {
	t.Parallel()
	for _, k := range []switchoverKind{switchoverKindNamed("semaphore"), switchoverKindNamed("permit semaphore")} {
		redistest.RunVirtual(t, k.name, func(t *testing.T) {
			s := newSwitchover(t)
			s.MustUnlock(s.must(k.hold(s.Ctx(), s.Client))) // this release is replicated
			h := s.must(k.hold(s.Ctx(), s.Client))
			s.promote()
			s.MustUnlock(h)
			s.moveEndpoint()
			time.Sleep(resumeLimit)
			if free, err := s.Server.Do(s.Ctx(), "GET", "orders").Int(); free != 3 || err != nil {
				t.Errorf("free permits: got %d, %v; want 3", free, err)
			}
		})
	}
}

// A repeated release neither shortens nor extends the minimum hold time, whether or not
// the original was replicated.
func TestSwitchoverKeepsAMinimumHoldTime(t *testing.T) {
	t.Parallel()
	const minHold = 10 * time.Second
	for name, replicated := range map[string]bool{"Unlock lost": false, "Unlock replicated": true} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			s := newSwitchover(t)
			began := time.Now()
			h := s.MustLock(s.Lock, holdfast.WithMinHold(minHold))
			if !replicated {
				s.promote()
			}
			s.MustUnlock(h)
			if replicated {
				s.promote()
			}
			s.moveEndpoint()
			s.MustUnlock(s.MustLock(s.DirectClient().RLock("orders")))
			if took := time.Since(began); took < minHold || took > minHold+fixture.Slack {
				t.Errorf("the next holder acquired after %v, want %v", took, minHold)
			}
		})
	}
}

// The new master lacks a transfer by GiveAway and TakeUp. The recipient trusts the lock
// until it notices the failover, so the lock must not be freed, and the token must not
// become valid again.
func TestSwitchoverDoesNotRepeatATransfer(t *testing.T) {
	t.Parallel()
	for name, duplicated := range map[string]bool{"plain": false, "with a rollback": true} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			s := newSwitchover(t)
			rdb := s.Dial(s.Proxy.Addr(), func(o *redis.Options) { o.ReadTimeout = 2 * time.Second })
			s.RDB, s.Lock = rdb, s.NewClient(rdb).RLock("orders")
			if duplicated { // an unanswered acquire is rolled back after the transfer
				s.InjectFault(faultproxy.DelayReply(time.Second))
			}
			h := s.MustLock(s.Lock)
			s.promote()
			token, err := holdfast.GiveAway(s.Ctx(), h, 0)
			if err != nil {
				t.Fatal(err)
			}
			recipient := s.must(holdfast.TakeUp(s.Ctx(), s.Other, token))
			defer s.MustUnlock(recipient)
			time.Sleep(2 * time.Second) // the rollback ends
			s.moveEndpoint()
			time.Sleep(resumeLimit)
			s.WantCount(h, "1")
			if _, err := holdfast.TakeUp(s.Ctx(), s.DirectClient().RLock("orders"), token); err == nil {
				t.Error("second TakeUp: got no error, want the token to be rejected")
			}
		})
	}
}

// The new master has the first hold, but neither its release nor the second hold. It refuses
// writes from the start, or just after the former holder has found its lost release. Once it
// accepts them, the second hold ends while the first still has the lock, and only then does
// the repeated release admit a third owner.
func TestSwitchoverALostHoldEndsBeforeTheLockIsFreedAfterRefusedWrites(t *testing.T) {
	t.Parallel()
	requireReplicas := func(n int) []any { return []any{"CONFIG", "SET", "min-replicas-to-write", n} }
	for _, c := range []struct {
		name, info    string
		refuse, allow []any
		writable      time.Duration // before it refuses
	}{
		{"NOREPLICAS", "+info", requireReplicas(1), requireReplicas(0), 0},
		{"NOREPLICAS after the search", "+info", requireReplicas(1), requireReplicas(0), 400 * time.Millisecond},
		{"READONLY without INFO", "-info", nil, []any{"REPLICAOF", "NO", "ONE"}, 0},
	} {
		redistest.RunVirtual(t, c.name, func(t *testing.T) {
			s := newSwitchover(t)
			first := s.MustLock(s.Lock)
			s.promote()
			s.MustUnlock(first)
			// Each client polls twice a second from its first acquire. With this offset, the
			// former holder is the first to find that writes are accepted.
			time.Sleep(200 * time.Millisecond)
			rdb := s.Dial(s.Proxy.Addr())
			second := s.MustLock(s.NewClient(rdb).RLock("orders"))
			s.ExecOn(s.successor, "ACL", "SETUSER", "default", c.info)
			s.moveEndpoint()
			if err := rdb.Ping(s.Ctx()).Err(); err != nil {
				t.Fatal(err)
			}
			time.Sleep(c.writable)
			if c.refuse == nil {
				makeReadOnly(s.Env, s.successor)
			} else {
				s.ExecOn(s.successor, c.refuse...)
			}
			select {
			case <-time.After(3200 * time.Millisecond):
			case <-second.Done(): // Redis 6.2.6 lets scripts ignore min-replicas-to-write
			}
			s.Exec(c.allow...)
			s.Await(resumeLimit, "the second hold ends", second.Done())
			s.WantCount(first, "1")
			s.wantLostBeforeResuming(second, switchoverKindNamed("plain"))
		})
	}
}

// A lost release is repeated even if the client has made 10,000 other releases since.
func TestSwitchoverFindsALostReleaseAmongManyLaterOnes(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchover(t)
		h := s.MustLock(s.Lock)
		s.promote()
		s.MustUnlock(h)
		var workers sync.WaitGroup
		for i := range 200 {
			workers.Go(func() {
				for j := range 50 {
					lock := s.Client.RLock(fmt.Sprint("order:", i, ":", j))
					if err := lock.Do(t.Context(), func(context.Context) error { return nil }); err != nil {
						t.Error(err)
					}
				}
			})
		}
		workers.Wait()
		s.moveEndpoint()
		s.wantResumed(switchoverKindNamed("plain").contend)
	})
}
