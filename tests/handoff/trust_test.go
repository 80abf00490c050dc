package handoff

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The message is late and no renewal arrives. A window that started at the message, or
// that had the full lease, would still be open when the next client acquires.
func TestAGrantIsNotTrustedBeyondItsLeaseInRedis(t *testing.T) {
	forGrantedKinds(t, func(z *scene) {
		const delay = 400 * time.Millisecond
		p := z.newPeer()
		p.grantDelay.Store(int64(delay))
		// The client also releases a lost hold, which would hide when the lock expires.
		p.drop("rlock.renew", "rlock.release", "rwlock.write_release")
		w := z.join(z.Context(), p)
		z.release()
		z.wantGrantInRedis()
		expiry := time.Now().Add(z.TTL())
		h := z.wantAccepted(delay+moment, p, w)
		ctx := h.Context(z.Context())
		next := z.StartAcquire(z.kind.open(z.DirectClient()).Lock)

		time.Sleep(time.Until(expiry) - 200*time.Millisecond)
		z.WantError("the context during the lease", ctx.Err(), nil)
		time.Sleep(time.Until(expiry) - moment)
		z.wantWaiting(next)
		if ctx.Err() == nil {
			z.Error("the hold is still trusted as its lock expires, want its context to have ended")
		}
		z.AwaitAndUnlock(200*time.Millisecond, next)
		z.WantError("Err", h.Err(), holdfast.ErrLost)
		p.proxy.Decide(nil)
	})
}

// Neither the release nor a renewal reaches Redis until the short lease has expired. The
// work ended while the hold was trusted, so Unlock must not report a loss.
func TestAGrantThatIsUnlockedWithinItsWindowIsNotLost(t *testing.T) {
	forGrantedKinds(t, func(z *scene) {
		p := z.newPeer()
		w := z.join(z.Context(), p)
		z.release()
		h := z.wantAccepted(moment, p, w)
		deliver := make(chan struct{})
		p.proxy.Decide(func(faultproxy.Command) faultproxy.Decision { return faultproxy.GateRequest(deliver) })
		unlocked := make(chan error, 1)
		go func() { unlocked <- h.Unlock(z.Context()) }()

		time.Sleep(advisory.GrantLease + moment)
		if z.Exists("orders") {
			z.Fatal("the lock still exists after the short lease, want it to have expired")
		}
		close(deliver)
		z.WantError("Unlock", redistest.Await(z, fixture.Timeout, "Unlock returns", unlocked), nil)
		z.WantError("Err", h.Err(), holdfast.ErrUnlocked)
	})
}

// The waiter's checks are lost too, so the message is the first that it learns.
func TestAGrantThatArrivesAfterItsLeaseIsNotAccepted(t *testing.T) {
	forGrantedKinds(t, func(z *scene) {
		const delay = advisory.GrantLease + 300*time.Millisecond
		p := z.newPeer()
		p.grantDelay.Store(int64(delay))
		w := z.join(z.Context(), p)
		p.drop("check")
		z.release()
		z.wantGrantInRedis()
		time.Sleep(advisory.GrantLease + moment)
		other := z.MustLock(z.kind.open(z.DirectClient()), fixture.SingleAttempt)
		time.Sleep(delay)
		z.wantWaiting(w)
		p.proxy.Decide(nil)
		z.MustUnlock(other)
		h := z.await(time.Second, w)
		z.wantFullLease(h)
		z.MustUnlock(h)
	})
}

// The waiter has since made an attempt that recreated its entry, so a trust window that
// started at the latest attempt would still be open.
func TestAnExpiredGrantIsNotAcceptedAfterALaterAttempt(t *testing.T) {
	forGrantedKinds(t, func(z *scene) {
		p := z.newPeer()
		p.grantGate = make(chan struct{})
		deliver := sync.OnceFunc(func() { close(p.grantGate) })
		defer deliver()
		w := z.join(z.Context(), p)
		granted := z.lastCandidate()
		p.drop("check")
		z.release()
		z.wantGrantInRedis()
		time.Sleep(advisory.GrantLease + moment)
		other := z.MustLock(z.kind.open(z.DirectClient()), fixture.SingleAttempt)
		p.proxy.Decide(nil)
		redistest.Eventually(z, time.Second, "the waiter is queued again", func() bool { return z.QueueLength() == 1 })
		if got := z.lastCandidate(); got != granted {
			z.Fatalf("got the entry %v, want %v again", got, granted)
		}
		deliver()
		time.Sleep(moment)
		z.wantWaiting(w)
		z.MustUnlock(other)
		z.MustUnlock(z.await(nextCheck, w))
	})
}

