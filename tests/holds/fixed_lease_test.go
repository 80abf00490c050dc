package holds

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A hold ends with its trust window, shortly before its fixed lease. The client must not
// release the lock then, because callers use a lease to run a job at most once per
// period.
func TestRedisKeepsALockForItsWholeFixedLease(t *testing.T) {
	t.Parallel()
	const lease = 5 * time.Second // the trust window is 50 ms shorter
	for _, kind := range []struct {
		name    string
		servers int
		keys    []string // on each server
		lock    func(c []*holdfast.Client) holdfast.Lock
	}{
		{"plain", 1, []string{"orders"}, func(c []*holdfast.Client) holdfast.Lock { return c[0].RLock("orders") }},
		{"fair", 1, []string{"orders"}, func(c []*holdfast.Client) holdfast.Lock { return c[0].FairLock("orders") }},
		{"multi", 1, []string{"orders", "stock"}, func(c []*holdfast.Client) holdfast.Lock {
			return c[0].MultiLock(c[0].RLock("orders"), c[0].RLock("stock"))
		}},
		{"multi of a plain and a fair lock on two servers", 2, []string{"orders"}, func(c []*holdfast.Client) holdfast.Lock {
			return c[0].MultiLock(c[0].RLock("orders"), c[1].FairLock("orders"))
		}},
		{"quorum", 3, []string{"orders"}, ordersQuorum},
		{"multi with a quorum lock", 3, []string{"orders"}, func(c []*holdfast.Client) holdfast.Lock {
			return c[0].MultiLock(ordersQuorum(c))
		}},
	} {
		redistest.RunVirtual(t, kind.name, func(t *testing.T) {
			var servers []*redis.Client
			var clients []*holdfast.Client
			for range kind.servers {
				server := redistest.Start(t)
				servers = append(servers, server.Client(t))
				clients = append(clients, fixture.NewClient(t, server.Client(t)))
			}
			forEachKey := func(check func(rdb *redis.Client, key string)) {
				for _, rdb := range servers {
					for _, key := range kind.keys {
						check(rdb, key)
					}
				}
			}
			lock := kind.lock(clients)
			if _, err := lock.IsLocked(t.Context()); err != nil { // opens the connections
				t.Fatal(err)
			}

			start := time.Now()
			h, err := lock.TryLock(t.Context(), 0, lease)
			if err != nil {
				t.Fatal(err)
			}
			redistest.Await(t, lease-10*time.Millisecond, "the trust window has ended", h.Done())
			fixture.WantError(t, "Err", h.Err(), holdfast.ErrLost)
			time.Sleep(time.Until(start.Add(lease - time.Millisecond)))
			forEachKey(func(rdb *redis.Client, key string) {
				if rdb.Exists(t.Context(), key).Val() != 1 {
					t.Errorf("%s was free after %v, want %v", key, time.Since(start), lease)
				}
			})
			forEachKey(func(rdb *redis.Client, key string) { redistest.AwaitCleanup(t, rdb, key) })
		})
	}
}

// After a fixed lease has expired and another client has acquired the lock, Extend,
// re-entry and Unlock return ErrLost and change nothing in Redis. A second Unlock returns
// nil.
func TestAnExpiredHoldCannotAffectTheNextHolder(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		h, err := z.Lock.TryLock(z.Ctx(), 0, 500*time.Millisecond)
		if err != nil {
			z.Fatal(err)
		}
		other := z.MustLock(z.Other)
		z.WantError("Err", h.Err(), holdfast.ErrLost)
		z.WantError("Extend", h.Extend(z.Ctx(), time.Minute), holdfast.ErrLost)
		_, err = z.Lock.Lock(context.WithoutCancel(h.Context(z.Ctx())))
		z.WantError("re-entry", err, holdfast.ErrLost)
		z.WantError("Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
		z.WantError("a second Unlock", h.Unlock(z.Ctx()), nil)
		z.WantCount(other, "1")
		z.WantError("the other client's hold", other.Err(), nil)
		z.MustUnlock(other)
	})
}
