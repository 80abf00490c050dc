// Package deadlock tests that deadlock detection aborts exactly one call of a cycle, the
// victim, and no call that is not in a cycle.
//
// Tests that use fixture.Env run several clients in one process, in virtual time. They
// also assert the promised time to a victim.
//
// The others use real processes in real time, and assert only outcomes. The test binary
// serves as the worker (worker_test.go), which acquires and releases locks on request
// (process_test.go). A ring (ring_test.go) arranges workers in a cycle.
//
// Two of these tests are seeded. The seed determines their choices, but not the timing:
//
//	go test ./tests/deadlock -run 'ConsistentOrder|StaleCycles' -v -seed 7 -duration 5m
package deadlock
