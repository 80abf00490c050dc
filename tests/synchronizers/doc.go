// Package synchronizers tests that a semaphore neither loses nor creates permits, and
// that a latch opens only when it has been counted down.
package synchronizers
