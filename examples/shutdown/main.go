// Shutdown: a signal ends the waiting for the lock, but not the work under it.
package main

import (
	"context"
	"errors"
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
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	rdb, done := anyredis.Open()
	defer done()
	client, err := holdfast.New(rdb)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	if err := report(ctx, client.RLock("lock:example:shutdown")); err != nil {
		log.Print(err)
	}
}

func report(ctx context.Context, lock holdfast.Lock) (err error) {
	hold, err := lock.Lock(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, hold.Unlock(ctx)) }() // it works with a ctx that has ended

	return work(hold.Context(context.WithoutCancel(ctx))) // this one ends only if the lock is lost
}

func work(ctx context.Context) error {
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
