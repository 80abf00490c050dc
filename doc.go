// Package holdfast gives Go the distributed locks of Redisson, on Redis or Valkey. Keys,
// fields and messages are Redisson's own, so Go and Java processes exclude each other.
//
//	client, err := holdfast.New(rdb) // rdb: your go-redis client
//	...
//	defer client.Close()
//
//	order := client.RLock("lock:orders:42")
//	err = order.Do(ctx, func(ctx context.Context) error {
//		return charge(ctx) // ctx ends if the lock is lost
//	})
//
// A lock's name is a key of its own in Redis, never that of the data it guards: what is written under it is deleted
// with the lock.
//
// # Locks and holds
//
// A [Client] makes locks: [Client.RLock] is the plain one, [Client.FairLock] serves in order of
// arrival, [Client.MultiLock] is several locks as one, and [Client.RedLock] needs a majority of several
// servers. [Client.FencedLock] gives each hold a token, by which a database refuses late writes. All are a [Lock]:
//
//	Do(ctx, fn, opts...) error                    acquires, runs fn, releases
//	Lock(ctx, opts...) (Hold, error)              waits until it has the lock, or ctx ends
//	TryLock(ctx, wait, lease) (Hold, error)       waits so long at most; 0 is one attempt
//	ForceUnlock(ctx) (bool, error)                frees the lock, whoever has it
//	IsLocked(ctx) (bool, error)                   does anybody have it?
//	IsHeld(ctx) (bool, error)                     does the hold that ctx belongs to?
//	HoldCount(ctx) (int, error)                   how many times?
//	RemainingTTL(ctx) (time.Duration, error)      how long does Redis keep it without a renewal?
//	Name() string
//
// [Client.ReadWriteLock] has two of them, for those who read and for those who write. [Client.Semaphore] and
// [Client.PermitSemaphore] have permits, which are held one or several at a time. [Client.CountDownLatch] lets those go
// on who wait for a number of things to be done.
//
// What you acquire is a [Hold], and that is what you unlock:
//
//	Unlock(ctx) error                             releases; works also when ctx has ended
//	Context(parent) context.Context               for the work: ends with the hold, and re-enters
//	Done() <-chan struct{}                        closed when the hold has ended
//	Err() error                                   nil while it is held
//	Extend(ctx, lease) error                      makes the lease longer
//	Owner() string                                who holds, as it is in Redis
//	Count() int                                   2 or more if it was re-entered
//	Name() string
//
// [locking.Lock] and [locking.Hold] document each method.
//
// # Words
//
// An owner is who holds in Redis, "<client uuid>:<number>". Each Lock makes a new owner, unless its
// ctx comes from [locking.Hold.Context]. Then it re-enters: the same owner has one more hold, and the lock is
// free when all of them are unlocked, in any order. The goroutine that calls makes no difference.
//
// The wait is how long a call waits for another owner. It is bounded by ctx, too. Once the lock is
// held, the end of ctx changes nothing.
//
// The lease is how long Redis keeps the lock without a renewal. By default it is 30 seconds, and the
// client's watchdog renews it at a third of that, until Unlock. [WithLease] gives a lock a lease of its
// own, which is not renewed.
//
// # The end of a hold
//
// A hold ends by Unlock, or it is lost: its lease ended without a confirmed renewal, or its key was
// deleted, forced or taken. Then Done is closed, Err returns [ErrLost], and every context that Context
// made ends with that as its cause. A hold is trusted a little less long than Redis keeps it:
//
//	trusted until = sending of the confirmed acquire or renewal + lease - margin
//
// on the monotonic clock. The margin is 1 % of the lease, at least 10 ms and at most a quarter of the lease.
//
// A lock that somebody else has is [ErrNotAcquired]. A Redis that does not answer is [ErrUnavailable]. A
// Redis that refuses says why, in its own words. One error can match several of these, so
// test for [ErrLost] first.
//
// # Limits
//
// As long as the Redis master loses no data, only one owner holds a lock. After a failover two may hold it, usually for
// up to 10 seconds; there are [exact bounds]. Work has to stop when its context ends.
//
// # Concurrency and Close
//
// All methods of Client, Lock and Hold may be called at once. Locks are cheap: make them when you need
// them, or keep them.
//
// Close ends waiting calls and open holds with [ErrClosed]. It does not release the locks, because the work may
// still be running. They are free when their leases are over, or after Unlock, which works after Close too.
// Close the Redis client last.
//
// # More
//
// [Getting started] has errors, shutdown and how to test your code, [Failures] what you see when something goes wrong.
//
// [exact bounds]: https://github.com/holdfast-go/holdfast/blob/main/docs/guarantees.md#after-a-failover
// [Getting started]: https://github.com/holdfast-go/holdfast/blob/main/docs/getting-started.md
// [Failures]: https://github.com/holdfast-go/holdfast/blob/main/docs/troubleshooting.md
package holdfast
