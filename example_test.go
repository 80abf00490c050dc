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

// Each hold has a larger token than the previous one. A database can store the largest
// token that it has seen and reject smaller ones:
//
//	UPDATE accounts SET balance = $1, token = $2 WHERE id = $3 AND token <= $2
func ExampleClient_FencedLock() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	var account *holdfast.FencedLock = client.FencedLock("lock:account:7")

	tokens := map[string]int64{}
	for _, holder := range []string{"first", "second"} {
		err := account.Do(ctx, func(ctx context.Context) error {
			tokens[holder], _ = account.Token(ctx)
			return nil
		})
		if err != nil {
			log.Fatal(err)
		}
	}
	fmt.Println(tokens["first"] < tokens["second"])
	// Output: true
}

// A writer downgrades by acquiring the read lock before it releases the write lock, so no
// other writer can intervene. Other readers can then join.
func ExampleClient_ReadWriteLock() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	var prices *holdfast.ReadWriteLock = client.ReadWriteLock("lock:prices")

	write, err := prices.WriteLock().Lock(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer write.Unlock(ctx)
	fmt.Println("writing prices")

	read, err := prices.ReadLock().Lock(write.Context(ctx))
	if err != nil {
		log.Fatal(err)
	}
	defer read.Unlock(ctx)
	if err := write.Unlock(ctx); err != nil { // other readers can now acquire
		log.Fatal(err)
	}
	err = prices.ReadLock().Do(ctx, func(context.Context) error {
		fmt.Println("two readers hold the lock")
		return nil
	}, holdfast.WithWait(0))
	fmt.Println(err)
	// Output:
	// writing prices
	// two readers hold the lock
	// <nil>
}

// At most three jobs run concurrently, across all processes.
func ExampleClient_Semaphore() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	var gpus *holdfast.Semaphore = client.Semaphore("semaphore:gpus", holdfast.WithInitialPermits(3))

	err := gpus.Do(ctx, 1, func(context.Context) error {
		free, held, err := gpus.Permits(ctx)
		fmt.Println(free, "free,", held, "held")
		return err
	})
	fmt.Println(err)
	// Output:
	// 2 free, 1 held
	// <nil>
}

// One process acquires a permit, and any process can release it by ID.
func ExampleClient_PermitSemaphore() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	var seats *holdfast.PermitSemaphore = client.PermitSemaphore("semaphore:seats", holdfast.WithInitialPermits(100))

	seat, err := seats.Acquire(ctx, 1, holdfast.WithLease(10*time.Minute))
	if err != nil {
		log.Fatal(err)
	}
	id := seat.Owner() // send this to the Go or Java process that will release the permit
	fmt.Println(seats.Release(ctx, id))
	fmt.Println(errors.Is(seats.Release(ctx, id), holdfast.ErrNotHeld))
	// Output:
	// <nil>
	// true
}

// Read/write locks, semaphores and latches coordinate more than one caller at a time.
func Example_readersPermitsAndLatches() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	work := func(what string) func(context.Context) error {
		return func(context.Context) error { fmt.Println(what); return nil }
	}
	show, change, train := work("reading prices"), work("updating prices"), work("training")
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}

	prices := client.ReadWriteLock("lock:prices")
	check(prices.ReadLock().Do(ctx, show))    // shared with other readers
	check(prices.WriteLock().Do(ctx, change)) // exclusive

	gpus := client.Semaphore("semaphore:gpus", holdfast.WithInitialPermits(3))
	check(gpus.Do(ctx, 1, train)) // at most 3 concurrently, across all processes

	parts := client.CountDownLatch("latch:import:7")
	_, err := parts.TrySetCount(ctx, 1) // set the count before any worker or waiter starts
	check(err)
	check(parts.CountDownOnce(ctx, "part 1")) // each worker calls this when it finishes
	check(parts.Wait(ctx))                    // blocks until all parts are done
	// Output:
	// reading prices
	// updating prices
	// training
}

// The caller waits for two workers, which could run in other processes.
func ExampleClient_CountDownLatch() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	var imports *holdfast.CountDownLatch = client.CountDownLatch("latch:import:7")
	if _, err := imports.TrySetCount(ctx, 2); err != nil {
		log.Fatal(err)
	}
	for _, file := range []string{"users.csv", "orders.csv"} {
		go func() {
			// Each file counts once, even if its worker is retried.
			if err := imports.CountDownOnce(ctx, file); err != nil {
				log.Print(err)
			}
		}()
	}
	fmt.Println(imports.Wait(ctx))
	// Output: <nil>
}

func ExampleClient_NamedLocks() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	renew := func(locker interface { // defined by another library
		Lock(ctx context.Context, name string) error
		Unlock(ctx context.Context, name string) error
	}) error {
		if err := locker.Lock(ctx, "lock:example.com"); err != nil {
			return err
		}
		fmt.Println("renewing the certificate")
		return locker.Unlock(ctx, "lock:example.com")
	}

	var locks *holdfast.NamedLocks = client.NamedLocks()
	fmt.Println(renew(locks))
	// Output:
	// renewing the certificate
	// <nil>
}

func ExampleNamedLocks_Lock() {
	// Time out before the calling library does.
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	client, stop := start()
	defer stop()
	locks := client.NamedLocks()

	fmt.Println(locks.Lock(ctx, "lock:example.com"))
	fmt.Println(locks.Unlock(ctx, "lock:example.com"))
	// Output:
	// <nil>
	// <nil>
}

func ExampleNamedLocks_TryLock() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	locks := client.NamedLocks()

	fmt.Println(locks.TryLock(ctx, "lock:example.com"))
	fmt.Println(locks.TryLock(ctx, "lock:example.com"))
	// Output:
	// true <nil>
	// false <nil>
}

func ExampleNamedLocks_Unlock() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	locks := client.NamedLocks()

	fmt.Println(locks.Unlock(ctx, "lock:example.com"))
	// Output: unlock "lock:example.com": holdfast: not held
}

// A locker is the part of holdfast.Lock that the code under test uses.
type locker interface {
	Do(ctx context.Context, fn func(context.Context) error, opts ...holdfast.AcquireOption) error
}

// A busyLock is a fake lock that another owner always holds.
type busyLock struct{}

func (busyLock) Do(context.Context, func(context.Context) error, ...holdfast.AcquireOption) error {
	return holdfast.ErrNotAcquired
}

// Code that depends on a small interface can be tested without Redis.
func Example_fake() {
	ship := func(ctx context.Context, order locker) string {
		switch err := order.Do(ctx, func(context.Context) error { return nil }); {
		case errors.Is(err, holdfast.ErrLost):
			return "check the shipment"
		case errors.Is(err, holdfast.ErrNotAcquired):
			return "try again later"
		case err != nil:
			return "failed"
		}
		return "shipped"
	}
	client, stop := start()
	defer stop()

	fmt.Println(ship(context.Background(), client.RLock("lock:orders:42")))
	fmt.Println(ship(context.Background(), busyLock{}))
	// Output:
	// shipped
	// try again later
}

// All processes together make at most 100 calls in any second. The first call creates the
// limiter in Redis.
func ExampleClient_RateLimiter() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	var payments *holdfast.RateLimiter = client.RateLimiter("rate:payments", 100, time.Second)

	if err := payments.Acquire(ctx, 1); err != nil {
		log.Fatal(err)
	}
	fmt.Println("calling the payment provider")
	// Output: calling the payment provider
}
