package synchronizers

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// The latches N and {N} store their generations under the same key.
func TestLatchIgnoresTheNameThatDiffersByBraces(t *testing.T) {
	t.Parallel()
	for name, otherName := range map[string]string{"orders": "{orders}", "{orders}": "orders"} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := newLatched(t)
			z.mine, z.other = z.Client.CountDownLatch(name), z.DirectClient().CountDownLatch(name)
			other := z.DirectClient().CountDownLatch(otherName)
			z.set(1)
			done := z.awaits(z.mine)
			wantWaiting := func(after string) {
				select {
				case err := <-done:
					z.Fatalf("after %s of %q: Wait returned %v at a count of 1", after, otherName, err)
				case <-time.After(6 * time.Second): // longer than the interval between reads
				}
			}
			_, err := other.TrySetCount(z.Ctx(), 1)
			z.WantError("TrySetCount", err, nil)
			wantWaiting("TrySetCount")
			z.WantError("CountDown", other.CountDown(z.Ctx()), nil)
			wantWaiting("CountDown")

			// The waiter still notices that its own latch was lost and set again.
			z.Exec("DEL", name)
			z.set(1)
			z.opens(5*time.Second, done)
		})
	}
}

// Older versions mark no generation, so theirs count for both names.
func TestLatchNoticesAnUnmarkedGeneration(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"orders", "{orders}"} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := newLatched(t)
			z.mine, z.other = z.Client.CountDownLatch(name), z.DirectClient().CountDownLatch(name)
			z.set(1)
			done := z.awaits(z.mine)
			time.Sleep(time.Second)
			z.Exec("SET", keys.LatchGeneration(name), 1234567890123)
			z.opens(5*time.Second, done)
		})
	}
}
