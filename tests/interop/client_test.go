package interop

import (
	"errors"
	"time"

	"golang.org/x/sys/unix"
)

// A client is a holdfast client or a Redisson client.
type client interface {
	side() string // "Go" or "Java"
	id() string   // the first part of its owner IDs
	actor() actor // returns a new owner
	close()
}

// An actor is one owner: a Java thread, or a Go caller that reenters through the context
// of its hold. It makes one call at a time.
type actor interface {
	do(call) result
	interrupt()    // interrupts the current call
	owner() string // its owner ID, which is known after its first acquisition
}

// A spec identifies a lock by its kind and its name, or the names of its members.
type spec struct {
	kind  string // lock, fair, fenced, read, write, multi, fairMulti, red
	names []string
}

// A call is one method call on a lock. The operations lock, lockInterruptibly and tryLock
// acquire. A wait of 0 means a single attempt, and a lease of 0 selects the watchdog.
type call struct {
	op          string
	lock        spec
	wait, lease time.Duration
}

// A result is the outcome of a call, with its start and end as returned by now.
type result struct {
	ok         bool  // the result of an acquisition, forceUnlock, isLocked or isHeld
	number     int64 // holdCount, token, or ttl in milliseconds (-2 if the lock is free)
	err        error
	start, end int64
}

// errRefused is the result of unlocking a lock that the actor does not hold.
var errRefused = errors.New("not the holder")

// callLimit bounds every call, so that a test that hangs reports where.
const callLimit = 60 * time.Second

// settings are the client options that a test can choose. Zero selects the default.
type settings struct {
	watchdog    time.Duration
	prefix      string
	fairWait    time.Duration // Java only: how long a dead fair waiter stays in the queue
	waiterLease time.Duration // Go only: the same
	value       string        // Go only: the value of plain, fair, fenced and write locks
}

// now returns the machine's monotonic clock in nanoseconds. Java reads the same clock, so
// the times of different processes are comparable.
func now() int64 {
	var at unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &at); err != nil {
		panic(err)
	}
	return at.Nano()
}
