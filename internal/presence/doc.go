// Package presence makes a client visible to operators and to other clients. It
// periodically scans the locks that have been held or waited for longer than a second, so
// shorter holds and waits cause no extra commands.
//
//	presence.go      the periodic scan
//	client_info.go   writing the client key: the client's identity, holds and waits
//	report.go        the format of the client key
//	reader.go        reading client keys and the owners of locks
//	run_scripts.go   sending those reads, in pipelines if that is safe
//	wait.go          the calls in progress that are nested or traced
//	calls.go         turning them into edges of the wait-for graph
//	acquirers.go     what the goroutines that acquired the holds are waiting for
//	deadlock.go      breaking deadlocks
//	span_link.go     linking a waiting call's span to the holder's
//	long_hold.go     the warning about a lock held for an hour while others wait
//	force_unlock.go  force-unlock notifications, which make a holder check its lock
//	task.go          background work of a scan, and panics in user code
package presence
