// Quickstart: mutual exclusion between concurrent callers. Do acquires the lock, runs a
// function with a context that is canceled if the lock is lost, and releases the lock.
// The program needs a Redis server at REDIS_URL, or on localhost:6379.
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

func main() {
	ctx := context.Background()
	options, err := redis.ParseURL(cmp.Or(os.Getenv("REDIS_URL"), "redis://localhost:6379"))
	if err != nil { // err may contain the password
		log.Fatal("invalid REDIS_URL: use the form redis://user:password@host:6379/0")
	}
	rdb := redis.NewClient(options)
	defer rdb.Close()
	if err := rdb.Ping(ctx).Err(); err != nil {
		log.Fatalf("start redis-server, or set REDIS_URL: %v", err)
	}
	client, err := holdfast.New(rdb)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	orders := client.RLock("lock:example:quickstart")

	total := 0 // guarded by the lock
	var group sync.WaitGroup
	for range 10 {
		group.Go(func() {
			err := orders.Do(ctx, func(ctx context.Context) error {
				total++ // pass ctx to any slow work
				return nil
			})
			if err != nil {
				log.Print(err)
			}
		})
	}
	group.Wait()
	fmt.Println("total:", total)
}
