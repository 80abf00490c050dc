package handoff

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
)

func TestAReleaseGrantsTheLockWithoutAnAttempt(t *testing.T) {
	forGrantedKinds(t, func(z *scene) {
		p := z.newPeer()
		w := z.join(z.Context(), p)
		before := p.proxy.Seen()["EVALSHA"]
		z.release()
		h := z.wantAccepted(moment, p, w)
		z.wantGrantInRedis()
		if n := p.proxy.Seen()["EVALSHA"] - before; n != 0 {
			z.Errorf("the waiter sent %d scripts, want none", n)
		}
		if n := z.QueueLength(); n != 0 {
			z.Errorf("got %d entries in the queue, want none", n)
		}
		z.MustUnlock(h)
		z.WantNoKeys("*orders*")
	})
}

func TestAGrantedHoldIsSoonRenewedToTheFullLease(t *testing.T) {
	forGrantedKinds(t, func(z *scene) {
		p := z.newPeer()
		w := z.join(z.Context(), p)
		z.release()
		h := z.wantAccepted(moment, p, w)
		time.Sleep(10*time.Millisecond + moment)
		z.wantFullLease(h)
		time.Sleep(2 * fullLease)
		z.WantError("Err", h.Err(), nil)
		z.MustUnlock(h)
	})
}

func TestAShortGrantedHoldCostsNoRenewal(t *testing.T) {
	forGrantedKinds(t, func(z *scene) {
		p := z.newPeer()
		var renewals atomic.Int64
		p.proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			if c.Runs("rlock.renew") {
				renewals.Add(1)
			}
			return faultproxy.Pass
		})
		w := z.join(z.Context(), p)
		z.release()
		h := z.wantAccepted(moment, p, w)
		time.Sleep(moment)
		z.MustUnlock(h)
		time.Sleep(advisory.GrantLease)
		if n := renewals.Load(); n != 0 {
			z.Errorf("got %d renewals, want none", n)
		}
	})
}

// The message is lost, so the waiter gives up without knowing that it has the lock.
func TestAWaiterThatGivesUpReleasesARacingGrant(t *testing.T) {
	forGrantedKinds(t, func(z *scene) {
		p, next := z.newPeer(), z.newPeer()
		p.losesGrant.Store(true)
		ctx, cancel := context.WithCancel(z.Context())
		defer cancel()
		w, behind := z.join(ctx, p), z.join(z.Context(), next)
		z.release()
		z.wantGrantInRedis()
		cancel()
		z.Await(moment, "the call returns", w.Done)
		z.WantError("Lock", w.Err, context.Canceled)
		z.MustUnlock(z.await(moment, behind))
		z.WantNoKeys("*orders*")
	})
}
