package handoff

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

func TestNoGrantIsMadeToACallThatNeedsItsOwnLease(t *testing.T) {
	t.Parallel()
	for name, option := range map[string]holdfast.AcquireOption{
		"fixed lease":   holdfast.WithLease(time.Minute),
		"MinHold":       holdfast.WithMinHold(time.Second),
		"short MaxHold": holdfast.WithMaxHold(time.Second),
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := newScene(t, plain)
			p := z.newPeer()
			w := z.join(z.Context(), p, option)
			z.release()
			z.MustUnlock(z.wantNoGrant(p, w))
		})
	}
}

func TestACallWithALongMaxHoldIsGrantedTheLock(t *testing.T) {
	forGrantedKinds(t, func(z *scene) {
		p := z.newPeer()
		w := z.join(z.Context(), p, holdfast.WithMaxHold(time.Minute))
		z.release()
		z.MustUnlock(z.wantAccepted(moment, p, w))
	})
}

// A local handoff would pass on the short lease, which this waiter would never renew.
func TestALocalWaiterWithAShortMaxHoldDoesNotInheritAGrant(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newScene(t, plain)
		p := z.newPeer()
		l := plain.open(p.client)
		first := z.join(z.Context(), p)
		second := z.StartAcquire(func(ctx context.Context, _ ...holdfast.AcquireOption) (holdfast.Hold, error) {
			return l.Lock(ctx, holdfast.WithMaxHold(moment))
		})
		time.Sleep(moment)
		unlocked := make(chan error)
		go func() { // a local handoff is possible for only 1 ms
			<-first.Done
			unlocked <- first.Hold.Unlock(z.Context())
		}()
		z.release()
		if err := <-unlocked; err != nil || !p.accepted() {
			z.Fatalf("the first waiter: got the error %v, want a grant and its release", err)
		}
		z.wantFullLease(z.await(nextCheck, second))
	})
}

func TestNoGrantIsMadeToAClientWhoseOptionsRuleItOut(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]holdfast.Option{
		"short watchdog timeout": {holdfast.WithWatchdogTimeout(time.Second)},
		"short default MaxHold":  {holdfast.WithDefaultMaxHold(time.Second)},
		"WithoutDirectHandoff":   {holdfast.WithoutDirectHandoff()},
		"recovery delay":         {fixture.WithDelay},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := &scene{Env: fixture.New(t), kind: plain}
			p := z.newPeer(opts...)
			z.MustUnlock(z.await(time.Minute, z.StartAcquire(plain.open(p.client).Lock))) // outlasts a recovery delay
			z.takeThroughQueue(z.DirectClient())
			w := z.join(z.Context(), p)
			z.release()
			z.MustUnlock(z.wantNoGrant(p, w))
		})
	}
}

func TestAHolderWithoutDirectHandoffMakesNoGrant(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newScene(t, plain, holdfast.WithoutDirectHandoff())
		p := z.newPeer()
		w := z.join(z.Context(), p)
		z.release()
		z.MustUnlock(z.wantNoGrant(p, w))
	})
}

// A grant has no fencing token. Plain and fenced locks of one name share their queue.
func TestAFencedLockIsNeverGranted(t *testing.T) {
	t.Parallel()
	for _, holder := range []kind{plain, fenced} {
		redistest.RunVirtual(t, holder.name+" holder", func(t *testing.T) {
			z := newScene(t, holder)
			z.kind = fenced
			p := z.newPeer()
			w := z.join(z.Context(), p)
			z.release()
			z.MustUnlock(z.wantNoGrant(p, w))
		})
	}
}

func TestNoGrantIsMadeAfterALongWait(t *testing.T) {
	forGrantedKinds(t, func(z *scene) {
		p := z.newPeer()
		w := z.join(z.Context(), p)
		time.Sleep(advisory.MaxGrantWait)
		z.release()
		z.MustUnlock(z.wantNoGrant(p, w))
	})
}

func TestARunOfGrantsEndsAfterFifteen(t *testing.T) {
	forGrantedKinds(t, func(z *scene) {
		var peers []*peer
		var waiters []*fixture.Waiter
		for range 18 {
			p := z.newPeer()
			peers, waiters = append(peers, p), append(waiters, z.join(z.Context(), p))
		}
		z.release()
		var attempted []int
		for i, w := range waiters {
			z.MustUnlock(z.await(moment, w))
			if !peers[i].accepted() {
				attempted = append(attempted, i+1)
			}
		}
		if !slices.Equal(attempted, []int{16}) {
			z.Errorf("the waiters %v got no grant, want only waiter 16", attempted)
		}
	})
}

// The subscriber stands for Redisson, which can acquire only a lock that is left free.
func TestASubscriberOfTheSharedChannelPreventsGrants(t *testing.T) {
	forGrantedKinds(t, func(z *scene) {
		p := z.newPeer()
		w := z.join(z.Context(), p)
		sub := z.Dial(z.Server.Addr()).Subscribe(z.Ctx(), z.kind.channel)
		defer sub.Close()
		redistest.Eventually(z, moment, "the channel has a subscriber", func() bool { return z.Subscribers() == 1 })
		z.release()
		z.MustUnlock(z.wantNoGrant(p, w))
	})
}

// The poller's second attempt falls between the next release and the attempt of the head,
// which is slow. A grant would leave no such gap.
func TestAPollingWaiterPausesGrantsAndGetsItsTurn(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const interval = 20 * time.Millisecond
		z := newScene(t, plain)
		polling := z.Client.RLock("orders", holdfast.WithPolling(func() backoff.BackOff {
			return backoff.NewConstantBackOff(interval)
		}))
		p := z.newPeer()
		w := z.join(z.Context(), p)
		distant := z.follow(z.Context(), z.DistantClient(2*interval))
		z.release()
		h := z.wantAccepted(moment, p, w)
		poller := z.StartAcquire(polling.Lock)
		time.Sleep(moment)
		z.MustUnlock(h)
		z.MustUnlock(z.await(interval, poller))
		z.AwaitAndUnlock(time.Second, distant)

		pause := keys.AdvisoryQueue("orders") + "_pause"
		if !z.Exists(pause) {
			z.Errorf("got no key %s, want one", pause)
		}
		time.Sleep(5 * time.Second)
		z.WantNoKeys(pause)
	})
}

// A grant is not confirmed by any replica.
func TestNoGrantIsMadeToAClientThatWaitsForReplicas(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := &scene{Env: fixture.NewReplicated(t).Env, kind: plain}
		z.takeThroughQueue(z.DirectClient())
		p := z.newPeer(holdfast.WithReplicaAcks(1))
		w := z.join(z.Context(), p)
		z.release()
		z.MustUnlock(z.wantNoGrant(p, w))
	})
}
