// Package handoff tests direct handoff, in which a release acquires a plain lock or a
// write lock for the first waiter. A waiter never trusts a grant for longer than Redis
// keeps it, an unwanted grant is released, and waiters outside the queue get their turn.
//
// The tests run in virtual time. internal/advisory/handoff.go has the protocol and its
// safety argument. Package waiting covers the handoff between the callers of one client.
package handoff
