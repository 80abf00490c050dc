// Package multilock has the lock that is made of others (Redisson's MultiLock): held if all its members are. It
// has no key of its own in Redis: whoever locks a member alone is excluded too, and a hold's context re-enters the members.
// The quorum lock is package redlock; its names here are what they were when it was a part of this one.
//
// What it promises: all that its members promise, together. There is no moment in which a
// caller has it without all members, or is left with some. The hold is lost as soon as one
// member is, the cause names that member, and the others are released; at the end of a lease that the caller asked for
// all members stay locked until it is over, or until Unlock. Members may be any locks of this
// library: RLocks, FairLocks, quorum locks, and other multi locks, whose members count as its own; the same
// lock twice counts once. A plain and a fair lock of one name are refused, they are one key and would wait
// for each other; so are a quorum lock and a member of it. That is seen within one client only: name no key
// twice through two clients of one server, that lock would wait for itself.
//
// What it does not promise: an order among those who wait, also where all members are fair
// locks, see below. Nor more than its servers: if one of them is down, unless it is one of a quorum lock's
// minority, it cannot be acquired, and its holds are lost at the end of a trust window.
//
// How it acquires:
//
//	ask for all, batch by batch -> all won -> a try of each quorum lock -> a majority of each -> a hold
//	      ^                          |                     |
//	      |                          +---------------------+-- one is busy: give back what was won, in reverse
//	      +-- its turn has come <-- wait for that one alone, holding nothing
//
// Members are asked in one order wherever they are used, whatever order they were given in: by
// server, by slot on a cluster, by key. A server is known by the address and database that the
// Redis client was told, so name it alike in all processes; a client behind Sentinel
// tells neither its sentinels nor its master's name, so all those count as one server, and locks of
// one key in two such deployments are asked for in the order in which the holdfast clients were
// made: make them alike too. Members of one client that are
// on one server, or in one slot of a cluster, make a batch: one script takes all of them if all are free (where there
// are fair locks or re-entries it asks for one after the other, and takes back those before the first that is not
// free), so that nobody sees a part of it. They are released in one call too. Behind a sharding proxy, and until a probe has
// shown that there is none, each member is a batch of its own. A call waits up to 100 ms for that probe.
//
// It cannot deadlock, because it holds nothing while it waits; and of those that meet,
// the one that has the last of the locks in question, in the common order, gets the rest too (quorum locks are
// another matter, see below).
// The first try goes to all servers at once, since mostly nothing is taken. Every later one goes
// from server to server, and so does a TryLock without waiting, whose first try is its
// only one: asking at once, those that meet could all fail.
//
// A member that is busy is waited for by messages: in line, or at a place in the
// queue of a fair lock. The policy of a member with WithPolling is not asked, here and in a
// quorum lock. That place is kept while this member is the one that is waited for, and
// is given up when another member turns out to be busy, so that nobody stands still behind
// somebody who waits elsewhere. So a fair member gives its turn in order, but may have
// to be waited for again. A try that does not wait takes a fair member only if nobody stands
// in its queue.
//
// A lease of the caller's starts anew once all are held, where there is more than one batch:
// or the members that were acquired first would have less of it. Without one the watchdog
// renews each member.
//
// Quorum locks come last, each with one try at a time, while the others are held: for the round trip to its servers,
// or up to a try's short limit where one of them is silent. A try without a majority has everything given
// back, and then the pause is the quorum lock's own: for a message of a member that is taken, or for a random time
// where the votes were split. So it takes longer than by itself where many want that quorum lock, and there nobody is
// certain to get it in the end, as with every quorum lock: of many that try without waiting, none may. While a majority
// of its servers is silent each try holds the others for the short limit, up to half a second, in
// vain; who wants only those has to wait for that long. A hold with
// a lease starts it anew for all at the end, for which a server that is silent is waited for up to 3 seconds, and the
// quorum lock's validity is checked before that.
//
// What is not known is undone: a member whose answer was lost is released in the background
// until that is confirmed, or one lease is over. Unlock tries every member, and joins the
// errors.
//
// A client that is closed ends the hold with ErrClosed, whichever member it had, unless it was of a quorum
// lock's minority. As the work
// may go on, nothing is released: the members of all clients stay until their leases run
// out, or Unlock comes before. The same goes for a quorum hold that is left without a majority.
//
// # What is different from Redisson, and why
//
// A lease is a time.Duration from the call to the end, so no round that has to be
// repeated makes it longer; in Redisson 4.7.0 a MultiLock with a lease converts it anew
// in each round, and holds for hours. With a wait and a lease Redisson acquires the members for twice the wait; ours
// have the lease from the start. A failure gives back all members and tells all errors, where
// Redisson stops at the first one and leaves the others locked. Members are acquired in one order for
// all, where two MultiLocks of Redisson in opposite orders can hinder each other for
// long. The wait and ctx bound the commands too, not only the waiting: TryLock with
// 200 ms returns after 200 ms also if a server hangs.
package multilock
