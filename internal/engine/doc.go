// Package engine is one call of Lock on its way: it asks Redis, waits, and asks again. All kinds of lock share it; a kind is a
// Driver, which knows its scripts and its channel. Who has a lock, and how that ends, is package holding. What the locks of one
// client share is package backend.
//
// # The life of a Lock
//
//	Lock.Lock            chooses one of five ways: re-enter, one attempt, poll, wait in a queue in Redis, wait in line
//	  begin              counts the call in: Close waits for it
//	  prepare            starts its time and its span, and finds out how its release will be told
//	  joinLine           puts it behind the other callers of this client. Only the head of that line asks Redis
//	  wait               asks until it has the lock, and waits in between:
//	    inLine.await     for the lock to be handed over, for a message, or for the end of the lease
//	    try              sends one acquire (first.op, Backend.Ask) and reads the answer (inLine.reply)
//	    admit            makes a hold of it (Owner.Admit), unless the lease has run out meanwhile
//	  inLine.leave       makes the next caller the head
//
// What asks is a request: first, of an owner that does not have the lock; again, of one that re-enters; inLine and inQueue, of one
// that waits between its tries. Acquiring several locks has a Claim for each, which asks by the same requests.
//
//	lock.go          a Lock, and the five ways
//	acquisition.go   each of the ways
//	request.go       one try
//	line.go          waiting in line; queue.go: waiting in a queue in Redis
//	cleanup.go       what a failed call waits for before it returns
//	gift.go          taking up a hold that was given away
//	claim.go         one lock's part in the acquisition of several
//	errand.go        what counts once, of semaphores and latches; await.go: waiting for a latch
//	questions.go     IsLocked and its like; force.go: ForceUnlock; check.go: Client.Check
//
// # Goroutines
//
// All this runs on the caller's goroutine. The watchdog has its own: it renews the places in a queue (inQueue), and sends what a call has left to the background (errand).
//
// # Mutexes
//
//	owner.mu, undo.mu       package holding: who has a lock, and what is taken back. undo.mu comes first
//	inQueue.mu              what Redis said of a place in a queue
//	Lines.mu                package waitline: who stands where
//	Backend.mu              whether the client is closed
//	Hold.mu, round.mu       packages group and quorum: holds of several locks. They come before those of their members
//	watchdog, script        have their own, and call nobody under them
//	quorum.Member           is no guard of data: a round has it for as long as it asks that server, so that the next one does not
//
// Others guard one thing in one file.
//
// Whoever has one of the first two or inQueue.mu may call the watchdog and Backend.Attend, and nobody else. Nobody waits for Redis, or
// runs code of the user's, while he has one of these but the last.
package engine
