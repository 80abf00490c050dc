// Package waiting tests that waiters are woken by a release or by the expiry of a lease,
// take turns without starving, and cost Redis little while they wait. It also covers
// polling, and the handoff of a lock between the callers of one client.
//
// The tests run in virtual time, so their time limits are exact. A limit below the
// fallback poll of about 5 s proves that something else woke the waiter. Package advisory
// defines the terms head, turn, offer, following, resting, reservation and mark.
package waiting
