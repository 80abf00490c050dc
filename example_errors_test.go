package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"syscall"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

// ErrNotAcquired means that another owner holds the lock.
func Example_errNotAcquired() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	orders := client.RLock("lock:orders")
	hold, _ := orders.Lock(ctx)
	defer hold.Unlock(ctx)

	_, err := orders.TryLock(ctx, 0, 0)
	fmt.Println(errors.Is(err, holdfast.ErrNotAcquired))
	// Output: true
}

// If Redis is down, the error is ErrUnavailable, not ErrNotAcquired. It wraps the
// go-redis error.
func Example_errUnavailable() {
	ctx := context.Background()
	server, _ := miniredis.Run()
	rdb := redis.NewClient(&redis.Options{Addr: server.Addr(), DialerRetries: 1})
	defer rdb.Close()
	client, _ := holdfast.New(rdb)
	defer client.Close()
	server.Close()

	_, err := client.RLock("lock:orders").TryLock(ctx, 0, 0)
	fmt.Println(errors.Is(err, holdfast.ErrUnavailable), errors.Is(err, holdfast.ErrNotAcquired))
	fmt.Println(errors.Is(err, syscall.ECONNREFUSED))
	// Output:
	// true false
	// true
}

// With nested locks, LockError identifies the lock that failed. Here it is the inner one,
// so the outer function has already started.
func ExampleLockError() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	other, _ := client.RLock("lock:stock").Lock(ctx)
	defer other.Unlock(ctx)

	err := client.RLock("lock:orders").Do(ctx, func(context.Context) error {
		_, err := client.RLock("lock:stock").TryLock(ctx, 0, 0)
		return err
	})
	var lockErr *holdfast.LockError
	fmt.Println(errors.As(err, &lockErr), lockErr.Op, lockErr.Name, errors.Is(err, holdfast.ErrNotAcquired))
	// Output: true acquire lock:stock true
}

// Reentering with the context of a lost hold fails with ErrLost.
func Example_errLost() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	orders := client.RLock("lock:orders")

	hold, _ := orders.Lock(ctx)
	holdCtx := context.WithoutCancel(hold.Context(ctx)) // carries the owner but is never canceled
	_, _ = orders.ForceUnlock(ctx)
	_, err := orders.Lock(holdCtx)
	fmt.Println(errors.Is(err, holdfast.ErrLost), errors.Is(hold.Err(), holdfast.ErrLost))
	// Output: true true
}

// A program can ignore the kinds of findings that it tolerates.
func ExampleFindings() {
	client, stop := startWithoutRedis()
	defer stop()

	err := client.Check(context.Background())
	accepted := []holdfast.FindingKind{holdfast.FindingUnavailable, holdfast.FindingEviction}
	var findings holdfast.Findings
	if errors.As(err, &findings) {
		findings = slices.DeleteFunc(findings, func(f holdfast.Finding) bool {
			return slices.Contains(accepted, f.Kind)
		})
	}
	fmt.Println(err != nil, len(findings))
	// Output: true 0
}

// A program can react to each kind of finding differently.
func ExampleFindingKind() {
	client, stop := startWithoutRedis()
	defer stop()

	var findings holdfast.Findings
	errors.As(client.Check(context.Background()), &findings)
	for _, finding := range findings {
		switch finding.Kind {
		case holdfast.FindingUnavailable:
			fmt.Println("Redis is down; locks will wait for it")
		case holdfast.FindingEviction:
			fmt.Println("Redis needs more memory:", finding.Err)
		case holdfast.FindingServer, holdfast.FindingRights, holdfast.FindingRefused:
			fmt.Println("cannot start:", finding.Err)
		}
	}
	// Output: Redis is down; locks will wait for it
}

// startWithoutRedis returns a client whose server is down.
func startWithoutRedis() (client *holdfast.Client, stop func()) {
	server, _ := miniredis.Run()
	rdb := redis.NewClient(&redis.Options{Addr: server.Addr(), DialerRetries: 1})
	client, _ = holdfast.New(rdb)
	server.Close()
	return client, func() {
		_ = client.Close()
		_ = rdb.Close()
	}
}

func Example_errNotHeld() {
	client, stop := start()
	defer stop()

	_, err := client.RLock("lock:orders").RemainingTTL(context.Background())
	fmt.Println(errors.Is(err, holdfast.ErrNotHeld))
	// Output: true
}

func Example_errUnlocked() {
	ctx := context.Background()
	client, stop := start()
	defer stop()

	hold, _ := client.RLock("lock:orders").Lock(ctx)
	holdCtx := hold.Context(ctx)
	_ = hold.Unlock(ctx)
	fmt.Println(errors.Is(hold.Err(), holdfast.ErrUnlocked), context.Cause(holdCtx))
	// Output: true holdfast: hold unlocked
}

func Example_errClosed() {
	client, stop := start()
	defer stop()

	_ = client.Close()
	_, err := client.RLock("lock:orders").Lock(context.Background())
	fmt.Println(errors.Is(err, holdfast.ErrClosed))
	// Output: true
}

func Example_errInvalidName() {
	client, stop := start()
	defer stop()

	_, err := client.RLock("").Lock(context.Background())
	fmt.Println(errors.Is(err, holdfast.ErrInvalidName), err)
	// Output: true acquire "": holdfast: invalid name: it is empty
}

func Example_errInvalidDuration() {
	client, stop := start()
	defer stop()

	_, err := client.RLock("lock:orders").Lock(context.Background(), holdfast.WithLease(-time.Second))
	fmt.Println(errors.Is(err, holdfast.ErrInvalidDuration), err)
	// Output: true acquire "lock:orders": holdfast: invalid duration: lease must not be negative, got -1s; use 0 for a lease that the watchdog renews
}

// A refusal reports the earliest time at which a retry can succeed.
func ExampleRateLimitError() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	exports := client.RateLimiter("rate:exports", 1, 24*time.Hour)
	if err := exports.Acquire(ctx, 1); err != nil {
		log.Fatal(err)
	}

	var limit *holdfast.RateLimitError
	if err := exports.TryAcquire(ctx, 1, 0); errors.As(err, &limit) {
		fmt.Println("retry in", limit.RetryAfter.Round(time.Hour))
	}
	// Output: retry in 24h0m0s
}
