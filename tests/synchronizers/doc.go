// Package synchronizers tests that a semaphore neither loses nor creates permits and
// admits its waiters promptly, that a latch counts each call once and releases its
// waiters, and that both expire when they are idle if WithIdleExpiry is set.
package synchronizers
