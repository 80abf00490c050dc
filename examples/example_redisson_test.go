package examples_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/anyredis"
)

// This file contains the code that docs/redisson.md quotes or links to.
// redisson_samples_test.go runs it while Redis fails.

// start returns a client that is connected to a new in-process server.
func start() (client *holdfast.Client, stop func()) {
	server := anyredis.OpenServers(1)[0]
	client, err := holdfast.New(server.Redis, holdfast.WithLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		log.Fatal(err)
	}
	return client, func() {
		_ = client.Close()
		server.Close()
	}
}

// A task is work that a lock guards.
type task = func(context.Context) error

// printing returns a task that prints text.
func printing(text string) task {
	return func(context.Context) error {
		fmt.Println(text)
		return nil
	}
}

func portLock(ctx context.Context, client *holdfast.Client, work task) error {
	lock := client.RLock("lock:order")
	return lock.Do(ctx, work)
}

// Do replaces Redisson's lock() with try and finally.
func Example_redissonLock() {
	client, stop := start()
	defer stop()

	fmt.Println(portLock(context.Background(), client, printing("working")))
	// Output:
	// working
	// <nil>
}

func portTryLock(ctx context.Context, lock holdfast.Lock, work task) error {
	return lock.Do(ctx, work,
		holdfast.WithWait(5*time.Second),
		holdfast.WithLease(30*time.Second))
}

// WithWait and WithLease replace the arguments of Redisson's tryLock.
func Example_redissonTryLock() {
	client, stop := start()
	defer stop()

	fmt.Println(portTryLock(context.Background(), client.RLock("lock:order"), printing("working")))
	// Output:
	// working
	// <nil>
}

func portHoldCount(ctx context.Context, lock holdfast.Lock, work func(context.Context, int) error) error {
	return lock.Do(ctx, func(held context.Context) error {
		count, err := lock.HoldCount(held) // not ctx
		if err != nil {
			return err
		}
		return work(held, count)
	})
}

// HoldCount and IsHeld replace Redisson's getHoldCount and isHeldByCurrentThread. They
// find the owner in the hold's context, and not in the context that acquired the lock.
func Example_redissonHoldCount() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	lock := client.RLock("lock:order")

	fmt.Println(portHoldCount(ctx, lock, func(held context.Context, count int) error {
		fmt.Println(count)
		fmt.Println(lock.IsHeld(held))
		fmt.Println(lock.IsHeld(ctx))
		fmt.Println(lock.HoldCount(ctx))
		return nil
	}))
	// Output:
	// 1
	// true <nil>
	// false <nil>
	// 0 <nil>
	// <nil>
}

func portReentry(ctx context.Context, lock holdfast.Lock, work, audit task) error {
	return lock.Do(ctx, func(held context.Context) error {
		go func() {
			async := holdfast.WithoutHolds(held) // waits
			if err := lock.Do(async, audit); err != nil {
				log.Print(err)
			}
		}()
		return lock.Do(held, work) // reenters
	})
}

// A call with the hold's context reenters. A goroutine that uses WithoutHolds waits, like
// another thread in Redisson.
func Example_redissonReentry() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	lock := client.RLock("lock:order")

	auditing := make(chan struct{})
	err := portReentry(ctx, lock, printing("working"), func(context.Context) error {
		fmt.Println("auditing")
		close(auditing)
		return nil
	})
	<-auditing
	fmt.Println(err, lock.Do(ctx, printing("free again")))
	// Output:
	// working
	// auditing
	// free again
	// <nil> <nil>
}

// Goroutines that share a hold's context are one owner, so they all enter the lock.
// WithoutReentry turns that into an error.
func Example_redissonSharedContext() {
	client, stop := start()
	defer stop()

	for _, lock := range []holdfast.Lock{
		client.RLock("lock:order"),
		client.RLock("lock:order", holdfast.WithoutReentry()),
	} {
		err := lock.Do(context.Background(), func(held context.Context) error {
			var err error
			var group sync.WaitGroup
			group.Go(func() { err = lock.Do(held, printing("entered")) })
			group.Wait()
			return err
		})
		fmt.Println("ErrDeadlock:", errors.Is(err, holdfast.ErrDeadlock))
	}
	// Output:
	// entered
	// ErrDeadlock: false
	// ErrDeadlock: true
}

