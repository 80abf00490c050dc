// Trylock: acquire a lock with a bounded wait and a fixed lease.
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
	client, err := holdfast.New(rdb)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	orders := client.RLock("lock:example:trylock")

	first, err := orders.TryLock(ctx, 0, 3*time.Second) // one attempt; expires after 3 s
	if err != nil {
		log.Fatal(err)
	}

	_, err = orders.TryLock(ctx, 0, 10*time.Second) // does not wait
	switch {
	case errors.Is(err, holdfast.ErrNotAcquired):
		fmt.Println("busy:", err)
	case err != nil:
		log.Fatal(err)
	}

	// Wait long enough for the first lease to expire.
	second, err := orders.TryLock(ctx, 10*time.Second, 10*time.Second)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("acquired after the first lease expired")

	// Unlocking an expired hold does not affect the new holder.
	if err := first.Unlock(ctx); errors.Is(err, holdfast.ErrLost) {
		fmt.Println("first hold:", err)
	}
	if err := second.Unlock(ctx); err != nil {
		log.Fatal(err)
	}
}
