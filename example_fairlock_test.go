package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/holdfast-go/holdfast"
)

// Do waits behind all earlier callers, in any process.
func ExampleClient_FairLock_do() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	printer := client.FairLock("lock:printer")

	err := printer.Do(ctx, func(ctx context.Context) error {
		fmt.Println("printing") // ctx is canceled if the lock is lost
		return nil
	}, holdfast.WithWait(time.Minute))
	fmt.Println(err)
	// Output:
	// printing
	// <nil>
}

// The holder reenters without joining the queue.
func ExampleClient_FairLock_lock() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	printer := client.FairLock("lock:printer")

	outer, err := printer.Lock(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer outer.Unlock(ctx)
	inner, err := printer.Lock(outer.Context(ctx))
	if err != nil {
		log.Fatal(err)
	}
	defer inner.Unlock(ctx)
	fmt.Println(inner.Count())
	// Output: 2
}

// A wait of 0 makes a single attempt.
func ExampleClient_FairLock_tryLock() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	printer := client.FairLock("lock:printer")

	hold, err := printer.TryLock(ctx, 0, 0)
	if err != nil {
		log.Fatal(err)
	}
	defer hold.Unlock(ctx)
	_, err = printer.TryLock(ctx, 0, 0) // another owner
	fmt.Println(errors.Is(err, holdfast.ErrNotAcquired))
	// Output: true
}
