package main

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAWorkerIsStuckOnlyIfItStopsUnlocking(t *testing.T) {
	const locks = 100
	for _, unlocks := range []int{0, locks - 1, locks} {
		synctest.Test(t, func(t *testing.T) {
			w := &workerProcess{quiet: make(chan struct{})}
			w.held.Store(locks)
			go func() {
				for range unlocks {
					time.Sleep(time.Second)
					if w.held.Add(-1) == 0 {
						close(w.quiet)
					}
				}
			}()
			if got, want := w.awaitQuiet(20*time.Second), unlocks == locks; got != want {
				t.Errorf("after %d of %d unlocks: got %v, want %v", unlocks, locks, got, want)
			}
		})
	}
}
