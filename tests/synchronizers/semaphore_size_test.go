package synchronizers

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The warnings about a semaphore whose size is not that of WithInitialPermits.
const (
	sizeDiffers   = "holdfast: the semaphore's size differs from WithInitialPermits, which does not resize it"
	sizeMayDiffer = "holdfast: the semaphore is smaller than WithInitialPermits, unless Java processes hold the missing permits"
)

// A tryAcquireFunc requests n permits of a semaphore that has the given initial permits.
type tryAcquireFunc func(c *holdfast.Client, name string, initial, n int, wait time.Duration) (holdfast.Hold, error)

// forEachSemaphoreVariant runs test on miniredis for both semaphore types, with and
// without idle expiry.
func forEachSemaphoreVariant(t *testing.T, test func(v *fixture.Bubble, kind string, acquire tryAcquireFunc)) {
	t.Parallel()
	for _, kind := range []string{"semaphore", "permits"} {
		for _, idle := range []bool{false, true} {
			t.Run(fmt.Sprint(kind, ", idle expiry ", idle), func(t *testing.T) {
				fixture.InBubble(t, func(v *fixture.Bubble) {
					test(v, kind, func(c *holdfast.Client, name string, initial, n int, wait time.Duration) (holdfast.Hold, error) {
						opts := []holdfast.LockOption{holdfast.WithInitialPermits(initial)}
						if idle {
							opts = append(opts, holdfast.WithIdleExpiry(time.Hour))
						}
						if kind == "permits" {
							return c.PermitSemaphore(name, opts...).TryAcquire(context.Background(), n, wait, 0)
						}
						return c.Semaphore(name, opts...).TryAcquire(context.Background(), n, wait, 0)
					})
				})
			})
		}
	}
}

// The semaphore has 10 permits, and a client uses another WithInitialPermits. The client
// logs one warning with both sizes, whether or not its calls acquire.
func TestADifferentSizeIsLoggedOnce(t *testing.T) {
	forEachSemaphoreVariant(t, func(v *fixture.Bubble, kind string, acquire tryAcquireFunc) {
		_, err := acquire(v.NewLink().Client, "gpus", 10, 3, 0)
		fixture.WantError(v.T, "the first acquire", err, nil)
		for _, c := range []struct {
			initial, n int
			wait       time.Duration
			err        error
		}{
			{2, 1, 0, nil},
			{2, 8, time.Second, holdfast.ErrNotAcquired},
			{20, 1, time.Second, nil},
			{20, 15, 0, holdfast.ErrNotAcquired},
		} {
			var log fixture.Log
			client := v.NewLink(holdfast.WithLogger(log.Logger())).Client
			for range 3 {
				h, err := acquire(client, "gpus", c.initial, c.n, c.wait)
				if fixture.WantError(v.T, "acquire", err, c.err); err == nil {
					fixture.WantError(v.T, "Unlock", h.Unlock(v.Context()), nil)
				}
			}
			message := sizeDiffers
			if kind == "semaphore" && c.initial > 10 {
				message = sizeMayDiffer
			}
			lines := log.Lines(v, message)
			if len(lines) != 1 || lines[0]["level"] != "WARN" || lines[0]["lock"] != "gpus" ||
				lines[0]["size"] != 10.0 || lines[0]["initial_permits"] != float64(c.initial) {
				v.Errorf("%+v: got the log %q, want one warning with both sizes", c, log.Text(v))
			}
		}
	})
}

// Permits that Go or Java processes hold do not cause a warning that the size differs. A
// Semaphore does not record Java holders, so there the tentative warning is allowed.
func TestHeldPermitsCountTowardTheSize(t *testing.T) {
	forEachSemaphoreVariant(t, func(v *fixture.Bubble, kind string, acquire tryAcquireFunc) {
		var log fixture.Log
		newClient := func() *holdfast.Client { return v.NewLink(holdfast.WithLogger(log.Logger())).Client }
		for _, n := range []int{3, 1, 2} {
			_, err := acquire(newClient(), "gpus", 10, n, 0)
			fixture.WantError(v.T, "acquire", err, nil)
		}
		_, err := acquire(newClient(), "gpus", 10, 5, time.Second)
		fixture.WantError(v.T, "acquire", err, holdfast.ErrNotAcquired)
		if log.Text(v) != "" {
			v.Errorf("held by Go: got the log %q, want none", log.Text(v))
		}

		// Redisson takes a permit. It records a holder only for a PermitSemaphore.
		_, _ = v.Server.Incr("gpus", -1)
		if kind == "permits" {
			_, _ = v.Server.ZAdd("{gpus}:timeout", 922337203685477, "0123456789abcdef")
		}
		_, err = acquire(newClient(), "gpus", 10, 1, 0)
		fixture.WantError(v.T, "acquire", err, nil)
		if len(log.Lines(v, sizeDiffers)) > 0 || kind == "permits" && log.Text(v) != "" {
			v.Errorf("held by Java: got the log %q, want no claim that the size differs", log.Text(v))
		}
	})
}

// A client warns about at most 10 semaphores a minute. One that was skipped is reported
// when it is used again later.
func TestSizeWarningsAreRateLimited(t *testing.T) {
	forEachSemaphoreVariant(t, func(v *fixture.Bubble, _ string, acquire tryAcquireFunc) {
		var log fixture.Log
		client := v.NewLink(holdfast.WithLogger(log.Logger())).Client
		use := func(name string) {
			_ = v.Server.Set(name, "10")
			_, err := acquire(client, name, 2, 1, 0)
			fixture.WantError(v.T, "acquire", err, nil)
		}
		for i := range 15 {
			use(fmt.Sprint("customer:", i))
			time.Sleep(time.Second)
		}
		if got := len(log.Lines(v, sizeDiffers)); got != 10 {
			v.Errorf("got %d lines, want 10", got)
		}
		time.Sleep(time.Minute)
		use("customer:14")
		if got := len(log.Lines(v, sizeDiffers)); got != 11 {
			v.Errorf("a minute later: got %d lines, want one more for a semaphore that was skipped", got)
		}
	})
}
