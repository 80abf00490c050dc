// Request: a lock per HTTP request, so that each order is paid once. Concurrent requests
// get 409, and all requests get 503 while Redis is down. Try it with:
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
	http.HandleFunc("POST /orders/{id}/pay", func(w http.ResponseWriter, r *http.Request) { pay(w, r, client, rdb) })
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

func pay(w http.ResponseWriter, r *http.Request, client *holdfast.Client, rdb redis.UniversalClient) {
	const journal = "example:paid"
	id, paid := r.PathValue("id"), false
	// If this process crashes, the order stays locked for at most 5 seconds.
	order := client.RLock("lock:example:order:"+id, holdfast.WithRenewedLease(5*time.Second))
	// The payment continues even if the customer disconnects.
	err := order.Do(context.WithoutCancel(r.Context()), func(ctx context.Context) error {
		done, err := rdb.SIsMember(ctx, journal, id).Result()
		if paid = done; done || err != nil { // an earlier request has paid
			return err
		}
		// Simulate the bank call. A real one should send id as an idempotency key.
		select {
		case <-time.After(3 * time.Second):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		paid = true
		return rdb.SAdd(context.WithoutCancel(ctx), journal, id).Err()
	}, holdfast.WithWait(time.Second))
	switch {
	case paid:
		if err != nil { // the payment succeeded, so only log the error
			log.Print(err)
		}
		fmt.Fprintln(w, "paid")
	case errors.Is(err, holdfast.ErrLost): // a loss may also match the errors below
		log.Print(err)
		http.Error(w, "the payment was interrupted", http.StatusInternalServerError)
	case errors.Is(err, holdfast.ErrNotAcquired):
		w.Header().Set("Retry-After", "1")
		http.Error(w, "another request is paying this order", http.StatusConflict)
	case errors.Is(err, holdfast.ErrUnavailable):
		http.Error(w, "try again later", http.StatusServiceUnavailable)
	default:
		log.Print(err)
		http.Error(w, "internal error", http.StatusInternalServerError)
	}
}
