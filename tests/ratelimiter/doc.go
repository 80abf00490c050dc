// Package ratelimiter tests the rate limiter beyond the conformance suite. No interval
// exceeds the rate, also when commands are lost or duplicated. Callers are served in order
// with few requests, and saturating clients, Java and large requests all get their turn.
//
// The tests run in virtual time, with a model of Redisson. tests/interop uses the real one.
package ratelimiter
