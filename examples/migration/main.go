// Migration: long work that stops when its lock is lost, and that the next process goes on with.
package main

import (
	"context"
	"log"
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
	lock := client.RLock("lock:example:migration", holdfast.WithRenewedLease(5*time.Second))
	if err := lock.Do(ctx, func(ctx context.Context) error { return migrate(ctx, rdb) }); err != nil {
		log.Fatal(err)
	}
	log.Print("everything is migrated")
}

// migrate looks each time how far the work is, whoever has done it, and stops before the next step when ctx has ended.
func migrate(ctx context.Context, rdb redis.UniversalClient) error {
	const steps, journal = 20, "example:migration:steps"
	for {
		n, err := rdb.SCard(ctx, journal).Result()
		if err != nil || n == steps {
			return err
		}
		select {
		case <-time.After(100 * time.Millisecond): // the step itself, which may be done twice
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if err := rdb.SAdd(context.WithoutCancel(ctx), journal, n+1).Err(); err != nil { // written twice it counts once
			return err
		}
		log.Print("step ", n+1, " of ", steps)
	}
}
