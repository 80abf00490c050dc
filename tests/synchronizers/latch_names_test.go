package synchronizers

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// The latches N and {N} store their generations, which identify each setting of a latch,
// under the same key. Setting or opening one of them must not release the waiters of the
// other. A waiter still returns if its own latch is deleted and set again.
func TestLatchIgnoresTheNameThatDiffersByBraces(t *testing.T) {
	t.Parallel()
	for name, otherName := range map[string]string{"orders": "{orders}", "{orders}": "orders"} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := newLatchEnv(t)
			z.mine, z.other = z.Client.CountDownLatch(name), z.DirectClient().CountDownLatch(name)
			other := z.DirectClient().CountDownLatch(otherName)
			z.setCount(1)
			done := z.startWait(z.mine)
			wantWaiting := func(after string) {
				select {
				case err := <-done:
					z.Fatalf("after %s of %q: Wait: got a return with error %v, want it to keep waiting", after, otherName, err)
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
			z.setCount(1)
			z.awaitOpen(5*time.Second, done)
		})
	}
}

// Before stored format 4, a generation has no mark for the name of its latch. A waiter on
// either name takes such a generation as its own latch having been set again, and returns.
func TestLatchNoticesAnUnmarkedGeneration(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"orders", "{orders}"} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := newLatchEnv(t)
			z.mine, z.other = z.Client.CountDownLatch(name), z.DirectClient().CountDownLatch(name)
			z.setCount(1)
			done := z.startWait(z.mine)
			time.Sleep(time.Second)
			z.Exec("SET", keys.LatchGeneration(name), 1234567890123)
			z.awaitOpen(5*time.Second, done)
		})
	}
}
