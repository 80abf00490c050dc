// Migration: long-running work that stops if its lock is lost, and that another process
// can resume.
//
// The program checks its context between steps, and records each completed step. An
// interrupted step may run twice, so make each idempotent.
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
	log.Print("migration complete")
}

// migrate runs the remaining steps until ctx is canceled. It reads the progress before
// each step, because another process may have advanced it.
func migrate(ctx context.Context, rdb redis.UniversalClient) error {
	const steps, journal = 20, "example:migration:steps"
	for {
		n, err := rdb.SCard(ctx, journal).Result()
		if err != nil || n == steps {
			return err
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		// Give the step context.WithoutCancel(ctx) and its own timeout. A write that a
		// signal interrupts could take effect after the next holder's steps.
		time.Sleep(100 * time.Millisecond) // the step, which must be idempotent
		// The journal is a set, so recording a step twice is harmless.
		if err := rdb.SAdd(context.WithoutCancel(ctx), journal, n+1).Err(); err != nil {
			return err
		}
		log.Print("step ", n+1, " of ", steps)
	}
}
