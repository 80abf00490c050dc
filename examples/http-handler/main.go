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
	hold, err := order.TryLock(r.Context(), time.Second, 0) // a disconnect ends the wait
	if errors.Is(err, holdfast.ErrNotAcquired) {
		w.Header().Set("Retry-After", "1")
		http.Error(w, "the order is busy", http.StatusConflict)
		return
	} else if err != nil { // usually ErrUnavailable
		log.Print(err)
		http.Error(w, "try again later", http.StatusServiceUnavailable)
		return
	}
	defer hold.Unlock(r.Context())                                 // in case charge panics
	err = charge(hold.Context(context.WithoutCancel(r.Context()))) // canceled only by a loss
	if unlockErr := hold.Unlock(r.Context()); errors.Is(unlockErr, holdfast.ErrLost) {
		err = errors.Join(err, unlockErr)
	} else if unlockErr != nil {
		log.Print(unlockErr) // not a failure of the charge; the client retries the release
	}
	if err != nil { // the charge may have been made, so do not invite a retry
		log.Print(err)
		http.Error(w, "check the order before you pay again", http.StatusInternalServerError)
		return
	}
	fmt.Fprintln(w, "paid")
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
	return rdb.SAdd(context.WithoutCancel(ctx), paid, id).Err()
}
