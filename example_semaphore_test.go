package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/holdfast-go/holdfast"
)

// A call acquires all of its permits or none.
func ExampleSemaphore_TryAcquire() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	gpus := client.Semaphore("semaphore:gpus", holdfast.WithInitialPermits(3))

	hold, err := gpus.Acquire(ctx, 2)
	if err != nil {
		log.Fatal(err)
	}
	defer hold.Unlock(ctx)
	_, err = gpus.TryAcquire(ctx, 2, 0, 0)
	fmt.Println(gpus.Name(), errors.Is(err, holdfast.ErrNotAcquired))
	fmt.Println(gpus.Permits(ctx))
	// Output:
	// semaphore:gpus true
	// 1 2 <nil>
}

// Only the first TrySetPermits has an effect. AddPermits changes the size later.
func ExampleSemaphore_TrySetPermits() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	gpus := client.Semaphore("semaphore:gpus")

	fmt.Println(gpus.TrySetPermits(ctx, 3))
	fmt.Println(gpus.TrySetPermits(ctx, 8))
	fmt.Println(gpus.AddPermits(ctx, 1))
	fmt.Println(gpus.Permits(ctx))
	// Output:
	// true <nil>
	// false <nil>
	// <nil>
	// 4 0 <nil>
}

// The hold has all permits that were free, and Unlock returns them.
func ExampleSemaphore_DrainPermits() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	gpus := client.Semaphore("semaphore:gpus")
	_, err := gpus.TrySetPermits(ctx, 3)
	if err != nil {
		log.Fatal(err)
	}

	hold, err := gpus.DrainPermits(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer hold.Unlock(ctx)
	fmt.Println(hold.Count())
	// Output: 3
}

// The work holds the only permit, so a single attempt to get another one fails.
func ExamplePermitSemaphore_Do() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	licenses := client.PermitSemaphore("semaphore:licenses", holdfast.WithInitialPermits(1))

	err := licenses.Do(ctx, 1, func(ctx context.Context) error {
		_, err := licenses.TryAcquire(ctx, 1, 0, 0)
		fmt.Println(licenses.Name(), errors.Is(err, holdfast.ErrNotAcquired))
		return nil
	})
	fmt.Println(err)
	// Output:
	// semaphore:licenses true
	// <nil>
}

// Held permits count toward the new size.
func ExamplePermitSemaphore_SetPermits() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	licenses := client.PermitSemaphore("semaphore:licenses")
	_, err := licenses.TrySetPermits(ctx, 3)
	if err != nil {
		log.Fatal(err)
	}
	hold, err := licenses.Acquire(ctx, 2)
	if err != nil {
		log.Fatal(err)
	}
	defer hold.Unlock(ctx)

	fmt.Println(licenses.SetPermits(ctx, 10))
	fmt.Println(licenses.AddPermits(ctx, -1))
	fmt.Println(licenses.Permits(ctx))
	// Output:
	// <nil>
	// <nil>
	// 7 2 <nil>
}
