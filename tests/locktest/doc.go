// Package locktest is the conformance suite: the guarantees that every lock type must
// give in every deployment. [Run] checks one [Kind] of lock on one [Backend], and
// [RunShared] checks read locks, semaphores, latches, rate limiters and the advisory
// queue.
//
// A single server runs in virtual time, where the suite also asserts durations. Clusters,
// Sentinel and twemproxy run in real time, where it asserts order, eventual state and the
// cause of a wake-up. In both, a [Ledger] fails the test if two owners trust one lock at
// the same time.
//
// To add a guarantee, add a scenario to the list in exclusion.go, holding.go, waiting.go,
// validation.go, features.go, batching.go or host.go. It then runs for every kind and
// backend.
package locktest
