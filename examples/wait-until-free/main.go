// Wait until free: wait for a lock's release without acquiring it or delaying its waiters.
//
// Give the wait a deadline: it continues through outages, and can miss a release that
// another acquire follows immediately. The lock may be held again when the wait ends, and
// a free write lock may still have readers.
package main

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/anyredis"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	rdb, done := anyredis.Open()
	defer done()
	client, err := holdfast.New(rdb)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	lock := client.RLock("lock:example:import")

	hold, err := lock.Lock(ctx) // stands in for another process
	if err != nil {
		log.Fatal(err)
	}
	time.AfterFunc(100*time.Millisecond, func() {
		fmt.Println("releasing the lock")
		if err := hold.Unlock(ctx); err != nil {
			log.Print(err)
		}
	})

	if err := waitUntilFree(ctx, lock); err != nil {
		log.Fatal(err)
	}
	fmt.Println("the lock is free")
}

func waitUntilFree(ctx context.Context, lock holdfast.Lock) error {
	for holder, err := range holdfast.Observe(ctx, lock) {
		if err != nil || holder.Owner == "" {
			return err
		}
	}
	return ctx.Err() // the loop ends without an error when ctx is done
}
