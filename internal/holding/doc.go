// Package holding is who has a lock: owners and their holds, until when these are trusted, their renewal, their end, and what is
// taken back of those that ended without an answer.
//
//	Owner   who has the lock in Redis: one id, one field of its hash, one trust window
//	Hold    one acquisition of an owner: the thing that is unlocked
//	Life    what users see of the end of a hold: Err, Done, contexts, spans
//	undo    takes back in the background what an owner may have left in Redis
//
// # The trust window
//
//	trusted until = sending of the confirmed acquire or renewal + lease - margin
//
// on the monotonic clock. While it lasts, Redis cannot have given the lock to anybody else, whatever became of the network since:
// the server started to count the lease later than we did. When it has passed the hold is lost, also if Redis still has the key. The
// watchdog watches it with its own timer, and every question to a hold looks at the clock too.
// A reader's window is also limited by the client's watchdog timeout: see Resource.reliable.
//
// # The life of an Unlock
//
//	Hold.Unlock        the first call decides, others wait for its end
//	  handOver         gives the lock to the next caller of this client, without Redis. Mostly nobody waits; then:
//	  release.begin    reserves the owner, and takes the hold out of it
//	  release.send     sends the release until it is answered, and at most for 3 seconds; release.read says what the answer means
//	  release.end      ends the hold, and with the last one its owner. Without an answer an undo goes on
//
// Two of its releases do not free the lock, but pass it on in Redis to an id that nobody trusts: the last one of an owner whose lock
// is to be kept for a while longer (keep.go), and Hold.GiveAway, whose id somebody takes up later (giveaway.go).
//
// Every other way in which holds end goes through Hold.End and Owner.End: the table at Cause has who calls them, and what becomes
// of the lock in Redis.
//
// # Rules
//
// They come from model checking. Who breaks one of them lets two owners in, or leaves a lock behind.
//
//  1. One acquire or release of an owner is in flight at a time (Owner.Reserve). A release says how many holds are left. After the
//     last one the owner's id is never used again. An heir goes on with it only where no release was sent, nor will be (handOver).
//     An Unlock that has stopped waiting frees the owner with its release still on its way: its time is over, or, of a
//     quorum lock, enough others were released. An undo follows it then, which says how many are left by that time.
//  2. A call of Lock may send several copies of its acquire, all for one owner: another one would find what the first copy has
//     taken, and say "busy". The answer to any of them is the answer. The others may still arrive, and take the lock for nobody. So
//     they are undone however the call or the hold ends, and the hold is not handed over (Owner.late). If no copy was answered, the
//     next try has a new owner; only a definite "busy", of which no copy is left, keeps the id. A place in a
//     queue keeps it always, because it is the place. What acquires several locks, all or nothing, is sent once: a late copy of that
//     could take back what is a hold by then. The next try has new owners, in a queue too.
//  3. What may have been executed is undone: a first acquisition down to 0, a re-entry down to the holds that there are. "Gone"
//     is not the end of it, the acquire may still arrive. One lease later it cannot have left anything.
//  4. The window counts from the sending of the copy that was answered, and never moves back. Answers about holds that have ended
//     are ignored.
//  5. "Gone" on an inner release is a loss. On the last one it is a loss if no earlier copy of the release can have run, or if
//     Unlock was called too late.
//  6. A hold that lapsed is not renewed any more, and is released in the background. One that has asked for a lease is kept in Redis
//     until that is over (Hold.kept), or until its Unlock: others may count on it. What an Extend without an answer has left
//     beyond that, or a late copy of the acquire, goes then.
//  7. The margin is 1 % of the lease, at least 10 ms, at most a quarter of the lease.
//
// # Goroutines
//
// Renewals, undos and the end of trust windows are the watchdog's: it calls Owner and undo from its own goroutine, and from those of
// the lanes that bring answers. UnlockAll starts one for each lock that has to be waited for, and ends them before it returns.
// Package engine has the order of all mutexes.
package holding
