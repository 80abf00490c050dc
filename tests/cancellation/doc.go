// Package cancellation tests that a call returns promptly when its context is done or
// Redis is unavailable, reports why, and leaves nothing behind in Redis.
package cancellation
