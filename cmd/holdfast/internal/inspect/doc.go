// Package inspect reads the state of locks, semaphores, latches and rate limiters from
// their keys in Redis, for the CLI and its demo. It is read-only, and needs no cooperation
// from the processes that use the locks. It works with a single server, Sentinel or a
// cluster.
//
//   - [Reader.Locks] reads locks by name, each one atomically.
//   - [Reader.Count] recognizes the semaphores, latches and rate limiters among them.
//   - [Reader.List] finds everything in use whose name matches a pattern.
//   - [Reader.Subscribers] counts the clients that wait for a release.
//   - [Reader.Clients] reads the client info that holders and waiters publish.
//   - [Reader.Deadlocks] and [DeadlockWatcher] find cycles in that client info.
//   - [Reader.Recoveries] reads the recovery delays and grace periods that clients have recorded.
//   - [Reader.Prefixes] finds the prefixes that the clients' name mappers add.
//   - [Text] makes a name or an owner safe to print in a terminal.
//
// # Limits
//
// In Redis, a member of a multi lock is indistinguishable from a plain lock, and so is a
// fair lock without waiters. A quorum lock is a plain lock on each of its servers, which
// must be read separately. A lock's key does not record when it was acquired; only client
// info does.
//
// A semaphore or a latch is stored as an integer, like any application counter. It is
// recognized only by its auxiliary keys or by subscribers on its channel.
//
// A rate limiter is recognized by the fields of its hash. The allowances of a per-client
// limiter are not read, because finding them would take another scan.
package inspect