// tryLock replaces a utility class with tryLock(key) and unlock(key).
func tryLock(ctx context.Context, client *holdfast.Client, key string) (held context.Context, unlock func() error, err error) {
	hold, err := client.RLock(key).TryLock(ctx, 5*time.Second, 0) // wait, renewed lease
	if err != nil {
		return ctx, func() error { return nil }, err
	}
	return hold.Context(ctx), func() error { return hold.Unlock(ctx) }, nil
}

func portUtility(ctx context.Context, client *holdfast.Client, key string, work task) error {
	held, unlock, err := tryLock(ctx, client, key)
	defer unlock() // safe after a failure
	if err != nil {
		return err
	}
	err = work(held)
	if lost := unlock(); errors.Is(lost, holdfast.ErrLost) {
		return errors.Join(err, lost)
	}
	return err
}

// The function that tryLock returns releases only the hold of that call.
func Example_redissonUtilityClass() {
	client, stop := start()
	defer stop()

	fmt.Println(portUtility(context.Background(), client, "lock:order", printing("working")))
	// Output:
	// working
	// <nil>
}

func portMultiLock(ctx context.Context, client *holdfast.Client, ids []string, work task) error {
	var locks []holdfast.Lock
	for _, id := range ids {
		locks = append(locks, client.RLock("lock:seat:"+id))
	}
	return client.MultiLock(locks...).Do(ctx, work,
		holdfast.WithWait(5*time.Second))
}

// The IDs need not be sorted or distinct, but there must be at least one.
func Example_redissonMultiLock() {
	client, stop := start()
	defer stop()

	fmt.Println(portMultiLock(context.Background(), client, []string{"7", "3", "7"}, printing("working")))
	fmt.Println(portMultiLock(context.Background(), client, nil, printing("working")))
	// Output:
	// working
	// <nil>
	// acquire "multi()": holdfast: a multi lock has no members
}

func portFencedLock(ctx context.Context, client *holdfast.Client, write func(context.Context, int64) error) error {
	lock := client.FencedLock("lock:ledger")
	return lock.Do(ctx, func(held context.Context) error {
		token, ok := lock.Token(held)
		if !ok {
			return errors.New("no fencing token")
		}
		return write(held, token)
	})
}

// Token replaces the result of Redisson's lockAndGetToken.
func Example_redissonFencedLock() {
	client, stop := start()
	defer stop()

	var last int64
	write := func(_ context.Context, token int64) error {
		fmt.Println("larger token:", token > last)
		last = token
		return nil
	}
	for range 2 {
		if err := portFencedLock(context.Background(), client, write); err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// larger token: true
	// larger token: true
}

func portSemaphore(ctx context.Context, client *holdfast.Client, work task) error {
	gpus := client.Semaphore("semaphore:gpus",
		holdfast.WithInitialPermits(3))
	return gpus.Do(ctx, 1, work)
}

// A semaphore's Do replaces Redisson's acquire and release.
func Example_redissonSemaphore() {
	client, stop := start()
	defer stop()

	fmt.Println(portSemaphore(context.Background(), client, func(ctx context.Context) error {
		free, held, err := client.Semaphore("semaphore:gpus").Permits(ctx)
		fmt.Println(free, "free,", held, "held")
		return err
	}))
	// Output:
	// 2 free, 1 held
	// <nil>
}

func portLatch(ctx context.Context, client *holdfast.Client, startWorkers func()) error {
	latch := client.CountDownLatch("latch:import")
	if _, err := latch.TrySetCount(ctx, 3); err != nil {
		return err
	}
	startWorkers() // each calls CountDownOnce
	return latch.Wait(ctx)
}

// Wait replaces the await method of Redisson's latch.
func Example_redissonLatch() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	latch := client.CountDownLatch("latch:import")

	var workers sync.WaitGroup
	defer workers.Wait()
	fmt.Println(portLatch(ctx, client, func() {
		for _, part := range []string{"users", "orders", "invoices"} {
			workers.Go(func() {
				if err := latch.CountDownOnce(ctx, part); err != nil {
					log.Fatal(err)
				}
			})
		}
	}))
	fmt.Println(latch.Count(ctx))
	// Output:
	// <nil>
	// 0 <nil>
}
