// HTTP handler: a lock per request, so that each order is paid once. Concurrent requests
// get 409, and new requests get 503 while Redis is down. Try it with:
//
//	curl -X POST localhost:8080/orders/42/pay
//
// Set ADDR=127.0.0.1:8081 to start a second instance.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/anyredis"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	rdb, done := anyredis.Open()
	defer done()
	client, err := holdfast.New(rdb)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	http.HandleFunc("POST /orders/{id}/pay", func(w http.ResponseWriter, r *http.Request) {
		id := r.PathValue("id")
		// If this process crashes, the order stays locked for at most 5 seconds.
		order := client.RLock("lock:example:order:"+id, holdfast.WithRenewedLease(5*time.Second))
		pay(w, r, order, func(ctx context.Context) error { return chargeOnce(ctx, rdb, id) })
	})
	listener, err := net.Listen("tcp", cmp.Or(os.Getenv("ADDR"), "127.0.0.1:8080"))
	if err != nil {
		log.Fatal(err)
	}
	log.Print("listening on ", listener.Addr())

	var server http.Server
	finished := make(chan error)
	// Shutdown waits for payments in progress.
	context.AfterFunc(ctx, func() { finished <- server.Shutdown(context.Background()) })
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		log.Fatal(err)
	}
	<-finished
}

func pay(w http.ResponseWriter, r *http.Request, order holdfast.Lock, charge func(context.Context) error) {
	started := false
	err := order.Do(r.Context(), func(ctx context.Context) error {
		started = true
		return charge(ctx)
	}, holdfast.WithWait(time.Second), holdfast.WithDetachedWork())
	switch {
	case err == nil:
		fmt.Fprintln(w, "paid")
	case started: // the charge may have been made, so do not invite a retry
		log.Print(err)
		http.Error(w, "check the order before you pay again", http.StatusInternalServerError)
	case errors.Is(err, holdfast.ErrNotAcquired):
		w.Header().Set("Retry-After", "1")
		http.Error(w, "the order is busy", http.StatusConflict)
	default: // usually ErrUnavailable
		log.Print(err)
		http.Error(w, "try again later", http.StatusServiceUnavailable)
	}
}

// chargeOnce charges an order unless it is already paid. A Redis set stands in for your
// database.
func chargeOnce(ctx context.Context, rdb redis.UniversalClient, id string) error {
	const paid = "example:paid"
	if done, err := rdb.SIsMember(ctx, paid, id).Result(); done || err != nil {
		return err
	}
	select {
	case <-time.After(3 * time.Second): // the bank call, with id as its idempotency key
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	// The charge was made, so record it even if the lock has been lost.
	return rdb.SAdd(context.WithoutCancel(ctx), paid, id).Err()
}
