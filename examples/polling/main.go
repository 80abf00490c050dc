// Polling: wait for a lock by retrying with a backoff policy instead of subscribing.
// The waiter notices a release at its next attempt.
package main

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/anyredis"
)

// newBackOff returns one waiter's policy: 10 ms to 200 ms, with jitter and no time limit.
func newBackOff() backoff.BackOff {
	return backoff.NewExponentialBackOff(
		backoff.WithInitialInterval(10*time.Millisecond),
		backoff.WithMaxInterval(200*time.Millisecond),
		backoff.WithMaxElapsedTime(0),
	)
}

func main() {
	ctx := context.Background()
	rdb, done := anyredis.Open()
	defer done()
	client, err := holdfast.New(rdb)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	orders := client.RLock("lock:example:polling", holdfast.WithPolling(newBackOff))

	first, err := orders.Lock(ctx)
	if err != nil {
		log.Fatal(err)
	}
	time.AfterFunc(100*time.Millisecond, func() { _ = first.Unlock(ctx) })

	second, err := orders.Lock(ctx)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("acquired without a subscription")
	if err := second.Unlock(ctx); err != nil {
		log.Fatal(err)
	}
}
