package holdfast_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-go/holdfast"
)

// A reader cannot upgrade, because it would wait for itself.
func ExampleReadWriteLock_WriteLock() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	prices := client.ReadWriteLock("lock:prices")

	err := prices.ReadLock().Do(ctx, func(ctx context.Context) error {
		return prices.WriteLock().Do(ctx, func(context.Context) error { return nil })
	})
	fmt.Println(prices.Name(), errors.Is(err, holdfast.ErrDeadlock))
	// Output: lock:prices true
}
