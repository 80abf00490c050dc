package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"sync"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

// startRedis starts an in-process Redis server for an example.
func startRedis() (rdb redis.UniversalClient, stop func()) {
	server, err := miniredis.Run()
	if err != nil {
		log.Fatal(err)
	}
	server.ClockTTL(true) // expire keys in real time
	rdb = redis.NewUniversalClient(&redis.UniversalOptions{Addrs: []string{server.Addr()}})
	return rdb, func() {
		_ = rdb.Close()
		server.Close()
	}
}

// start returns a client that is connected to a new in-process server.
func start(opts ...holdfast.Option) (client *holdfast.Client, stop func()) {
	rdb, stopRedis := startRedis()
	quiet := holdfast.WithLogger(slog.New(slog.DiscardHandler))
	client, err := holdfast.New(rdb, append([]holdfast.Option{quiet}, opts...)...)
	if err != nil {
		log.Fatal(err)
	}
	return client, func() {
		_ = client.Close()
		stopRedis()
	}
}

// Do acquires a lock, runs the critical section and releases the lock.
func Example() {
	ctx := context.Background()
	rdb, stop := startRedis()
	defer stop()
	client, err := holdfast.New(rdb)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	order := client.RLock("lock:orders:42")
	err = order.Do(ctx, func(ctx context.Context) error {
		fmt.Println("processing order 42") // ctx is canceled if the lock is lost
		return nil
	})
	if err != nil {
		log.Print(err)
	}
	// Output: processing order 42
}

// New wraps an existing Redis client and rejects invalid options.
func ExampleNew() {
	rdb, stop := startRedis()
	defer stop()

	client, err := holdfast.New(rdb, holdfast.WithWatchdogTimeout(15*time.Second))
	fmt.Println(err)
	defer client.Close()

	_, err = holdfast.New(rdb, holdfast.WithWatchdogTimeout(5*time.Millisecond))
	fmt.Println(err)
	// Output:
	// <nil>
	// holdfast: invalid duration: WatchdogTimeout must be at least 100ms, got 5ms
}

// Call Check at startup, before the program relies on its locks.
func ExampleClient_Check() {
	client, stop := start()
	defer stop()

	fmt.Println(client.Check(context.Background()))
	// Output: <nil>
}

// Close ends open holds but leaves their locks in Redis, because the work may still be
// running.
func ExampleClient_Close() {
	ctx := context.Background()
	rdb, stop := startRedis()
	defer stop()
	client, _ := holdfast.New(rdb, holdfast.WithLogger(slog.New(slog.DiscardHandler)))
	hold, _ := client.RLock("lock:orders").Lock(ctx)

	_ = client.Close()
	fmt.Println(hold.Err())
	fmt.Println("keys:", rdb.Exists(ctx, "lock:orders").Val())

	_ = hold.Unlock(ctx) // Unlock works after Close
	fmt.Println("keys:", rdb.Exists(ctx, "lock:orders").Val())
	// Output:
	// holdfast: client closed
	// keys: 1
	// keys: 0
}

// Two Lock values with the same name refer to the same lock.
func ExampleClient_RLock() {
	ctx := context.Background()
	client, stop := start()
	defer stop()

	hold, _ := client.RLock("lock:orders").Lock(ctx)
	defer hold.Unlock(ctx)
	_, err := client.RLock("lock:orders").TryLock(ctx, 0, 0)
	fmt.Println(errors.Is(err, holdfast.ErrNotAcquired)) // err includes the remaining lease
	// Output: true
}

// Waiters acquire a fair lock in FIFO order, across all processes.
func ExampleClient_FairLock() {
	ctx := context.Background()
	rdb, stop := startRedis()
	defer stop()
	client, _ := holdfast.New(rdb)
	defer client.Close()
	orders := client.FairLock("lock:orders")
	hold, _ := orders.Lock(ctx)

	var waiters sync.WaitGroup
	for n := range int64(3) {
		waiters.Go(func() {
			_ = orders.Do(ctx, func(context.Context) error {
				fmt.Println("waiter", n+1)
				return nil
			})
		})
		// Poll until this waiter is in the queue.
		for rdb.LLen(ctx, "redisson_lock_queue:{lock:orders}").Val() <= n {
			time.Sleep(time.Millisecond)
		}
	}
	_ = hold.Unlock(ctx)
	waiters.Wait()
	// Output:
	// waiter 1
	// waiter 2
	// waiter 3
}

// A multi lock acquires all of its members or none. Their order does not matter.
func ExampleClient_MultiLock() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	alice, bob := client.RLock("lock:{account}:alice"), client.RLock("lock:{account}:bob")

	both, err := client.MultiLock(bob, alice).Lock(ctx)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(alice.IsLocked(ctx))
	fmt.Println(bob.IsLocked(ctx))
	_ = both.Unlock(ctx)

	busy, _ := bob.Lock(ctx)
	defer busy.Unlock(ctx)
	_, err = client.MultiLock(alice, bob).TryLock(ctx, 0, 0)
	fmt.Println(errors.Is(err, holdfast.ErrNotAcquired))
	fmt.Println(alice.IsLocked(ctx))
	// Output:
	// true <nil>
	// true <nil>
	// true
	// false <nil>
}

// A quorum lock on five independent servers tolerates the failure of two.
func ExampleClient_RedLock() {
	ctx := context.Background()
	var clients []*holdfast.Client
	var members []holdfast.Lock
	for range 5 {
		client, stop := start() // one client per server
		defer stop()
		clients = append(clients, client)
		members = append(members, client.RLock("lock:orders"))
	}
	orders := clients[0].RedLock(members...)

	err := orders.Do(ctx, func(ctx context.Context) error {
		fmt.Println("holding a majority") // ctx is canceled if the majority is lost
		return nil
	})
	fmt.Println(err)
	// Output:
	// holding a majority
	// <nil>
}

// A multi lock can combine a quorum lock with a lock on a single server.
func ExampleClient_MultiLock_quorum() {
	ctx := context.Background()
	var clients []*holdfast.Client
	var members []holdfast.Lock
	for range 5 {
		client, stop := start() // one client per server
		defer stop()
		clients = append(clients, client)
		members = append(members, client.RLock("lock:orders"))
	}
	both := clients[0].MultiLock(clients[0].RLock("lock:report"), clients[0].RedLock(members...))

	err := both.Do(ctx, func(context.Context) error {
		fmt.Println("holding both locks")
		return nil
	})
	fmt.Println(both.Name(), err)
	// Output:
	// holding both locks
	// multi(lock:report, red(lock:orders, lock:orders, lock:orders, lock:orders, lock:orders)) <nil>
}
