package synchronizers

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// setPermits creates the semaphore with n permits. It must not exist yet.
func setPermits(z *fixture.Semaphores, n int) {
	z.Helper()
	if set, err := z.Other.TrySetPermits(z.Ctx(), n); !set || err != nil {
		z.Fatalf("TrySetPermits: got %v, %v, want true", set, err)
	}
}

// startAcquire starts a call for n permits on a new goroutine.
func startAcquire(z *fixture.Semaphores, s fixture.Pool, n int) *fixture.Waiter {
	return z.StartAcquire(fixture.AcquirePermits(s.Acquire, n))
}

// awaitSubscriber waits until a client has subscribed to the channel.
func awaitSubscriber(z *fixture.Env, channel string) {
	z.Helper()
	redistest.Eventually(z, fixture.Timeout, "a waiter has subscribed", func() bool {
		reply, err := z.Server.Do(z.Ctx(), "PUBSUB", "NUMSUB", channel).Slice()
		return err == nil && reply[1].(int64) > 0
	})
}

// clientWithout returns a client whose ACL allows everything except one command.
func clientWithout(z *fixture.Env, command string) *holdfast.Client {
	z.Helper()
	z.Exec("ACL", "SETUSER", "limited", "reset", "on", ">x", "~*", "&*", "+@all", "-"+command)
	return z.NewClient(z.Dial(z.Server.Addr(), func(o *redis.Options) { o.Username, o.Password = "limited", "x" }))
}

// wantPermits fails the test unless s has the given numbers of free and held permits.
func wantPermits(z *fixture.Env, s fixture.Pool, wantFree, wantHeld int) {
	z.Helper()
	if free, held, err := s.Permits(z.Ctx()); free != wantFree || held != wantHeld || err != nil {
		z.Errorf("Permits: got %d free, %d held, %v, want %d and %d", free, held, err, wantFree, wantHeld)
	}
}

// awaitAllFree waits up to d until the semaphore has want permits and none is held. It
// has to wait because an unanswered acquire is rolled back in the background.
func awaitAllFree(z *fixture.Semaphores, d time.Duration, want int) {
	z.Helper()
	var free, held int
	var err error
	defer func() {
		if z.Failed() {
			z.Logf("Permits: got %d free, %d held, %v, want %d and 0", free, held, err, want)
		}
	}()
	redistest.Eventually(z, d, "all permits are free", func() bool {
		free, held, err = z.Other.Permits(z.Ctx())
		return free == want && held == 0
	})
}

// A latchEnv is a fixture.Env in which "orders" is a latch.
type latchEnv struct {
	*fixture.Env
	mine, other *holdfast.CountDownLatch // of the client behind the proxy, and of a direct one
}

func newLatchEnv(t *testing.T) *latchEnv {
	z := fixture.New(t)
	return &latchEnv{z, z.Client.CountDownLatch("orders"), z.DirectClient().CountDownLatch("orders")}
}

// setCount sets the count of the latch, which must be 0.
func (z *latchEnv) setCount(n int) {
	z.Helper()
	if set, err := z.other.TrySetCount(z.Ctx(), n); !set || err != nil {
		z.Fatalf("TrySetCount: got %v, %v, want true", set, err)
	}
}

// wantCount fails the test unless the latch has the given count.
func (z *latchEnv) wantCount(want int) {
	z.Helper()
	if n, err := z.other.Count(z.Ctx()); n != want || err != nil {
		z.Errorf("Count: got %d, %v, want %d", n, err, want)
	}
}

// startWait calls l.Wait on a new goroutine, and returns once the waiter has subscribed.
// The channel receives the result of Wait.
func (z *latchEnv) startWait(l *holdfast.CountDownLatch) (done chan error) {
	z.Helper()
	ctx := z.Ctx()
	done = make(chan error, 1)
	go func() { done <- l.Wait(ctx) }() // ends with ctx at the latest
	awaitSubscriber(z.Env, keys.LatchChannel(l.Name(), false))
	return done
}

// awaitOpen fails the test unless the Wait that reports to done returns nil within d. A
// waiter also reads the count every 5 s, so only a shorter d proves a notification.
func (z *latchEnv) awaitOpen(d time.Duration, done chan error) {
	z.Helper()
	select {
	case err := <-done:
		z.WantError("Wait", err, nil)
	case <-time.After(d + fixture.Slack):
		z.Fatalf("Wait: got no return within %v, want the latch to open", d)
	}
}
