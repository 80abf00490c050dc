package holds

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The hold stays valid, and renewals keep its TTL between about 20 s and the default
// lease of 30 s. Unlock then deletes the key.
func TestTheWatchdogKeepsAHoldForTenHours(t *testing.T) {
	redistest.Long(t)
	fixture.InBubble(t, func(v *fixture.Bubble) {
		h := v.MustLock(v.NewLink())
		for range 10 * 60 {
			time.Sleep(time.Minute)
			if err := h.Err(); err != nil {
				v.Fatalf("the hold: %v", err)
			}
			if ttl := v.Server.TTL("orders"); ttl < 19*time.Second || ttl > 30*time.Second {
				v.Fatalf("TTL: got %v, want 19s to 30s", ttl)
			}
		}
		if err := h.Unlock(context.Background()); err != nil {
			v.Error(err)
		}
		if v.Server.Exists("orders") {
			v.Error("the key exists after Unlock, want it deleted")
		}
	})
}

// Without renewals, the trust window ends exactly one lease (30 s) minus a margin
// (300 ms) after the acquire was sent. The hold and its context then end with ErrLost.
func TestAHoldIsLostWhenItsTrustWindowPasses(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		l := v.NewLink()
		start := time.Now()
		h := v.MustLock(l)
		l.DropAll.Store(true)
		ctx := h.Context(context.Background())
		<-ctx.Done()
		if got, want := time.Since(start), 30*time.Second-300*time.Millisecond; got != want {
			v.Errorf("lost after %v, want %v", got, want)
		}
		if err := context.Cause(ctx); !errors.Is(err, holdfast.ErrLost) || !errors.Is(h.Err(), holdfast.ErrLost) {
			v.Errorf("got cause %v and Err %v, want ErrLost", err, h.Err())
		}
	})
}

// The reply to the last renewal takes 2 s. That delay must not extend the trust window.
func TestTheTrustWindowStartsWhenARenewalIsSent(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		l := v.NewLink()
		h := v.MustLock(l)
		time.Sleep(65 * time.Second) // the hold is no longer probed
		l.ReplyDelay.Store(int64(2 * time.Second))
		l.DropAfterNext.Store(true) // the renewal is the last command that reaches the server
		<-h.Done()
		sent := l.LastWrite.Load().(time.Time)
		if got, want := time.Since(sent), 30*time.Second-300*time.Millisecond; got != want {
			v.Errorf("lost %v after the renewal was sent, want %v", got, want)
		}
	})
}

// All traffic is dropped for 10 s, twenty times. The hold has the default lease of 30 s,
// and is still valid after each outage.
func TestAHoldSurvivesOutagesShorterThanItsTrustWindow(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		l := v.NewLink()
		h := v.MustLock(l)
		for range 20 {
			time.Sleep(11 * time.Second)
			l.DropAll.Store(true)
			time.Sleep(10 * time.Second)
			l.DropAll.Store(false)
			time.Sleep(20 * time.Second)
			if err := h.Err(); err != nil {
				v.Fatalf("the hold: %v", err)
			}
		}
	})
}

// A delayed renewal must neither recreate the released lock nor extend the next holder's
// lease.
func TestARenewalThatIsExecutedAfterUnlockChangesNothing(t *testing.T) {
	t.Parallel()
	for name, taken := range map[string]bool{"the lock is free": false, "another client holds the lock": true} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t, holdfast.WithWatchdogTimeout(2*time.Second))
			monitor := z.Server.Monitor(t)
			h := z.MustLock(z.Lock)
			gate := make(chan struct{})
			time.Sleep(510 * time.Millisecond) // between the first probe and the first renewal
			z.InjectFault(faultproxy.GateRequest(gate))
			redistest.Eventually(z, 2*time.Second, "a renewal has been sent", func() bool { return len(z.Proxy.Log()) > 0 })
			if c := z.Proxy.Log()[0].Command; !slices.Contains(c.Args, "rlock.renew") {
				z.Fatalf("the delayed command: got %v, want a renewal", c.Args)
			}
			z.MustUnlock(h)
			z.WantError("Err", h.Err(), holdfast.ErrUnlocked)
			var other holdfast.Hold
			if taken {
				var err error
				if other, err = z.Other.TryLock(z.Ctx(), 0, 1500*time.Millisecond); err != nil {
					z.Fatal(err)
				}
			}
			close(gate)
			renewal := fmt.Sprintf(`lua "HEXISTS" "orders" %q`, h.Owner())
			redistest.Eventually(z, fixture.Timeout, "the renewal is executed", func() bool { return slices.Contains(monitor(), renewal) })
			if !taken {
				if z.Exists("orders") {
					z.Errorf("after the renewal: got the owners %v, want none", z.Owners())
				}
				return
			}
			z.WantCount(other, "1")
			if ttl, err := z.Other.RemainingTTL(z.Ctx()); err != nil || ttl > 1500*time.Millisecond {
				z.Errorf("RemainingTTL: got %v, %v, want at most 1.5s", ttl, err)
			}
			z.MustUnlock(other)
		})
	}
}
