package main

import (
	"os"
	"testing"
)

// An unknown kind is kept as typed, for the error message.
func TestEveryKindFlagAcceptsTypeNamesInAnyCase(t *testing.T) {
	for typed, want := range map[string]string{
		"Fair": "fair", "FAIR": "fair", "FairLock": "fair", "fair-lock": "fair", " fair_lock\r": "fair", "Fair\u00a0Lock": "fair",
		"RLock": "rlock", "Plain": "rlock", "RFencedLock": "fenced", "RW": "rw", "read/write": "rw", "RReadWriteLock": "rw",
		"RateLimiter": "ratelimiter", "rate-limiter": "ratelimiter", "RRateLimiter": "ratelimiter",
		"RSemaphore": "semaphore", "PermitSemaphore": "permits", "RPermitExpirableSemaphore": "permits",
		"CountDownLatch": "latch", "MultiLock": "multi", "RedLock": "red",
		"SpinLock": "SpinLock", "ReadLock": "ReadLock", "r": "r", "-": "-",
	} {
		for _, cmd := range rootCommand(os.Stdout, os.Stderr).Commands() {
			if f := cmd.Flags().Lookup("kind"); f != nil {
				if err := f.Value.Set(typed); err != nil || f.Value.String() != want {
					t.Errorf("%s --kind %q: got %q, %v, want %q", cmd.Name(), typed, f.Value, err, want)
				}
			}
		}
	}
}
