// Tick: run a cron job once per interval, although several processes schedule it.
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

const tick = time.Second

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
	lock := client.RLock("lock:example:tick", holdfast.WithRenewedLease(tick/2))

	for {
		next := time.Now().Truncate(tick).Add(tick)
		select {
		case <-time.After(time.Until(next)):
		case <-ctx.Done():
			return
		}
		// The minimum hold time tolerates clock skew of up to half a tick.
		err := lock.Do(ctx, func(context.Context) error {
			if time.Since(next) >= tick/2 {
				return nil // too late: another process may have run this job
			}
			log.Print("running the job for ", next.Format(time.TimeOnly))
			return nil
		}, holdfast.WithWait(0), holdfast.WithMinHold(tick/2))
		if errors.Is(err, holdfast.ErrLost) || err != nil && !errors.Is(err, holdfast.ErrNotAcquired) {
			log.Print(err)
		}
	}
}
