// Reentrant: a caller with a hold's context can acquire the lock again, and the last
// Unlock frees it. A caller with any other context is a different owner.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"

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
	orders := client.RLock("lock:example:reentrant")

	outer, err := orders.Lock(ctx)
	if err != nil {
		log.Fatal(err)
	}
	ship(outer.Context(ctx), orders) // this context carries the owner

	if _, err := orders.TryLock(ctx, 0, 0); errors.Is(err, holdfast.ErrNotAcquired) {
		fmt.Println("busy for a caller without the hold's context")
	}
	if err := outer.Unlock(ctx); err != nil {
		log.Fatal(err)
	}
	locked, err := orders.IsLocked(ctx)
	fmt.Println("locked after the last Unlock:", locked, err)
}

// ship acquires the lock, whether or not its caller already holds it.
func ship(ctx context.Context, orders holdfast.Lock) {
	inner, err := orders.Lock(ctx)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("hold count after reentering:", inner.Count())
	if err := inner.Unlock(ctx); err != nil {
		log.Fatal(err)
	}
	count, err := orders.HoldCount(ctx)
	fmt.Println("hold count after the inner Unlock:", count, err)
}
