package holds

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// minHold is the minimum hold time in most tests.
const minHold = 1500 * time.Millisecond

// wantLockedUntil fails the test if z.Other acquires the lock before the given time, or
// not soon after it.
func wantLockedUntil(z *fixture.Env, until time.Time) {
	z.Helper()
	h, err := z.Other.TryLock(z.Ctx(), fixture.Timeout, 0)
	if err != nil {
		z.Fatalf("TryLock: %v", err)
	}
	if early := time.Until(until); early > 0 {
		z.Errorf("another client acquired the lock %v too early", early)
	} else if early < -5*time.Second-fixture.Slack { // a fair lock's waiters poll every 5 s
		z.Errorf("another client acquired the lock %v too late", -early)
	}
	z.MustUnlock(h)
}

// mustGiveAway returns the transfer token for h, or fails the test.
func mustGiveAway(z *fixture.Env, h holdfast.Hold, lease time.Duration) string {
	z.Helper()
	token, err := holdfast.GiveAway(z.Ctx(), h, lease)
	if err != nil {
		z.Fatalf("GiveAway: %v", err)
	}
	return token
}

// mustTakeUp redeems a transfer token, or fails the test.
func mustTakeUp(z *fixture.Env, l holdfast.Lock, token string, opts ...holdfast.AcquireOption) holdfast.Hold {
	z.Helper()
	h, err := holdfast.TakeUp(z.Ctx(), l, token, opts...)
	if err != nil {
		z.Fatalf("TakeUp: %v", err)
	}
	return h
}

// forEachKindAndLoss runs test in virtual time for each of fixture.SingleKinds and each
// way to lose a command.
func forEachKindAndLoss(t *testing.T, test func(z *fixture.Env, d faultproxy.Decision, executed bool)) {
	t.Parallel()
	for _, kind := range fixture.SingleKinds {
		for _, loss := range fixture.LossModes {
			redistest.RunVirtual(t, kind.Name+"/"+loss.Name, func(t *testing.T) {
				z := fixture.New(t)
				z.Lock, z.Other = kind.Lock(z.Client, "orders"), kind.Lock(z.DirectClient(), "orders")
				test(z, loss.Decision, loss.Executed)
			})
		}
	}
}

// ordersQuorum returns a quorum lock of "orders" on three clients.
func ordersQuorum(c []*holdfast.Client) holdfast.Lock {
	return c[0].RedLock(c[0].RLock("orders"), c[1].RLock("orders"), c[2].RLock("orders"))
}
