package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"log"
)

// Each CountDown counts, whereas CountDownOnce counts each work name once.
func ExampleCountDownLatch_CountDown() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	parts := client.CountDownLatch("latch:import:7")
	_, err := parts.TrySetCount(ctx, 5)
	if err != nil {
		log.Fatal(err)
	}

	for range 2 {
		if err := errors.Join(parts.CountDown(ctx), parts.CountDownOnce(ctx, "part 1")); err != nil {
			log.Fatal(err)
		}
	}
	fmt.Println(parts.Count(ctx))
	// Output: 2 <nil>
}

// Waiters return as if the count had reached zero.
func ExampleCountDownLatch_Delete() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	parts := client.CountDownLatch("latch:import:7")
	_, err := parts.TrySetCount(ctx, 5)
	if err != nil {
		log.Fatal(err)
	}

	fmt.Println(parts.Delete(ctx))
	fmt.Println(parts.Name(), parts.Wait(ctx))
	// Output:
	// true <nil>
	// latch:import:7 <nil>
}
