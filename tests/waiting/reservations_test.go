package waiting

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A waiting writer's reservation keeps new readers out for 5 s. When it pauses, all
// waiting readers of a client acquire, with about one request each. The writer acquires
// after all readers have unlocked.
func TestAllReadersOfAClientEnterWhenAReservationPauses(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const readers = 50
		z := fixture.NewReadWrite(t)
		outer := z.MustLock(z.OtherRead)
		writer := z.Enqueue(z.Ctx(), z.DirectClient().ReadWriteLock("orders").WriteLock().Lock)
		time.Sleep(4 * time.Second)
		var waiters []*fixture.Waiter
		for range readers {
			waiters = append(waiters, fixture.StartWaiter(z.Ctx(), z.Read))
		}
		time.Sleep(900 * time.Millisecond)
		before := z.RequestCount()
		for _, w := range waiters {
			<-w.Done
		}
		if got := z.RequestCount() - before; got > readers+5 {
			t.Errorf("got %d requests, want at most one for each of %d readers", got, readers)
		}
		for _, w := range waiters {
			z.AwaitAndUnlock(0, w)
		}
		z.MustUnlock(outer)
		z.AwaitAndUnlock(time.Second, writer)
	})
}

// Reads overlap, so the lock is never free. The writer still acquires within 3.5 times
// the length of a read, because its reservations grow until one outlasts the reads.
func TestAWriterIsNotStarvedByLongReads(t *testing.T) {
	t.Parallel()
	for _, read := range []time.Duration{2 * time.Second, 7 * time.Second, 15 * time.Second} {
		redistest.RunVirtual(t, read.String(), func(t *testing.T) {
			z := fixture.NewReadWrite(t)
			ctx, cancel := context.WithCancel(context.Background())
			var readers sync.WaitGroup
			defer readers.Wait()
			defer cancel()
			readers.Go(func() {
				for ; ctx.Err() == nil; time.Sleep(500 * time.Millisecond) {
					readers.Go(func() {
						_ = z.OtherRead.Do(ctx, func(context.Context) error { time.Sleep(read); return nil })
					})
				}
			})
			time.Sleep(2 * time.Second)
			h, err := z.Write.TryLock(ctx, read*7/2, 0)
			if err != nil {
				t.Fatal(err)
			}
			z.MustUnlock(h)
		})
	}
}

// A holder depends on a small request, which is queued behind a large request that waits
// for that holder. The reservation pauses after 5 s, which lets the small one acquire.
// The large request acquires after the holder has unlocked.
func TestAReservationDoesNotDeadlockADependentRequest(t *testing.T) {
	t.Parallel()
	for _, kind := range sharedKinds {
		for _, clients := range []string{"one client", "three clients"} {
			redistest.RunVirtual(t, kind.name+"/"+clients, func(t *testing.T) {
				z := fixture.New(t)
				client := func() *holdfast.Client {
					if clients == "one client" {
						return z.Client
					}
					return z.DirectClient()
				}
				outer := z.MustAcquire(kind.open(client(), 2))
				start := time.Now()
				large := z.Enqueue(z.Ctx(), kind.open(client(), 0))
				inner := z.StartAcquire(kind.open(client(), 2))
				z.AcquiresWithin(5100*time.Millisecond, start, inner)
				if got := inner.At.Sub(start); got < 4900*time.Millisecond {
					t.Errorf("overtook after %v, want a reservation of 5 s", got)
				}
				z.MustUnlock(outer)
				z.AwaitAndUnlock(time.Second, large)
			})
		}
	}
}

// The small request comes from a new client, as with "holdfast run". Although that client
// has seen no contention, it must respect the reservation of the large request.
func TestNewClientsDoNotOvertakeALargeRequest(t *testing.T) {
	t.Parallel()
	for _, kind := range sharedKinds {
		redistest.RunVirtual(t, kind.name, func(t *testing.T) {
			z := fixture.New(t)
			h := z.MustAcquire(kind.open(z.DirectClient(), 2))
			large := z.Enqueue(z.Ctx(), kind.open(z.DirectClient(), 0))
			_, err := kind.open(z.DirectClient(), 2)(z.Ctx(), holdfast.WithWait(time.Second))
			z.WantError("a small request", err, holdfast.ErrNotAcquired)
			z.MustUnlock(h)
			z.AwaitAndUnlock(time.Second, large)
		})
	}
}

// The semaphore has permits for more waiters than one operation offers a turn to. If new
// callers had to queue behind them, a busy queue would never drain. With 20 requests
// queued for one of 100 free permits each, a new call acquires within 20 ms.
func TestALongQueueDoesNotDelayRequestsThatFit(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		for i := range 20 {
			entry := fmt.Sprintf("1/%d/slow", i)
			z.Exec("ZADD", keys.AdvisoryQueue("orders"), i, entry)
			z.Exec("ZADD", keys.AdvisoryTimeouts("orders"), time.Now().Add(time.Second).UnixMilli(), entry)
		}
		s := z.Client.Semaphore("orders")
		if _, err := s.TrySetPermits(z.Ctx(), 100); err != nil {
			t.Fatal(err)
		}
		z.MustUnlock(z.MustAcquire(fixture.AcquirePermits(s.Acquire, 1), holdfast.WithWait(20*time.Millisecond)))
	})
}

// A request for more permits than the semaphore has reserves none of them, so smaller
// requests of the same or another client acquire within 20 ms. It acquires once enough
// permits have been added.
func TestAnOversizedRequestDoesNotBlockOtherCallers(t *testing.T) {
	t.Parallel()
	type semaphore interface {
		Acquire(context.Context, int, ...holdfast.AcquireOption) (holdfast.Hold, error)
		AddPermits(context.Context, int) error
	}
	initial := holdfast.WithInitialPermits(4)
	for name, open := range map[string]func(*holdfast.Client) semaphore{
		"semaphore":        func(c *holdfast.Client) semaphore { return c.Semaphore("orders", initial) },
		"permit semaphore": func(c *holdfast.Client) semaphore { return c.PermitSemaphore("orders", initial) },
	} {
		for _, queue := range []string{"with a queue", "without a queue"} {
			redistest.RunVirtual(t, fmt.Sprint(name, " ", queue), func(t *testing.T) {
				z := fixture.New(t)
				if queue == "without a queue" {
					z.Exec("SET", keys.AdvisoryQueue("orders"), "another type")
				}
				s := open(z.Client)
				held := z.MustAcquire(fixture.AcquirePermits(s.Acquire, 2))
				oversized := z.StartAcquire(fixture.AcquirePermits(s.Acquire, 5))
				time.Sleep(500 * time.Millisecond)
				for _, s := range []semaphore{s, open(z.DirectClient())} {
					z.MustUnlock(z.MustAcquire(fixture.AcquirePermits(s.Acquire, 2), holdfast.WithWait(20*time.Millisecond)))
				}
				z.MustUnlock(held)
				if err := s.AddPermits(z.Ctx(), 1); err != nil {
					t.Fatal(err)
				}
				z.AwaitAndUnlock(0, oversized)
			})
		}
	}
}
