package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

// ErrNotAcquired means that somebody else has it, and nothing else.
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

// A Redis that is down is ErrUnavailable, and never ErrNotAcquired. What go-redis said is behind it.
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

// Where locks are nested, the error has the name of the one that it is of: here the order's work has begun.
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
	var of *holdfast.LockError
	fmt.Println(errors.As(err, &of), of.Op, of.Name, errors.Is(err, holdfast.ErrNotAcquired))
	// Output: true acquire lock:stock true
}

// Re-entry after the outer hold was lost takes nothing.
func Example_errLost() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	orders := client.RLock("lock:orders")

	hold, _ := orders.Lock(ctx)
	mine := context.WithoutCancel(hold.Context(ctx)) // keeps the owner, but not the end
	_, _ = orders.ForceUnlock(ctx)
	_, err := orders.Lock(mine)
	fmt.Println(errors.Is(err, holdfast.ErrLost), errors.Is(hold.Err(), holdfast.ErrLost))
	// Output: true true
}

// What Check found, but for what this program can live with.
func ExampleFindings() {
	client, stop := startWithoutRedis()
	defer stop()

	err := client.Check(context.Background())
	accepted := []holdfast.FindingKind{holdfast.FindingUnavailable, holdfast.FindingEviction}
	var findings holdfast.Findings
	if errors.As(err, &findings) {
		findings = slices.DeleteFunc(findings, func(f holdfast.Finding) bool { return slices.Contains(accepted, f.Kind) })
	}
	fmt.Println(err != nil, len(findings))
	// Output: true 0
}

// What a program can do about each.
func ExampleFindingKind() {
	client, stop := startWithoutRedis()
	defer stop()

	var findings holdfast.Findings
	errors.As(client.Check(context.Background()), &findings)
	for _, finding := range findings {
		switch finding.Kind {
		case holdfast.FindingUnavailable:
			fmt.Println("locks wait until Redis is there")
		case holdfast.FindingEviction:
			fmt.Println("a held lock may be lost:", finding.Err)
		case holdfast.FindingServer, holdfast.FindingRights, holdfast.FindingRefused:
			fmt.Println("this has to be mended first:", finding.Err)
		}
	}
	// Output: locks wait until Redis is there
}

// startWithoutRedis gives the examples a client whose server is down.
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
	work := hold.Context(ctx)
	_ = hold.Unlock(ctx)
	fmt.Println(errors.Is(hold.Err(), holdfast.ErrUnlocked), context.Cause(work))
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
	// Output: true acquire "lock:orders": holdfast: invalid duration: lease must not be negative, got -1s
}
