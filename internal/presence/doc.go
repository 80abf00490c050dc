// Package presence makes a client visible to operators and to other clients. It
// periodically scans the locks that have been held or waited for longer than a second, so
// shorter holds and waits cause no extra commands, except for a traced call's first lookup.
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
//	first_lookup.go  doing that for calls that are too short for a scan
//	long_hold.go     the warning about a lock held for an hour while others wait
//	force_unlock.go  force-unlock notifications, which make a holder check its lock
//	task.go          background work of a scan, and panics in user code
//
// # The client key
//
// The hash holdfast_client:<client> exists while the client has holds or waits, once one
// of them has lasted a report interval. That is a third of the watchdog timeout, and at
// least 3 s. One second is enough for a hold with a sampled span or with acquirer_waits,
// and for an entry in calls. The TTL is three intervals. The fields are:
//
//   - name: the value of WithClientInfo, or empty.
//   - host, pid, program, version: the process.
//   - started, at: when the client was created and the report was written (RFC 3339,
//     UTC).
//   - ttl: the initial TTL in ms. Subtracting PTTL gives the report's age, regardless of
//     clock skew.
//   - holds, waits: JSON arrays of the 250 oldest entries each (see [Entry]). The owner
//     of a hold of permits lists at most ten IDs.
//   - calls: empty, or a JSON array of the 250 oldest calls that wait while carrying
//     holds (see waitgraph.Call). It is rewritten every second. Here and in
//     acquirer_waits, lock names have Go escapes.
//   - seq: increases after each acknowledged write, which package waitgraph uses to
//     confirm deadlocks.
//
// Readers ignore a field that is malformed or too large: over 2 MB for holds and waits,
// 256 kB for calls, and 1 kB otherwise.
package presence
