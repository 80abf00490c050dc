// Package lockstatus presents locks, semaphores, latches and rate limiters to the user.
//
// [Read] combines what package inspect finds in a lock's keys with the client info of its
// holders and waiters. The resulting [Status] is the JSON output of ls and show. It also
// renders itself as a table row ([Status.Row]) or in full ([Status.Detail]), and explains
// why it must not be released ([Status.CheckReleasable]).
package lockstatus
