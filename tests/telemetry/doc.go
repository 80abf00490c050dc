// Package telemetry tests that holdfast emits the spans, metrics, log messages and client
// info that docs/observability.md describes, and that a provider, a logger or another
// callback that panics or blocks does not disturb locks.
//
// Tests that use a collector call package tracing directly, without Redis. The others use
// a client.
package telemetry
