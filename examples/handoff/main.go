// Handoff: a request locks an order, and a worker in another process goes on under the same lock.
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

const jobs, begun, shipped = "example:handoff:jobs", "example:handoff:begun", "example:handoff:shipped"

// With names of orders it is the request, without any a worker.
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
		job, err := rdb.BLMove(ctx, jobs, begun, "RIGHT", "LEFT", time.Second).Result()
		if errors.Is(err, redis.Nil) { // nothing is new: one that was begun may have failed, or its worker has died
			err = rdb.LMove(ctx, begun, jobs, "RIGHT", "LEFT").Err()
			if err == nil || errors.Is(err, redis.Nil) {
				continue
			}
		}
		if err == nil {
			order, text, _ := strings.Cut(job, " ")
			err = work(ctx, rdb, lockOf(order), order, text)
		}
		if err == nil {
			err = rdb.LRem(context.WithoutCancel(ctx), begun, 0, job).Err()
		}
		if err != nil {
			log.Print(err)
		}
	}
}

func request(ctx context.Context, rdb redis.UniversalClient, lock holdfast.Lock, order string) error {
	hold, err := lock.TryLock(ctx, 0, 0)
	if err != nil {
		return err // the customer is told at once that the order is busy
	}
	defer hold.Unlock(ctx)                                    // it does nothing once the lock is given away
	text, err := holdfast.GiveAway(ctx, hold, 10*time.Minute) // so long the job may wait for a worker
	if err != nil {
		return err
	}
	return rdb.LPush(context.WithoutCancel(ctx), jobs, order+" "+text).Err() // if that fails, the lock is free after the 10 minutes
}

func work(ctx context.Context, rdb redis.UniversalClient, lock holdfast.Lock, order, text string) (err error) {
	hold, err := holdfast.TakeUp(ctx, lock, text)
	if errors.Is(err, holdfast.ErrLost) { // another worker has begun with this job, or it has waited for too long
		hold, err = lock.Lock(ctx)
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, hold.Unlock(ctx)) }()
	ctx = hold.Context(context.WithoutCancel(ctx)) // a signal lets the job finish, and only a lost lock ends it
	done, err := rdb.SIsMember(ctx, shipped, order).Result()
	if done || err != nil {
		return err
	}
	select {
	case <-time.After(300 * time.Millisecond): // the parcel
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if err := rdb.SAdd(context.WithoutCancel(ctx), shipped, order).Err(); err != nil {
		return err
	}
	log.Print("shipped ", order)
	return nil
}
