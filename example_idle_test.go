package holdfast_test

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
)

// Each customer may run two exports concurrently. Redis keeps a customer's semaphore only
// until an hour after its last use.
func ExampleWithIdleExpiry() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	exports := client.Semaphore("semaphore:exports:customer-42",
		holdfast.WithInitialPermits(2), holdfast.WithIdleExpiry(time.Hour))

	err := exports.Do(ctx, 1, func(context.Context) error { return nil })
	fmt.Println(err)
	// Output: <nil>
}
