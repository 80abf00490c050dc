// Package relay keeps the application's code off the goroutines that renew holds and report
// their loss.
//
// That code can block at any time: a log pipe fills up, or a synchronous exporter waits for
// its collector. If the watchdog waited with it, the client would renew no lease and cancel
// no context, and other processes would acquire locks that are still in use. Hence the rule:
//
//	The application's code runs either in a Queue, or on behalf of the one call that needs it.
//
// These are all the places where the library calls such code:
//
//	logger          always in Relay.Logs
//	tracer          in the traced call; Relay.Spans ends the holds that no Unlock has ended,
//	                and the monitor adds the holder to the span of a long wait
//	meter           in the measured call; Relay.Metrics records everything else
//	metric names    in an acquiring call, before it sends anything
//	retry and       in the call that pauses, or in the goroutine that serves a rate limiter's
//	polling policy  calls or restores a quorum hold's members; renewals and rollbacks use none
//	contexts        in the call to which they were passed; see Context for the others
//	hooks, dialer   wherever a command is sent, which the watchdog never does itself
//	name mapper     when a lock is created, and like a hook for the library's own keys
//
// A call that blocks in such code keeps what it has acquired, as blocked work does, and keeps
// its place ahead of other waiters. Unlock is the exception, because the work is finished: its
// release goes ahead without it (see holding.UnlockGuard). Close waits for blocked calls and
// queues only for a limited time.
//
// A program may exit as soon as it learns of a loss, so the library then waits for the queues,
// within limits: a call in Settle, and a cancellation in backend.Backend.LossLogWaiter.
//
// Accessors, such as Error of an error and SpanContext of a span, are assumed not to block.
package relay
