package holdfasttest_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

// startTest stands in for the *testing.T of a test. end runs its cleanups and prints its
// failures.
func startTest() (t testing.TB, end func()) {
	r := new(recorder)
	return r, func() {
		for _, cleanup := range slices.Backward(r.cleanups) {
			cleanup()
		}
		for _, failure := range r.failures {
			fmt.Println(failure)
		}
	}
}

func ExampleNewClient() {
	t, end := startTest() // in a test, use its t
	defer end()
	client := holdfasttest.NewClient(t, holdfast.WithClientInfo("checkout"))

	err := client.RLock("lock:orders:42").Do(context.Background(), func(context.Context) error {
		fmt.Println("processing order 42")
		return nil
	})
	fmt.Println(err)
	// Output:
	// processing order 42
	// <nil>
}

// A reader in another process keeps writers out.
func ExampleNewPeer() {
	t, end := startTest() // in a test, use its t
	defer end()
	client := holdfasttest.NewClient(t)
	peer := holdfasttest.NewPeer(t, client)

	_ = peer.ReadWriteLock("lock:prices").ReadLock().Do(context.Background(), func(ctx context.Context) error {
		_, err := client.ReadWriteLock("lock:prices").WriteLock().TryLock(ctx, 0, 0)
		fmt.Println(errors.Is(err, holdfast.ErrNotAcquired))
		return nil
	})
	// Output: true
}

func ExampleBusy() {
	t, end := startTest() // in a test, use its t
	defer end()
	gpus := holdfasttest.NewClient(t).Semaphore("semaphore:gpus", holdfast.WithInitialPermits(3))

	free := holdfasttest.Busy(t, gpus)
	fmt.Println(gpus.Permits(context.Background()))
	free()
	fmt.Println(gpus.Permits(context.Background()))
	// Output:
	// 0 3 <nil>
	// 3 0 <nil>
}

func ExampleBusy_rateLimiter() {
	t, end := startTest() // in a test, use its t
	defer end()
	payments := holdfasttest.NewClient(t).RateLimiter("rate:payments", 100, time.Minute)

	free := holdfasttest.Busy(t, payments)
	var refusal *holdfast.RateLimitError
	if err := payments.TryAcquire(context.Background(), 1, 0); errors.As(err, &refusal) {
		fmt.Println("retry after", refusal.RetryAfter)
	}
	free()
	fmt.Println(payments.TryAcquire(context.Background(), 1, 0))
	// Output:
	// retry after 1m0s
	// <nil>
}

func ExampleLose() {
	t, end := startTest() // in a test, use its t
	defer end()
	order := holdfasttest.NewClient(t).RLock("lock:orders:42")

	err := order.Do(context.Background(), func(ctx context.Context) error {
		holdfasttest.Lose(t, order)
		fmt.Println(ctx.Err())
		return nil
	})
	fmt.Println(errors.Is(err, holdfast.ErrLost))
	// Output:
	// context canceled
	// true
}

// Any lock with the same name identifies a lock that the test cannot reach.
func ExampleTarget() {
	t, end := startTest() // in a test, use its t
	defer end()
	client := holdfasttest.NewClient(t)
	locks := client.NamedLocks()

	var target holdfasttest.Target = client.RLock("lock:certs")
	fmt.Println(locks.Lock(context.Background(), "lock:certs"))
	holdfasttest.Lose(t, target)
	fmt.Println(errors.Is(locks.Unlock(context.Background(), "lock:certs"), holdfast.ErrLost))
	// Output:
	// <nil>
	// true
}

func ExampleDown() {
	t, end := startTest() // in a test, use its t
	defer end()
	client := holdfasttest.NewClient(t)

	holdfasttest.Down(t, client)
	_, err := client.RLock("lock:orders:42").TryLock(context.Background(), 0, 0)
	fmt.Println(errors.Is(err, holdfast.ErrUnavailable))
	// Output: true
}

// A waiting call outlasts an outage.
func ExampleUp() {
	t, end := startTest() // in a test, use its t
	defer end()
	client := holdfasttest.NewClient(t)

	holdfasttest.Down(t, client)
	result := make(chan error)
	go func() {
		result <- client.RLock("lock:orders:42").Do(context.Background(), func(context.Context) error { return nil })
	}()
	holdfasttest.Up(t, client)
	fmt.Println(<-result)
	// Output: <nil>
}
