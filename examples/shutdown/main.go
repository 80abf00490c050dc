// Shutdown: graceful shutdown. A signal cancels the wait for the lock, but lets work that
// has started finish.
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/anyredis"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // a second signal terminates the process immediately
	rdb, done := anyredis.Open()
	defer done()
	client, err := holdfast.New(rdb)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	if err := runToCompletion(ctx, client.RLock("lock:example:shutdown"), report); err != nil {
		log.Print(err)
	}
}

func runToCompletion(ctx context.Context, lock holdfast.Lock, work func(context.Context) error) error {
	return lock.Do(ctx, work, holdfast.WithDetachedWork()) // only a loss cancels the work
}

func report(ctx context.Context) error {
	for page := range 10 {
		select {
		case <-time.After(100 * time.Millisecond):
			log.Print("page ", page+1, " of 10")
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}
