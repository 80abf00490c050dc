package waiting

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// expiryDelay is how long a lock may stay idle after a lease has expired: the waiter's
// timer jitter and a few round trips.
const expiryDelay = 30 * time.Millisecond

// Four callers acquire a lock with a fixed lease and never unlock it. No release is
// published, so each waiter must time its attempt by the lease of its predecessor.
func TestEachWaiterAcquiresWhenThePreviousLeaseExpires(t *testing.T) {
	t.Parallel()
	const lease = 500 * time.Millisecond
	type acquireFunc func(context.Context, ...holdfast.AcquireOption) (holdfast.Hold, error)
	for name, acquireWith := range map[string]func(*holdfast.Client) acquireFunc{
		"plain":  func(c *holdfast.Client) acquireFunc { return c.RLock("orders").Lock },
		"fair":   func(c *holdfast.Client) acquireFunc { return c.FairLock("orders").Lock },
		"fenced": func(c *holdfast.Client) acquireFunc { return c.FencedLock("orders").Lock },
		"write": func(c *holdfast.Client) acquireFunc {
			return c.ReadWriteLock("orders").WriteLock().Lock
		},
		"multi": func(c *holdfast.Client) acquireFunc {
			return c.MultiLock(c.FairLock("orders"), c.FairLock("stock")).Lock
		},
		"semaphore": func(c *holdfast.Client) acquireFunc {
			return func(ctx context.Context, opts ...holdfast.AcquireOption) (holdfast.Hold, error) {
				return c.Semaphore("orders", holdfast.WithInitialPermits(1)).Acquire(ctx, 1, opts...)
			}
		},
		"permits": func(c *holdfast.Client) acquireFunc {
			return func(ctx context.Context, opts ...holdfast.AcquireOption) (holdfast.Hold, error) {
				return c.PermitSemaphore("orders", holdfast.WithInitialPermits(1)).Acquire(ctx, 1, opts...)
			}
		},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			for _, separate := range []bool{false, true} {
				start, results := time.Now(), make(chan error)
				for range 4 {
					client := z.Client
					if separate {
						client = z.DirectClient()
					}
					go func() {
						_, err := acquireWith(client)(t.Context(), holdfast.WithLease(lease))
						if separate {
							_ = client.Close() // like a killed holder, it sends nothing at expiry
						}
						results <- err
					}()
				}
				for range 4 {
					z.WantError("acquire", <-results, nil)
				}
				if got, want := time.Since(start), 3*(lease+expiryDelay); got > want {
					t.Errorf("separate clients %v: got %v, want at most %v", separate, got, want)
				}
				time.Sleep(2 * lease)
			}
		})
	}
}

// The head of a fair lock's queue times out. The waiter behind it must then learn the
// holder's lease, and acquire when that expires.
func TestFairWaiterLearnsTheLeaseWhenTheHeadGivesUp(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		lock := z.Client.FairLock("orders")
		z.MustLock(lock, holdfast.WithLease(time.Second))
		expiry := time.Now().Add(time.Second)
		fixture.StartWaiter(z.Ctx(), lock, holdfast.WithWait(500*time.Millisecond))
		time.Sleep(100 * time.Millisecond)
		z.AwaitAndUnlock(time.Until(expiry), fixture.StartWaiter(z.Ctx(), z.DirectClient().FairLock("orders")))
	})
}

// A renewal finds the waiter in second place, but its reply arrives only after the waiter
// has become the head and has learned the holder's TTL. It must still acquire at expiry.
func TestStaleQueueRenewalDoesNotDelayTheHead(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		other := z.DirectClient().FairLock("orders")
		h := z.MustLock(other)
		fixture.StartWaiter(z.Ctx(), other, holdfast.WithLease(time.Second))
		time.Sleep(100 * time.Millisecond)
		second := fixture.StartWaiter(z.Ctx(), z.Client.FairLock("orders"))
		time.Sleep(100 * time.Millisecond)

		z.InjectFault(faultproxy.DelayReply(fixture.ReadTimeout - expiryDelay))
		redistest.Eventually(t, 5*time.Second, "the queue entry is renewed", func() bool {
			return slices.ContainsFunc(z.Proxy.Log(), func(e faultproxy.Event) bool {
				return e.Runs("fairlock.acquire")
			})
		})
		z.MustUnlock(h)
		z.AwaitAndUnlock(time.Second, second)
	})
}

// A crash publishes no release. The waiter acquires when the remaining lease has expired,
// and not before.
func TestAWaiterAcquiresWhenACrashedHoldersLeaseExpires(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease = 2 * time.Second
		z := fixture.New(t)
		holder, crash := z.CrashableClient(holdfast.WithWatchdogTimeout(lease))
		z.MustLock(holder.RLock("orders"))
		w := z.StartSubscribedWaiter(z.Lock)
		crash()
		died := time.Now()
		left := z.TTL()
		z.Await(lease+500*time.Millisecond, "the waiter has the lock", w.Done)
		if took := w.At.Sub(died); took > left+500*time.Millisecond || took < left-50*time.Millisecond {
			z.Errorf("Lock: got the lock after %v, want the remaining lease of %v plus at most 500ms", took, left)
		}
		z.AwaitAndUnlock(0, w)
	})
}
