package examples_test

import (
	"context"
	"errors"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

// This file contains the code quoted in README.md and docs/reference.md.
// guide_samples_test.go checks the results that those pages describe.

func readmeTryLock(ctx context.Context, lock holdfast.Lock, work task) error {
	hold, err := lock.TryLock(ctx, 2*time.Second, 10*time.Second) // wait, lease
	if err != nil {
		return err // ErrNotAcquired if the lock stayed busy
	}
	defer hold.Unlock(ctx) // in case work panics
	err = work(hold.Context(context.WithoutCancel(ctx)))
	if unlockErr := hold.Unlock(ctx); errors.Is(unlockErr, holdfast.ErrLost) {
		return errors.Join(err, unlockErr) // for example, the lease expired
	}
	return err // the client retries a release that failed
}

func updateOrder(ctx context.Context, client *holdfast.Client, id string, update task) error {
	order := client.RLock("lock:orders:" + id)
	return order.Do(ctx, update, holdfast.WithWait(2*time.Second))
}

func printInTurn(ctx context.Context, client *holdfast.Client, printJob task) error {
	printer := client.FairLock("lock:printer")
	return printer.Do(ctx, printJob, holdfast.WithWait(time.Minute))
}

func transfer(ctx context.Context, client *holdfast.Client, from, to string, moveMoney task) error {
	accounts := client.MultiLock(
		client.RLock("lock:accounts:"+from),
		client.RLock("lock:accounts:"+to),
	)
	return accounts.Do(ctx, moveMoney, holdfast.WithWait(5*time.Second))
}

func writeLedger(ctx context.Context, client *holdfast.Client, write func(context.Context, int64) error) error {
	ledger := client.FencedLock("lock:ledger")
	return ledger.Do(ctx, func(ctx context.Context) error {
		token, ok := ledger.Token(ctx)
		if !ok {
			return errors.New("no fencing token")
		}
		return write(ctx, token) // must fail if the database has seen a larger token
	}, holdfast.WithWait(5*time.Second))
}

func usePrices(ctx context.Context, client *holdfast.Client, readOnly bool, work task) error {
	prices := client.ReadWriteLock("lock:prices")
	if readOnly {
		return prices.ReadLock().Do(ctx, work, holdfast.WithWait(2*time.Second))
	}
	return prices.WriteLock().Do(ctx, work, holdfast.WithWait(30*time.Second))
}

func runBilling(ctx context.Context, a, b, c *holdfast.Client, work task) error {
	const name = "lock:billing"
	billing := a.RedLock(a.RLock(name), b.RLock(name), c.RLock(name))
	return billing.Do(ctx, work, holdfast.WithWait(5*time.Second))
}

func useGPU(ctx context.Context, client *holdfast.Client, work task) error {
	gpus := client.Semaphore("semaphore:gpus", holdfast.WithInitialPermits(3))
	return gpus.Do(ctx, 1, work, holdfast.WithWait(time.Minute)) // one of three permits
}

func reserveExport(ctx context.Context, client *holdfast.Client) (permitID string, err error) {
	exports := client.PermitSemaphore("semaphore:exports", holdfast.WithInitialPermits(3))
	hold, err := exports.TryAcquire(ctx, 1, 2*time.Second, time.Hour) // permits, wait, lease
	if err != nil {
		return "", err
	}
	return hold.Owner(), nil
}

func finishExport(ctx context.Context, client *holdfast.Client, permitID string) error {
	return client.PermitSemaphore("semaphore:exports").Release(ctx, permitID)
}

func runImport(ctx context.Context, client *holdfast.Client, run string, parts int, startWorkers func()) error {
	latch := client.CountDownLatch("latch:import:" + run)
	if _, err := latch.TrySetCount(ctx, parts); err != nil {
		return err
	}
	startWorkers() // each calls finishPart, in any process
	return latch.Wait(ctx)
}

func finishPart(ctx context.Context, client *holdfast.Client, run, part string) error {
	return client.CountDownLatch("latch:import:"+run).CountDownOnce(ctx, part)
}

func sendMail(ctx context.Context, client *holdfast.Client, send task) error {
	mail := client.RateLimiter("rate:mail", 10, time.Minute)
	if err := mail.TryAcquire(ctx, 1, 2*time.Second); err != nil { // permits, wait
		return err
	}
	return send(ctx)
}

func leadScheduler(ctx context.Context, client *holdfast.Client, runScheduler task) error {
	leader := client.RLock("lock:leader", holdfast.WithRenewedLease(5*time.Second))
	return holdfast.Lead(ctx, leader, func(ctx context.Context, _ holdfast.Hold) error {
		return runScheduler(ctx) // must return promptly when ctx is canceled
	})
}

func retryFiveTimes(ctx context.Context, client *holdfast.Client, work task) error {
	fiveRetries := func() backoff.BackOff {
		return backoff.WithMaxRetries(backoff.NewExponentialBackOff(), 5)
	}
	report := client.RLock("lock:report", holdfast.WithPolling(fiveRetries))
	return report.Do(ctx, work, holdfast.WithWait(time.Minute)) // gives up after a minute if Redis is down
}

func newClientWithRetryPolicy(rdb redis.UniversalClient) (*holdfast.Client, error) {
	return holdfast.New(rdb, holdfast.WithRetry(func() backoff.BackOff {
		return backoff.NewExponentialBackOff(
			backoff.WithInitialInterval(50*time.Millisecond),
			backoff.WithMaxInterval(500*time.Millisecond),
			backoff.WithMaxElapsedTime(2*time.Second), // 0 retries until the wait expires
		)
	}))
}
