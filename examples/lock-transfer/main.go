// Lock transfer: pass a lock from a request to a worker in another process. With the
// argument 42, the program locks order 42 and queues a job. Without one, it is the worker.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/anyredis"
)

const jobs, started, shipped = "example:transfer:jobs", "example:transfer:started", "example:transfer:shipped"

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
	lockOf := func(order string) holdfast.Lock {
		return client.RLock("lock:example:order:"+order, holdfast.WithRenewedLease(5*time.Second))
	}
	for _, order := range os.Args[1:] {
		if err := request(ctx, rdb, lockOf(order), order); err != nil {
			log.Fatal(err)
		}
	}
	for len(os.Args) == 1 && ctx.Err() == nil {
		job, err := rdb.BLMove(ctx, jobs, started, "RIGHT", "LEFT", time.Second).Result()
		if errors.Is(err, redis.Nil) { // idle: requeue a job whose worker may have failed
			err = rdb.LMove(ctx, started, jobs, "RIGHT", "LEFT").Err()
			if err == nil || errors.Is(err, redis.Nil) {
				continue
			}
		}
		if err == nil {
			order, token, _ := strings.Cut(job, " ")
			err = work(ctx, rdb, lockOf(order), order, token)
		}
		if err == nil {
			err = rdb.LRem(context.WithoutCancel(ctx), started, 0, job).Err()
		}
		if err != nil {
			log.Print(err)
		}
	}
}

func request(ctx context.Context, rdb redis.UniversalClient, lock holdfast.Lock, order string) error {
	hold, err := lock.TryLock(ctx, 0, 0)
	if err != nil {
		return err // ErrNotAcquired if the order is busy
	}
	defer hold.Unlock(ctx)                                     // a no-op after a successful transfer
	token, err := holdfast.GiveAway(ctx, hold, 10*time.Minute) // maximum time in the queue
	if err != nil {
		return err
	}
	return rdb.LPush(context.WithoutCancel(ctx), jobs, order+" "+token).Err() // on failure, the lock expires
}

func work(ctx context.Context, rdb redis.UniversalClient, lock holdfast.Lock, order, token string) error {
	hold, err := holdfast.TakeUp(ctx, lock, token)
	if errors.Is(err, holdfast.ErrLost) { // the token was already used or has expired
		hold, err = lock.Lock(ctx)
	}
	if err != nil {
		return err
	}
	defer hold.Unlock(ctx) // the set of shipped orders records the outcome
	// A loss cancels the work, but a signal does not.
	ctx = hold.Context(context.WithoutCancel(ctx))
	done, err := rdb.SIsMember(ctx, shipped, order).Result()
	if done || err != nil {
		return err
	}
	select {
	case <-time.After(300 * time.Millisecond): // simulate shipping
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if err = rdb.SAdd(context.WithoutCancel(ctx), shipped, order).Err(); err == nil {
		log.Print("shipped ", order)
	}
	return err
}
