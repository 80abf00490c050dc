// Cron: run a scheduled job once per interval, although several processes schedule it.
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

const interval = time.Second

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
	// If this process crashes, the lease expires before the next run.
	lock := client.RLock("lock:example:cron", holdfast.WithRenewedLease(interval/2))

	for {
		next := time.Now().Truncate(interval).Add(interval)
		select {
		case <-time.After(time.Until(next)):
		case <-ctx.Done():
			return
		}
		err := runOnce(ctx, lock, next, func(context.Context) error {
			log.Print("running the job for ", next.Format(time.TimeOnly))
			return nil
		})
		if err != nil {
			log.Print(err) // do not retry: the next run is due soon
		}
	}
}

func runOnce(ctx context.Context, lock holdfast.Lock, scheduled time.Time, job func(context.Context) error) error {
	acquired := false
	err := lock.Do(ctx, func(ctx context.Context) error {
		acquired = true
		if time.Since(scheduled) >= interval/2 {
			return errors.New("skipped a late run, which another process may have made")
		}
		return job(ctx)
	}, holdfast.WithWait(0), holdfast.WithMinHold(interval/2))
	if !acquired && errors.Is(err, holdfast.ErrNotAcquired) {
		return nil // another process has this run
	}
	return err
}
