// Package telemetry tests the spans, metrics, log messages and client info that holdfast
// emits, that docs/observability.md describes them correctly, and that a panic in a
// provider, a logger or another callback does not disturb locks.
//
// Tests that use a collector call package tracing directly, without Redis. The others use
// a client.
package telemetry
