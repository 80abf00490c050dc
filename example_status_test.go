package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/holdfast-go/holdfast"
)

// status maps the error of a lock operation to an HTTP status.
func status(err error) int {
	switch {
	case err == nil:
		return http.StatusOK
	case errors.Is(err, holdfast.ErrLost): // first: the error may also match the cases below
		return http.StatusInternalServerError // another holder may have overlapped: check the work
	case errors.Is(err, holdfast.ErrNotAcquired):
		return http.StatusConflict // the lock is busy
	case errors.Is(err, holdfast.ErrUnavailable), errors.Is(err, holdfast.ErrClosed):
		return http.StatusServiceUnavailable // Redis is down, or this process is shutting down
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return http.StatusRequestTimeout // the caller gave up
	default:
		return http.StatusInternalServerError // Redis refused, the call is invalid, or the work failed
	}
}

// One error can match several sentinels, so test for ErrLost first.
func Example_status() {
	client, stop := start()
	defer stop()
	orders := client.RLock("lock:orders")
	hold, _ := orders.Lock(context.Background())
	defer hold.Unlock(context.Background())

	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	_, err := orders.Lock(ctx)
	fmt.Println(status(err))
	// Output: 409
}
