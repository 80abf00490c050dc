// Package rwlock is the read/write lock, Redisson's ReadWriteLock: many may read at once, or one owner writes.
//
// # What it promises
//
// Each side is a lock (package locking), with holds, renewals and losses of its own. Nobody reads while somebody writes, but for the
// writer itself: with a context of its hold it reads beside that, and when it unlocks the write first, others may read too and nobody has
// written in between. A writer that waits goes first, for some seconds.
//
// A reader that wants to write would wait for itself: ErrDeadlock, and nothing is sent.
//
// # In Redis
//
//	prices                                      hash     mode -> read or write; reader -> hold count; writer -> hold count
//	{prices}:<reader>:rwlock_timeout:1          string   with the reader's lease as TTL
//	{prices}:holdfast_writer:rwlock_timeout:1   set      writers that wait; for 2 seconds, and set again every second
//	redisson_rwlock:{prices}                    channel  "0" when the last reader has gone, "1" when a writer has
//
// All but the third are Redisson's. The hash's TTL is the longest lease of those that have the lock.
//
// Only Redis knows the current readers, so a release cannot declare their lease keys.
// It derives them from a declared key. A go-redis hook or a proxy may therefore add a
// fixed prefix to all keys. If it rewrites keys so that they cannot be derived, with a
// suffix for example, acquiring the read lock fails with an error.
//
// # Who may trust it
//
// A reader counts on its own lease: the hash lives at least as long, whoever leaves, in Go or in Java, because whoever
// leaves sets the TTL to the longest lease that is left. Redisson's renewals set it to their own, and if that process dies then, others
// would be cut short. So readers here tell their leases again at the watchdog's pace, also those that are not renewed: that is enough if Redisson's
// lockWatchdogTimeout is no shorter than a third of ours. What is not cured from here is a Java reader that leaves while a cluster moves the slot: it may
// take the others for dead. A writer counts on the hash's TTL, which nobody shortens while it writes: a read beside it may have made that
// longer, but so may an Extend of the write, and Redis does not know which. So a writer that dies leaves the lock for the longest of these leases.
// Nobody writes before the hash is gone, so a reader whose lease has run out while others kept the hash may go on. Copies that come late
// do what those of a plain lock do: an owner's id is used once, so they find nothing, or take something for nobody, which is undone.
// A hash without a mode is a plain lock, and both sides wait for it.
//
// # Writers first
//
// Whoever is told that others read, and waits to write, leaves a mark, and readers that come wait while it stands, each for at most
// 5 seconds. So a read on behalf of another one that has not ended is held up, but never for good. A single attempt, a re-entry and
// Redisson's readers do not heed it. Whichever writer gets in removes all marks: after it all have the same chance. One that gives
// up removes its own, and tells the readers if it was the last. Were there one mark for all, writers that give up would let readers in before one that
// waits on, again and again.
//
// # What is different from Redisson, and why
//
// Re-entered reads have one lease, the longest; Redisson has one for each. Two owners have two renewals: when a Java thread ends a read beside
// its write, the write is not renewed any more. Readers are told when a writer goes over to reading; Redisson's sleep on. Where a thread of
// Redisson reads twice beside its write and ends one read, its write lease is cut down to that of the other one; here
// reads never touch it.
package rwlock
