// Fair: a fair lock serves waiters in FIFO order, across all processes. Four customers
// join the queue one at a time and are served in that order.
package main

import (
	"context"
	"fmt"
	"log"
	"sync"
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
	counter := client.FairLock("lock:example:fair") // use the same name in every process

	gate, err := counter.Lock(ctx) // held until all customers are queued
	if err != nil {
		log.Fatal(err)
	}
	var customers sync.WaitGroup
	ticket := 0 // guarded by the lock
	for i, name := range []string{"Ada", "Grace", "Edsger", "Barbara"} {
		customers.Go(func() {
			err := counter.Do(ctx, func(ctx context.Context) error {
				ticket++
				fmt.Printf("ticket %d: %s\n", ticket, name)
				return nil
			})
			if err != nil {
				log.Print(err)
			}
		})
		// Start the next customer only after this one is queued.
		for queued := int64(0); queued <= int64(i); {
			time.Sleep(10 * time.Millisecond)
			if queued, err = rdb.LLen(ctx, "redisson_lock_queue:{lock:example:fair}").Result(); err != nil {
				log.Fatal(err)
			}
		}
	}
	if err := gate.Unlock(ctx); err != nil {
		log.Fatal(err)
	}
	customers.Wait()
}
