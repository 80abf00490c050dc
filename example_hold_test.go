package holdfast_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"time"

	"github.com/holdfast-go/holdfast"
)

// A hold can be unlocked by a different goroutine than the one that acquired it.
func ExampleHold() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	orders := client.RLock("lock:orders")
	acquired := make(chan holdfast.Hold)

	go func() {
		hold, err := orders.Lock(ctx)
		if err != nil {
			log.Fatal(err)
		}
		acquired <- hold
	}()
	hold := <-acquired
	fmt.Println(hold.Unlock(ctx))
	// Output: <nil>
}

func ExampleHold_name() {
	ctx := context.Background()
	client, stop := start()
	defer stop()

	hold, _ := client.RLock("lock:orders").Lock(ctx)
	defer hold.Unlock(ctx)
	fmt.Println(hold.Name())
	// Output: lock:orders
}

// In Redis, the owner is a hash field whose value is its number of holds.
func ExampleHold_owner() {
	ctx := context.Background()
	rdb, stop := startRedis()
	defer stop()
	client, _ := holdfast.New(rdb)
	defer client.Close()

	hold, _ := client.RLock("lock:orders").Lock(ctx)
	defer hold.Unlock(ctx)
	fmt.Println(rdb.HGet(ctx, "lock:orders", hold.Owner()).Val())
	// Output: 1
}

// Count is fixed at acquisition and does not change when other holds are unlocked.
func ExampleHold_count() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	orders := client.RLock("lock:orders")

	outer, _ := orders.Lock(ctx)
	inner, _ := orders.Lock(outer.Context(ctx))
	fmt.Println(outer.Count(), inner.Count())
	_ = outer.Unlock(ctx)
	fmt.Println(inner.Count())
	_ = inner.Unlock(ctx)
	// Output:
	// 1 2
	// 2
}

// Work that does not use a context should check Err before each important step.
func ExampleHold_err() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	hold, _ := client.RLock("lock:orders").Lock(ctx, holdfast.WithLease(2*time.Second))
	defer hold.Unlock(ctx)

	fmt.Println(hold.Err())
	<-hold.Done() // wait for the lease to expire
	fmt.Println(hold.Err())
	// Output:
	// <nil>
	// holdfast: hold lost
}

// Locking with a hold's context reenters. The last Unlock releases the lock.
func ExampleHold_context() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	orders := client.RLock("lock:orders")

	outer, _ := orders.Lock(ctx)
	inner, _ := orders.Lock(outer.Context(ctx))
	fmt.Println(inner.Owner() == outer.Owner(), inner.Count())

	_ = outer.Unlock(ctx) // holds can be unlocked in any order
	fmt.Println(orders.IsLocked(ctx))
	_ = inner.Unlock(ctx)
	fmt.Println(orders.IsLocked(ctx))
	// Output:
	// true 2
	// true <nil>
	// false <nil>
}

func ExampleHold_extend() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	orders := client.RLock("lock:orders")

	hold, _ := orders.TryLock(ctx, 0, 5*time.Second)
	defer hold.Unlock(ctx)
	fmt.Println(hold.Extend(ctx, time.Minute))
	ttl, _ := orders.RemainingTTL(ctx)
	fmt.Println(ttl > 50*time.Second)
	// Output:
	// <nil>
	// true
}

// If the key is deleted, Done is closed, Err returns ErrLost and the hold's contexts are
// canceled.
func ExampleHold_done() {
	ctx := context.Background()
	rdb, stop := startRedis()
	defer stop()
	client, _ := holdfast.New(rdb, holdfast.WithWatchdogTimeout(3*time.Second),
		holdfast.WithLogger(slog.New(slog.DiscardHandler)))
	defer client.Close()
	hold, _ := client.RLock("lock:orders").Lock(ctx)
	holdCtx := hold.Context(ctx)

	rdb.Del(ctx, "lock:orders")
	<-hold.Done()
	fmt.Println(hold.Err())
	<-holdCtx.Done()
	fmt.Println(holdCtx.Err(), "because:", context.Cause(holdCtx))
	fmt.Println(hold.Unlock(ctx))
	// Output:
	// holdfast: hold lost
	// context canceled because: holdfast: hold lost
	// unlock "lock:orders": holdfast: hold lost: its key is gone or no longer lists this owner
}

// Unlock works with a canceled context and is idempotent.
func ExampleHold_unlock() {
	ctx, cancel := context.WithCancel(context.Background())
	client, stop := start()
	defer stop()
	orders := client.RLock("lock:orders")
	hold, _ := orders.Lock(ctx)

	cancel()
	fmt.Println(hold.Unlock(ctx))
	fmt.Println(hold.Unlock(ctx))
	fmt.Println(orders.IsLocked(context.Background()))
	// Output:
	// <nil>
	// <nil>
	// false <nil>
}
