package semaphore

import (
	"testing"
	"testing/synctest"
	"time"
)

// An acquire may request the semaphore's size, to compare it with WithInitialPermits. Of
// 1,000 simultaneous calls, only maxSizeRequests do, and as many again a second later.
func TestOnlyAFewCallsOfABurstRequestTheSize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var checks sizeChecks
		for second := range 2 {
			requests := 0
			for range 1000 {
				if checks.needsSize("gpus", 2000) {
					requests++
				}
			}
			if requests != maxSizeRequests {
				t.Errorf("second %d: got %d requests, want %d", second, requests, maxSizeRequests)
			}
			time.Sleep(time.Second)
		}
	})
}
