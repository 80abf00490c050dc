// Package holdfast provides distributed locks, semaphores, latches and rate limiters on
// Redis or Valkey. It uses the same keys and pub/sub notifications as Redisson, so Go and
// Java processes can share a lock.
//
//	client, err := holdfast.New(rdb) // rdb is your go-redis client
//	if err != nil {
//		return err
//	}
//	defer client.Close()
//
//	order := client.RLock("lock:orders:42")
//	err = order.Do(ctx, func(ctx context.Context) error {
//		return charge(ctx) // ctx is canceled if the lock is lost
//	})
//
// A lock's name is a dedicated key in Redis. Never use the key of the data that the lock
// guards, because data stored under that key is deleted with the lock.
//
// Do not let the caller's context interrupt a write, which could then take effect after
// the release. [locking.Lock.Do] explains how to avoid that.
//
// # Locks
//
// A [Client] creates locks. These methods all return a [Lock]:
//
//   - [Client.RLock] returns a plain reentrant lock, the right choice for most uses.
//   - [Client.FairLock] returns a lock that serves waiters in FIFO order.
//   - [Client.FencedLock] returns a lock that gives each hold a fencing token, so that a
//     database can reject late writes.
//   - [Client.MultiLock] combines several locks and acquires all of them or none.
//   - [Client.RedLock] returns a quorum lock, held on a majority of independent servers.
//
// Lock and the other types below are aliases, so their methods are documented in other
// packages. A Lock has these methods:
//
//   - [locking.Lock.Do] acquires the lock, runs a function and releases the lock.
//   - [locking.Lock.Lock] waits for the lock and returns a [Hold].
//   - [locking.Lock.TryLock] is Lock with a maximum wait and a lease.
//   - [locking.Lock.ForceUnlock] releases the lock regardless of its owner.
//   - [locking.Lock.IsLocked] reports whether any owner holds the lock.
//   - [locking.Lock.IsHeld] reports whether the owner in a context holds the lock.
//   - [locking.Lock.HoldCount] returns that owner's number of open holds.
//   - [locking.Lock.RemainingTTL] returns the time until the lock expires.
//   - [locking.Lock.Name] returns the lock's name.
//
// # Holds
//
// Each successful acquisition returns a [Hold], which represents the critical section:
//
//   - [locking.Hold.Unlock] releases the hold, even with a canceled context.
//   - [locking.Hold.Context] returns a context that is canceled when the hold ends.
//   - [locking.Hold.Done] returns a channel that is closed when the hold ends.
//   - [locking.Hold.Err] returns nil while the hold is valid, and then why it ended.
//   - [locking.Hold.Extend] extends the lease.
//   - [locking.Hold.Owner] returns the owner as it is stored in Redis.
//   - [locking.Hold.Count] returns 1 for a first acquisition and more for a reentrant
//     one.
//   - [locking.Hold.Name] returns the lock's name.
//
// # Fenced locks
//
// A [FencedLock] adds two methods to those of a Lock:
//
//   - [fencedlock.Lock.Token] returns the fencing token of the hold in a context.
//   - [fencedlock.Lock.LastToken] returns the most recently issued token.
//
// It implements Lock with [fencedlock.Lock.Do], [fencedlock.Lock.Lock],
// [fencedlock.Lock.TryLock], [fencedlock.Lock.ForceUnlock], [fencedlock.Lock.IsLocked],
// [fencedlock.Lock.IsHeld], [fencedlock.Lock.HoldCount], [fencedlock.Lock.RemainingTTL]
// and [fencedlock.Lock.Name]. [fencedlock.Lock.Single] is not for applications.
//
// # Read/write locks
//
// [Client.ReadWriteLock] returns a [ReadWriteLock], a pair of locks that admits many
// readers or one writer:
//
//   - [rwlock.Lock.ReadLock] returns the shared Lock.
//   - [rwlock.Lock.WriteLock] returns the exclusive Lock.
//   - [rwlock.Lock.Name] returns their common name.
//
// # Semaphores
//
// [Client.Semaphore] returns a [Semaphore], which limits concurrency across processes:
//
//   - [semaphore.Semaphore.Do] acquires permits, runs a function and releases them.
//   - [semaphore.Semaphore.Acquire] waits for permits and returns a Hold.
//   - [semaphore.Semaphore.TryAcquire] is Acquire with a maximum wait and a lease.
//   - [semaphore.Semaphore.DrainPermits] acquires all free permits.
//   - [semaphore.Semaphore.Permits] returns the numbers of free and held permits.
//   - [semaphore.Semaphore.TrySetPermits] sets the number of permits if it is not set.
//   - [semaphore.Semaphore.AddPermits] changes the number of permits.
//   - [semaphore.Semaphore.Name] returns the semaphore's name.
//
// [Client.PermitSemaphore] returns a [PermitSemaphore], whose permits have IDs:
//
//   - [semaphore.PermitSemaphore.Do] acquires permits, runs a function and releases them.
//   - [semaphore.PermitSemaphore.Acquire] waits for permits and returns a Hold.
//   - [semaphore.PermitSemaphore.TryAcquire] is Acquire with a maximum wait and a lease.
//   - [semaphore.PermitSemaphore.Release] releases permits by ID, from any process.
//   - [semaphore.PermitSemaphore.Permits] returns the numbers of free and held permits.
//   - [semaphore.PermitSemaphore.TrySetPermits] sets the number of permits if it is not
//     set.
//   - [semaphore.PermitSemaphore.SetPermits] sets the number of permits unconditionally.
//   - [semaphore.PermitSemaphore.AddPermits] changes the number of permits.
//   - [semaphore.PermitSemaphore.Name] returns the semaphore's name.
//
// # Latches
//
// [Client.CountDownLatch] returns a [CountDownLatch], which waits for a number of tasks:
//
//   - [latch.Latch.TrySetCount] sets the count if it is zero.
//   - [latch.Latch.CountDown] decrements the count.
//   - [latch.Latch.CountDownOnce] decrements the count once per work item.
//   - [latch.Latch.Wait] blocks until the count reaches zero.
//   - [latch.Latch.Count] returns the current count.
//   - [latch.Latch.Delete] deletes the latch, which unblocks its waiters.
//   - [latch.Latch.Name] returns the latch's name.
//
// # Rate limiters
//
// [Client.RateLimiter] returns a [RateLimiter], which grants at most a number of permits in
// any interval. Its permits are never released, so it has no holds:
//
//   - [ratelimiter.Limiter.Acquire] waits for permits.
//   - [ratelimiter.Limiter.TryAcquire] is Acquire with a maximum wait. A refusal is a
//     [RateLimitError], which gives the earliest time for a retry.
//   - [ratelimiter.Limiter.Available] returns the number of free permits.
//   - [ratelimiter.Limiter.Rate] returns the stored rate and interval.
//   - [ratelimiter.Limiter.SetRate] changes them for all processes.
//   - [ratelimiter.Limiter.Delete] deletes the limiter with its grants.
//   - [ratelimiter.Limiter.Name] returns the limiter's name.
//
// # Owners and reentrancy
//
// An owner is the identity stored in Redis, "<client id>:<number>". Reentrancy follows
// the context, not the goroutine. Each acquisition creates a new owner unless its context
// comes from Do or [locking.Hold.Context]. In that case the same owner gains another
// hold, and the lock is released when all of its holds are unlocked, in any order.
// Goroutines that share such a context are one owner, so they can all enter concurrently.
// Give a goroutine [WithoutHolds] of the context if it must wait for its turn.
//
// # Waits and leases
//
// The wait is how long a call blocks while another owner holds the lock. It is limited by
// the context and by [WithWait]. Canceling the context after acquisition neither releases
// the lock nor stops its renewal.
//
// The lease is how long Redis keeps the lock without a renewal. It defaults to 30
// seconds, and the client's watchdog renews it every third of the lease until Unlock.
// [WithLease] sets a fixed lease, which is not renewed.
//
// # Lost locks
//
// A hold is lost when its trust window ends without a confirmed renewal, or when its key
// is deleted, force-unlocked or taken by another owner. Done is then closed, Err returns
// [ErrLost], and the hold's contexts are canceled with ErrLost as their cause. The work
// must stop at that point. The trust window is slightly shorter than the lease:
//
//	trusted until = send time of the confirmed acquire or renewal + lease - margin
//
// It is measured on the monotonic clock. The margin is 1% of the lease, but at least
// 10 ms and at most a quarter of the lease.
//
// Mutual exclusion holds as long as the Redis master loses no data. After a failover, two
// owners may hold a lock concurrently, usually for 1 to 2 seconds, but longer during a
// partition. [Guarantees] gives the exact bounds. [WithRecoveryDelay] and
// [WithReplicaAcks] prevent that, at a cost in availability.
//
// # Errors
//
// Acquiring a busy lock fails with [ErrNotAcquired] when the wait expires. If Redis does
// not reply, calls fail with [ErrUnavailable]. If Redis rejects a command, the error
// wraps its reply.
//
// Do returns the acquire's error, the function's error or [ErrLost]. If only the release
// fails, the client logs that and retries it in the background, so a function that
// succeeded never looks like a failed acquire. A function that fails can, for example if
// it returns the ErrNotAcquired of a nested lock. To tell the two apart, record whether
// the function started.
//
// # Concurrency and shutdown
//
// Clients, locks and holds are safe for concurrent use. Locks are cheap to create, so you
// can keep one or create it for each use.
//
// [Client.Close] ends waiting calls and open holds with [ErrClosed]. It does not release
// the locks, because the work may still be running. They are released by Unlock, which
// still works after Close, or when their leases expire. Close the Redis client last.
//
// # Subpackages
//
// Applications import this package, holdfasttest in their tests, and tracing for ForRedis
// and the names of spans and metrics. The other packages document the methods,
// guarantees and keys of each type.
//
// Some names are exported only because holdfast's packages need them from each other. The
// comment of each begins with "is not for applications", which also covers the methods of
// such a type, and all of packages pubsub and watchdog. Programs that already use them
// keep working.
//
// # Further reading
//
// [Lead] implements leader election, and followers find the leader with [WithValue] and
// [Observe]. [WithMinHold] runs a cron job on only one machine. [GiveAway] transfers a
// lock to another process. [Client.Check] verifies a server at startup.
// [WithDeadlockDetection] and [WithDefaultMaxHold] limit the damage of locks that are
// acquired in opposite order or never unlocked.
//
// [Getting started] is a tutorial, and the [Reference] has a sample for every primitive.
// [Testing] shows how to test code that uses locks, [Going to production] is a checklist,
// and [Troubleshooting] explains error and log messages.
//
// [Guarantees]: https://github.com/holdfast-go/holdfast/blob/main/docs/guarantees.md#after-a-failover
// [Getting started]: https://github.com/holdfast-go/holdfast/blob/main/docs/getting-started.md
// [Reference]: https://github.com/holdfast-go/holdfast/blob/main/docs/reference.md
// [Going to production]: https://github.com/holdfast-go/holdfast/blob/main/docs/production.md
// [Testing]: https://github.com/holdfast-go/holdfast/blob/main/docs/testing.md
// [Troubleshooting]: https://github.com/holdfast-go/holdfast/blob/main/docs/troubleshooting.md
package holdfast
