package holdfast_test

import (
	"context"
	"fmt"
	"log"
	"time"
)

// The token comes from the hold's context, not from the one that was passed to Lock.
func ExampleFencedLock_Token() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	account := client.FencedLock("lock:account:7")

	hold, err := account.Lock(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer hold.Unlock(ctx)
	token, ok := account.Token(hold.Context(ctx))
	last, err := account.LastToken(ctx)
	fmt.Println(ok, token == last, err)
	_, ok = account.Token(ctx)
	fmt.Println(ok)
	// Output:
	// true true <nil>
	// false
}

// A fenced lock has the queries of every Lock.
func ExampleFencedLock_TryLock() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	account := client.FencedLock("lock:account:7")

	hold, err := account.TryLock(ctx, time.Second, time.Hour)
	if err != nil {
		log.Fatal(err)
	}
	defer hold.Unlock(ctx)
	fmt.Println(account.Name())
	fmt.Println(account.IsHeld(hold.Context(ctx)))
	fmt.Println(account.HoldCount(hold.Context(ctx)))
	ttl, err := account.RemainingTTL(ctx)
	fmt.Println(ttl.Round(time.Hour), err)
	// Output:
	// lock:account:7
	// true <nil>
	// 1 <nil>
	// 1h0m0s <nil>
}

// The stored token survives, so the next holder's is larger than that of the stuck one.
func ExampleFencedLock_ForceUnlock() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	account := client.FencedLock("lock:account:7")

	_, _ = account.Lock(ctx) // never unlocked
	fmt.Println(account.ForceUnlock(ctx))
	fmt.Println(account.IsLocked(ctx))
	last, err := account.LastToken(ctx)
	fmt.Println(last > 0, err)
	// Output:
	// true <nil>
	// false <nil>
	// true <nil>
}