// Too little of the trust window would be left for a renewal.
func TestALateGrantIsConfirmedByAnAttempt(t *testing.T) {
	forGrantedKinds(t, func(z *scene) {
		const delay = advisory.GrantLease/2 + 100*time.Millisecond
		p := z.newPeer()
		p.grantDelay.Store(int64(delay))
		w := z.join(z.Context(), p)
		p.drop("check")
		z.release()
		z.wantGrantInRedis()
		h := z.await(delay+fixture.ReadTimeout, w)
		if p.accepted() {
			z.Error("got the lock by a grant, want an attempt")
		}
		z.wantFullLease(h)
		p.proxy.Decide(nil)
		z.MustUnlock(h)
	})
}

func TestALostGrantIsRepairedByTheNextAttempt(t *testing.T) {
	forGrantedKinds(t, func(z *scene) {
		p := z.newPeer()
		p.losesGrant.Store(true)
		w := z.join(z.Context(), p)
		z.release()
		z.wantGrantInRedis()
		h := z.await(nextCheck, w)
		z.wantFullLease(h)
		z.MustUnlock(h)
		z.WantNoKeys("*orders*")
	})
}

func TestOnlyTheGrantForTheCurrentEntryIsAccepted(t *testing.T) {
	forGrantedKinds(t, func(z *scene) {
		p := z.newPeer()
		ctx, cancel := context.WithCancel(z.Context())
		w := z.join(ctx, p)
		earlier := z.lastCandidate()
		cancel()
		z.Await(moment, "the first call returns", w.Done)
		time.Sleep(moment)

		w = z.join(z.Context(), p)
		c := z.lastCandidate()
		for _, message := range []string{
			earlier.grant(),
			candidate{random: earlier.random, owner: c.owner}.grant(),
			candidate{random: c.random, owner: earlier.owner}.grant(),
			c.grant() + "x",
			"grant 1",
			"1",
		} {
			z.Exec("PUBLISH", c.channel, message)
			time.Sleep(moment)
			z.wantWaiting(w)
		}
		z.release()
		z.MustUnlock(z.wantAccepted(moment, p, w))
		// Otherwise the messages above could have been ignored for their format alone.
		if got := p.lastGrant.Load().(string); !strings.Contains(got, c.grant()) {
			z.Errorf("got the grant %q, want %q", got, c.grant())
		}
	})
}

// An attempt stays in the network while the client continues. It may still be executed
// at any time, so its owner must not become that of a hold.
func TestTheOwnerOfAnUnansweredAttemptIsNeverTrusted(t *testing.T) {
	forGrantedKinds(t, func(z *scene) {
		p := z.newPeer()
		w := z.join(z.Context(), p)
		abandoned := z.lastCandidate()
		deliver := make(chan struct{})
		p.proxy.OnNew("EVALSHA", faultproxy.GateRequest(deliver))
		z.Exec("PUBLISH", abandoned.channel, "turn")
		time.Sleep(5 * time.Second)
		z.Exec("PUBLISH", abandoned.channel, abandoned.grant())
		time.Sleep(moment)
		z.wantWaiting(w)
		close(deliver)
		time.Sleep(moment)
		z.release()
		h := z.await(fixture.Timeout, w)
		if h.Owner() == abandoned.owner {
			z.Errorf("got a hold of %s, which has an unanswered attempt, want a new owner", h.Owner())
		}
		z.wantFullLease(h)
		z.MustUnlock(h)
	})
}
