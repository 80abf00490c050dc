// Package presence makes a client visible to operators and lets it react to their
// force-unlocks. It periodically scans the locks that have been held or waited for longer
// than a second, so shorter holds and waits cause no extra commands.
//
//	presence.go      the periodic scan
//	client_info.go   the client key, which lists the client's identity, holds and waits
//	long_hold.go     the warning about a lock held for an hour while others wait
//	force_unlock.go  force-unlock notifications, which make a holder check its lock
package presence
