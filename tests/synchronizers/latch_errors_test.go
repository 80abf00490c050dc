package synchronizers

import (
	"context"
	"testing"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Wait fails instead of blocking if its polling function returns no policy, or if the ACL
// forbids SUBSCRIBE.
func TestWaitFailsIfItHasNoWayToWait(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		if _, err := z.Client.CountDownLatch("orders").TrySetCount(z.Ctx(), 1); err != nil {
			z.Fatal(err)
		}
		noPolicy := holdfast.WithPolling(func() backoff.BackOff { return nil })
		z.WantAdvice("Wait without a policy", z.Client.CountDownLatch("orders", noPolicy).Wait(z.Ctx()), "nil")
	})
}

// A nil latch or a nil context gets an error instead of a panic.
func TestALatchRejectsNilArguments(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		var latch *holdfast.CountDownLatch
		if err := latch.Wait(z.Ctx()); err == nil {
			z.Error("Wait of a nil latch: got no error, want one")
		}
		var ctx context.Context
		if err := z.Client.CountDownLatch("orders").CountDown(ctx); err == nil {
			z.Error("CountDown with a nil context: got no error, want one")
		}
	})
}
