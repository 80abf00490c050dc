package main

import (
	"math/rand/v2"
	"time"
)

// A workload is one way of using locks. Each of its callers repeats iterate until the
// round ends.
type workload struct {
	name    string
	iterate func(*caller)
}

// workloads lists the workloads under the names that a round's Load uses. The names of a
// workload's locks usually begin with its name, and some checks select locks by that
// prefix. The name also seeds its callers' random streams.
var workloads = []workload{
	{"hot", hotWorkload},
	{"cold", coldWorkload},
	{"reenter", reentryWorkload},
	{"storm", tryLockWorkload},
	{"cancel", cancelWorkload},
	{"stay", expiryWorkload},
	{"keep", renewalWorkload},
	{"patient", wakeUpWorkload},
	{"force", forceUnlockWorkload},
	{"victim", forceVictimWorkload},
	{"fair", fairWorkload},
	{"multi", multiLockWorkload},
	{"red", quorumWorkload},
	{"both", multiQuorumWorkload},
	{"held", manyLocksWorkload},
	{"fenced", fencedWorkload},
	{"gift", transferWorkload},
	{"tick", cronWorkload},
	{"lead", leaderWorkload},
	{"fan", fanOutWorkload},
	{"readers", rwLockWorkload},
	{"seats", semaphoreWorkload},
	{"latches", latchWorkload},
	{"free", uncontendedWorkload},
	{"queue", queueWorkload},
	{"extend", extendWorkload},
	{"redstay", quorumExpiryWorkload},
	{"permits", restorePermitsWorkload},
	{"lapse", unattendedExpiryWorkload},
}

// fixedLease is the lease of most holds that the watchdog does not renew.
const fixedLease = time.Second

// A caller is one goroutine of a workload, with its own random stream.
type caller struct {
	worker *worker
	id     string
	index  int
	rng    *rand.Rand
	holds  int
}

func (c *caller) between(low, high time.Duration) time.Duration {
	return low + time.Duration(c.rng.Int64N(int64(high-low)+1))
}

func (c *caller) chance(p float64) bool { return c.rng.Float64() < p }

// pause waits for d, or until the round ends.
func (c *caller) pause(d time.Duration) {
	select {
	case <-time.After(d):
	case <-c.worker.stopping:
	}
}

// holdTime returns a random hold time: usually up to 2 ms, and occasionally up to 600 ms.
func (c *caller) holdTime() time.Duration {
	if c.chance(0.02) {
		return c.between(100*time.Millisecond, 600*time.Millisecond)
	}
	return c.between(0, 2*time.Millisecond)
}

// holdFor enters the register, works for d and releases h. It does nothing if h is nil.
func (c *caller) holdFor(h *trackedHold, d time.Duration) {
	if h == nil {
		return
	}
	if h.enter() {
		h.work(d)
	}
	h.release()
}
