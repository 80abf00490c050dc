// Package multilock implements the lock that
// [github.com/holdfast-go/holdfast.Client.MultiLock] returns. A multi lock combines
// several locks, its members, and is held when all of them are held. It corresponds to
// Redisson's MultiLock.
//
// A multi lock has no Redis key of its own. It also excludes callers that lock a single
// member, and a hold's context can be used to reenter any member.
//
// For the quorum lock, see package [redlock]. [Red] and [NewRed] are aliases for it.
//
// # Members
//
// Any holdfast lock can be a member, including fair locks, quorum locks and other multi
// locks. A nested multi lock contributes its members, and a lock that is given twice
// counts once.
//
// Two different members must not use the same key, because they would wait for each
// other. Examples are a plain and a fair lock with the same name, or a quorum lock and
// one of its own members. The multi lock rejects these, but can detect them only within
// one client. A multi lock that names one key through two clients of the same server
// blocks itself.
//
// # Guarantees
//
// A multi lock gives all the guarantees of its members. Acquisition is all or nothing:
// Lock returns with every member or leaves the caller with none. If the reply to an
// acquire is lost, the member is rolled back in the background until Redis confirms the
// release or one lease has passed. Unlock tries every member and joins the errors.
//
// The hold is lost as soon as one member is lost. The error names that member, and the
// other members are released. When a hold with a fixed lease reaches the end of its trust
// window, all members stay locked until the lease expires or Unlock is called.
//
// Closing any member's client ends the hold with [locking.ErrClosed], unless a quorum
// lock still has a majority without that client. The caller's work may still be running,
// so nothing is released: the members of all clients stay locked until their leases
// expire or Unlock is called.
//
// A multi lock does not guarantee:
//
//   - FIFO order among waiters, even if all members are fair locks.
//   - Availability while a member's server is down, unless that server is in a quorum
//     lock's minority. The lock cannot be acquired, and existing holds are lost at the
//     end of their trust window.
//   - Progress for a caller that already holds a member, unless it passes that hold's
//     context. Without the context, the caller waits for itself.
//
// # Algorithm
//
//	try all batches -> all won -> try each quorum lock once -> all won -> hold
//	      ^        |                         |
//	      |        +-------------------------+-> one is busy: release the others
//	      |                                      in reverse order
//	      |                                                |
//	      +---- wait for that member, holding nothing <----+
//
// Every caller acquires members in the same global order, regardless of the order of the
// arguments: by server, then by slot on a cluster, then by key. A server is identified by
// the address and database in the Redis client's options, so use the same address in all
// processes. A Sentinel client exposes neither its sentinels nor its master's name, so
// all Sentinel deployments count as one server. Locks with the same key in two such
// deployments are ordered by when their holdfast clients were created, so create those
// clients in the same order in all processes.
//
// Members that share a client and a server, or a slot on a cluster, form a batch. One
// script call acquires the whole batch atomically if all its members are free, and one
// call releases it. If the batch includes fair locks or reentries, the script acquires
// the members in turn and rolls them back when it finds a busy one, so other clients
// never see a partial batch. Each member is a separate batch with WithoutBatching, behind
// a sharding proxy, and until a probe has shown that there is no proxy. A call waits up
// to 100 ms for that probe. On a cluster, a Redis client other than a
// *redis.ClusterClient batches only members that also have the same key prefix.
//
// A multi lock cannot deadlock, because it holds nothing while it waits. Contenders also
// make progress: the one that gets the last contested lock in the global order gets the
// rest as well. (This does not extend to quorum locks.) The first attempt goes to all
// servers concurrently, since the members are usually free. Later attempts go from server
// to server, because concurrent attempts could all fail each other. For the same reason,
// the only attempt of a TryLock without a wait is sequential.
//
// The caller waits for one busy member at a time, in the local wait queue or, for a fair
// lock, in its fair queue. It is woken by pub/sub notifications; a member's WithPolling
// policy is ignored. If another member then turns out to be busy, the caller leaves the
// queue, so that it does not block the waiters behind it while it waits elsewhere. A fair
// member therefore grants turns in order, but the caller may have to queue for it again.
// An attempt that does not wait acquires a fair member only if its queue is empty.
//
// If there is more than one batch, a fixed lease is restarted on all members once they
// are all held, so that the members acquired first do not expire early. Without a fixed
// lease, the watchdog renews each member.
//
// # Quorum locks as members
//
// Quorum locks are acquired last, with one attempt each, while the other members are
// held. An attempt takes one round trip to the quorum's servers, or up to the attempt's
// timeout of at most 500 ms if one of them does not reply. If it gets no majority, the
// multi lock releases everything and pauses as the quorum lock would: until a busy member
// is released, or for a random time after a split vote.
//
// As a result:
//
//   - Under contention, a quorum lock takes longer to acquire as a member than by itself.
//     As with any quorum lock, no caller is certain to succeed, and concurrent callers
//     that do not wait may all fail.
//   - While a majority of its servers is unresponsive, every attempt holds the other
//     members for up to 500 ms. Callers that need only those members are delayed by that
//     much.
//   - A fixed lease is restarted on all members at the end, after the quorum lock's
//     validity has been checked. That step waits up to 3 seconds for an unresponsive
//     server.
//
// # Differences from Redisson
//
//   - Retries never change the lease. Redisson 4.7.0 converts a MultiLock's lease again
//     in each round, which can leave the members locked for hours.
//   - Members have the requested lease from the start. Given a wait and a lease, Redisson
//     first acquires them for twice the wait.
//   - After a failure, all members are released and all errors are reported. Redisson
//     stops at the first error and leaves the other members locked (issue 4456).
//   - All callers use one acquisition order. Two Redisson MultiLocks with opposite orders
//     can obstruct each other for a long time (issues 4050 and 1160).
//   - The wait and the context also limit the Redis commands. TryLock with a wait of 200
//     ms returns after 200 ms even if a server hangs.
package multilock
