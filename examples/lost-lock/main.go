// Lost lock: the watchdog renews a lock for as long as the work takes. If the lock is
// lost anyway, the work's context is canceled with ErrLost as its cause.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/anyredis"
)

func main() {
	ctx := context.Background()
	rdb, done := anyredis.Open()
	defer done()
	client, err := holdfast.New(rdb, holdfast.WithWatchdogTimeout(3*time.Second))
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	orders := client.RLock("lock:example:watchdog-loss")

	err = orders.Do(ctx, func(ctx context.Context) error {
		work(ctx, 4500*time.Millisecond)
		fmt.Println("context error after 1.5 leases:", ctx.Err())

		if _, err := orders.ForceUnlock(ctx); err != nil { // simulate a loss
			return err
		}
		work(ctx, time.Minute) // canceled by the next renewal, within a second
		fmt.Println("work canceled:", context.Cause(ctx))
		return nil // Do reports the loss anyway
	})
	fmt.Println("Do returned ErrLost:", errors.Is(err, holdfast.ErrLost))
}

// work simulates a task that takes d and stops early if ctx is canceled.
func work(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
