// Package holdfasttest tests code that uses holdfast. It provides a real client on an
// in-memory Redis server (miniredis), and one call for each failure that the code must
// handle:
//
//	client := holdfasttest.NewClient(t)
//	order := client.RLock("lock:orders:42")
//
//	free := holdfasttest.Busy(t, order) // acquiring fails with ErrNotAcquired, or waits
//	holdfasttest.Lose(t, order)         // the hold ends with ErrLost
//	holdfasttest.Down(t, client)        // calls fail with ErrUnavailable, or wait
//	holdfasttest.Up(t, client)
//
// All functions are safe for concurrent use, and report misuse with t.Fatal.
//
// # Leaked holds
//
// A test fails if a hold is still open when it ends. The message names the lock and the
// line that acquired it. Goroutines that stop when t.Context is canceled get about a
// second to unlock.
//
//   - A hold that was lost, force-unlocked or given away is not a leak, nor is a lock
//     that [Busy] or a minimum hold time keeps locked.
//   - A hold with a fixed lease is a leak until the lease expires. If the code never
//     unlocks it on purpose, call [Lose] at the end of the test.
//   - Closing the client hides nothing. Holds that Close ended must still be unlocked.
//
// # Time
//
// Leases, permits and the grants of rate limiters expire as on Redis, and leases are
// renewed. In a [testing/synctest] bubble they follow the bubble's clock, so sleeping past
// a lease takes no real time. Create the client inside the bubble. Commands take no virtual
// time there, so after synctest.Wait every call has returned or is waiting.
//
// A call that reports a loss waits briefly for the logger. Do not make it while you hold a
// mutex that the logger needs, because a bubble's clock stops while a goroutine waits for one.
//
// On a miniredis server that this package did not start, these clocks differ:
//
//   - Keys do not expire as time passes, unless you call ClockTTL(true).
//   - FastForward expires a lock without ending its hold, because the client measures the
//     lease on its own clock. A second caller can then acquire the lock, and both holds are
//     valid until the first one is renewed or unlocked.
//   - FastForward does not refill a rate limiter, which reads the server's clock. Advance
//     that clock with SetTime.
package holdfasttest
