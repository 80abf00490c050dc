package interop

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// A waiter is woken by the message that the other side publishes when it unlocks or
// force-unlocks.
func TestAReleaseWakesTheOtherSidesWaiter(t *testing.T) {
	runCases(t, []testCase{
		{"wake-up by unlock", "", func(f *fixture) { wakeUps(f, f.kind.id, f.kind.id, (*handle).unlock) }},
		{"wake-up by force unlock", "lock fair write", func(f *fixture) { wakeUps(f, f.kind.id, f.kind.id, nil) }},
	})
}

const (
	wakeUpRounds = 20
	// wakeUpLimit separates a wake-up from the fallback poll, with which the median is
	// almost 5 s. It is compared with measured times, so redistest.Limit does not widen
	// it.
	wakeUpLimit = time.Second
)

// wakeUps checks that a release wakes a waiter, long before the 30-second lease or a
// fallback poll would. It checks the median of the rounds, because a message may be lost.
// holds and waits are the kinds of lock that the two sides acquire. If unlock is nil, a
// third owner force-unlocks.
func wakeUps(f *fixture, holds, waits string, unlock func(*handle) result) {
	var took []time.Duration
	for i := range wakeUpRounds {
		f.spec = f.kind.spec(fmt.Sprintf("%s, round %d", f.name, i))
		one, two := f.newHandle(f.first).as(holds), f.newHandle(f.second).as(waits)
		one.acquire(0)
		pending := two.begin("lock", 0, 0)
		f.awaitWaiter(f.spec)
		var freed result
		if unlock != nil {
			freed = unlock(one)
		} else {
			freed = f.newHandle(f.first).call("forceUnlock", 0, 0)
		}
		got := f.await(pending, 20*time.Second) // a lost message delays Java by 30 s
		if got.err != nil || !got.ok {
			f.Fatalf("the waiter: got %v, %v, want the lock", got.ok, got.err)
		}
		if got.end < freed.start {
			f.Fatalf("the waiter: got the lock %v before the release, want it afterwards", time.Duration(freed.start-got.end))
		}
		took = append(took, time.Duration(got.end-freed.start))
		two.unlock()
	}
	slices.Sort(took)
	median, worst := took[len(took)/2], took[len(took)-1]
	limit := wakeUpLimit
	if holds == "read" {
		limit /= 2 // a writer behind readers may poll after a second
	}
	if median > limit {
		f.Errorf("median of %d wake-ups: got %v, want at most %v; all: %v", len(took), median, limit, took)
	}
	results.note("%s to %s, %s, %s, %s: median %.1f ms, longest %.1f ms", f.first.side(), f.second.side(), f.kind.name, f.caseName, f.deployment.name,
		float64(median.Microseconds())/1000, float64(worst.Microseconds())/1000)
}
