package progress

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

var (
	seeds      = flag.Uint64("seeds", 0, "run this many seeds of single locks, half as many of groups and of applications, and a quarter of pools and of services")
	onlySeed   = flag.Uint64("seed", 0, "run only this seed")
	variant    = flag.Uint64("variant", 0, "unless 0, the seed of a small random delay of each call")
	reportPath = flag.String("report", "", "write the report of -seed to this file, instead of checking its progress")
)

// cleanupLimit is how long a call may outlast its wait; see WithWait.
const cleanupLimit = 100 * time.Millisecond

// Each seed draws a lock type, its clients, their distance from Redis and a load, and
// checks every property of progress. The seed does not determine the library's own jitter.
// To repeat one:
//
//	go test ./tests/progress -v -run TestLocksKeep -seed 471
func TestLocksKeepServingUnderAnyLoad(t *testing.T) {
	t.Parallel()
	selected := slices.Concat(QuickSeeds, []uint64{20014, 20019}) // the minimal ACL, and callers that cancel
	if *onlySeed > 0 {
		selected = []uint64{*onlySeed}
	} else if *seeds > 0 {
		selected = nil
		for seed := range *seeds {
			if selected = append(selected, seed+1); seed%2 == 0 {
				selected = append(selected, FirstGroupSeed+seed/2, FirstApplicationSeed+seed/2)
			}
		}
	}
	for _, seed := range selected {
		redistest.RunVirtual(t, fmt.Sprint(seed), func(t *testing.T) { check(t, drawScenario(seed), seed) })
	}
}

// In this scenario, calls that collect early make their other member look overloaded.
func TestMultiLocksAreServedBesideAnOverloadedFairLock(t *testing.T) {
	redistest.Long(t) // TestMultiLocksFindTheirOverloadedMember is quicker
	t.Parallel()
	const seed = FirstGroupSeed + 57
	redistest.RunVirtual(t, fmt.Sprint(seed), func(t *testing.T) { check(t, drawScenario(seed), seed) })
}

func check(t *testing.T, s scenario, seed uint64) {
	t.Log(s)
	r := play(t, s, seed)
	if *reportPath != "" {
		r.checkExclusion()
		r.writeReport(*reportPath)
		return
	}
	report := r.report()
	if s.isOrdinary() {
		if r.checkExclusion(); s.members > 0 {
			r.checkAgainstNestedLocks(seed, report)
		}
		return
	}
	if s.isService() {
		r.checkRecovery(report)
		return
	}
	if s.isApplication() {
		r.checkApplication(report)
		return
	}
	if s.isPool() {
		r.checkPool(seed)
		return
	}
	r.checkThroughput()
	r.checkFailures()
	r.checkShares("client", func(c *call) int { return c.client })
	// With a shorter wait, a large request gives up before the holders finish.
	// Multi locks on two servers have no guaranteed share if they arrive faster than one per
	// round trip. Their attempts alone then overload the second member that they all need.
	if s.wait > 2*s.hold && !(s.isMixed() && s.kind.servers > 1 && 2*s.gap() < s.roundTrip) {
		r.checkShares("size", func(c *call) int { return c.size })
	}
	r.checkOrder()
	r.checkRequests()
}

// served returns the successful calls in the order in which they acquired.
func (r *run) served() []*call {
	calls := slices.DeleteFunc(slices.Clone(r.calls), func(c *call) bool { return c.err != nil })
	slices.SortFunc(calls, func(a, b *call) int { return cmp.Compare(a.waited.to, b.waited.to) })
	return calls
}

// limit returns how many calls acquire during p if each takes its hold time plus the
// overhead, and the lock is never idle while a caller waits. That is less than the capacity
// if the load is low, or if the wait is so short that at times no caller waits.
func (r *run) limit(p period) (n int) {
	freeAt := make([]time.Duration, r.holders)
	for _, c := range r.calls {
		slices.Sort(freeAt)
		at := max(freeAt[0], c.waited.from+r.roundTrip)
		if r.stalled.contains(at) {
			at = r.stalled.to
		}
		if at >= c.waited.from+r.wait {
			continue
		}
		if freeAt[0] = at + c.work + r.overhead(); p.contains(at) {
			n++
		}
	}
	return n
}

// checkThroughput requires 80% of the limit, before a stall and from a second after it.
func (r *run) checkThroughput() {
	for _, p := range r.measured {
		got, limit := 0, r.limit(p)
		for _, c := range r.served() {
			if p.contains(c.waited.to) {
				got++
			}
		}
		r.Logf("from %v to %v: %d acquisitions, limit %d", p.from, p.to, got, limit)
		if got*10 < limit*8 {
			r.Errorf("throughput: got %d acquisitions, want 80%% of %d", got, limit)
		}
	}
}

// warmedUp returns from when the lock must not be idle. A client that has not found a multi
// lock busy yet tries all its servers at once. That takes members from the caller whose turn it
// is, and can go on until every client has made its first call.
func (r *run) warmedUp() (at time.Duration) {
	if r.kind.servers <= 1 || r.kind.isQuorum() {
		return 0
	}
	for client := range r.clients {
		if i := slices.IndexFunc(r.calls, func(c *call) bool { return c.client == client }); i >= 0 {
			at = max(at, r.calls[i].at)
		}
	}
	return at
}

// idlePeriods returns the periods in which Redis replied and no caller held the lock.
func (r *run) idlePeriods() (idle []period) {
	// After a stall, a client tests its connections and rolls back the attempts of callers
	// that have given up. Both include pauses of some tens of milliseconds.
	resumed := r.stalled.to + min(r.stall, 100*time.Millisecond+4*r.roundTrip)
	since := r.warmedUp()
	add := func(p period) {
		idle = append(idle, p.within(period{0, r.stalled.from}), p.within(period{resumed, p.to}))
	}
	for _, c := range r.served() {
		add(period{since, c.waited.to})
		since = max(since, c.unlocked)
	}
	add(period{since, r.now()})
	return idle
}

// checkFailures requires that a call fails only when its wait has ended, and that it
// reports "busy" only if the lock was not left idle while it waited.
func (r *run) checkFailures() {
	// A new client needs a few round trips to subscribe, and a caller gives way to others
	// shortly before its wait ends.
	tolerance := 3*r.overhead() + min(r.wait/10, 10*time.Millisecond)
	if r.kind.openGroup != nil { // a call that gives way may still have another member
		tolerance += min(r.wait/10, 10*time.Millisecond)
	}
	idle := slices.DeleteFunc(r.idlePeriods(), func(p period) bool { return p.length() <= tolerance })
	disturbed := period{r.stalled.from, r.stalled.to + recovery}
	var worst period // the longest idle time during a call that failed
	for _, c := range r.calls {
		took, limit := c.waited.length(), r.wait
		if r.stall > 0 && c.waited.within(disturbed).length() >= 0 {
			limit = max(limit, firstAttemptLimit)
		}
		switch {
		case c.err == nil && took <= max(r.wait, firstAttemptLimit):
			continue
		case c.err == nil, took < r.wait, took > limit+cleanupLimit:
			r.Errorf("bounds: a call at %v: got %v after %v, want it to keep its wait", c.waited.from, c.err, took)
			return
		case errors.Is(c.err, holdfast.ErrUnavailable) && r.stall > 0 && c.waited.within(disturbed).length() >= 0:
			continue
		case !errors.Is(c.err, holdfast.ErrNotAcquired):
			r.Errorf("error: a call at %v: got %v, want ErrNotAcquired", c.waited.from, c.err)
			return
		}
		for _, p := range idle {
			if p = p.within(period{c.waited.from, c.waited.from + r.wait}); p.length() > worst.length() {
				worst = p
			}
		}
	}
	// Among single callers, several multi locks in a row may be unable to use their turns.
	if worst.length() > tolerance && !r.isMixed() {
		r.Errorf("idle: a call got ErrNotAcquired, although the lock was free for %v from %v, want at most %v",
			worst.length(), worst.from, tolerance)
	}
}

// checkShares requires that each group of calls gets about a fifth of its share of the
// limit. That leaves room for chance, which decides who acquires under overload.
func (r *run) checkShares(what string, groupOf func(*call) int) {
	offered, acquired := map[int]int{}, map[int]int{}
	for _, c := range r.calls {
		if offered[groupOf(c)]++; c.err == nil {
			acquired[groupOf(c)]++
		}
	}
	limit := r.limit(period{0, r.now()})
	for group, n := range offered {
		if share := limit * n / len(r.calls); acquired[group] < share/5-2 {
			r.Errorf("starvation: %s %d: got %d acquisitions, want a fifth of %d", what, group, acquired[group], share)
		}
	}
}

// checkOrder requires that a fair lock's callers acquire in the order in which their first
// requests reached Redis. A request may wait a round trip for a free connection, or until
// a stall ends.
func (r *run) checkOrder() {
	if !r.kind.fair {
		return
	}
	var latest time.Duration // the latest arrival that has acquired so far
	for _, c := range r.served() {
		queuedBy := c.waited.from + 2*r.roundTrip
		if r.stalled.contains(queuedBy) || r.stalled.contains(c.waited.from) {
			queuedBy = r.stalled.to + 3*r.roundTrip
		}
		if queuedBy < latest {
			r.Errorf("order: the call at %v acquired after the call at %v", c.waited.from, latest)
			return
		}
		latest = max(latest, c.waited.from)
	}
}

// checkRequests requires that the requests to Redis are proportional to the calls, apart
// from each client's periodic work.
func (r *run) checkRequests() {
	const perCall, perClient, perClientAndSecond = 6, 10, 4
	got := r.requestCount() - r.setupRequests
	r.Logf("%d calls, %.1f requests per call", len(r.calls), float64(got)/float64(len(r.calls)))
	// A group may need as many for each server, and as many again to watch its members.
	if want := (r.kind.servers + 1) * (perCall*len(r.calls) + r.clients*(perClient+int(perClientAndSecond*r.now().Seconds()))); got > int64(want) {
		r.Errorf("requests: got %d for %d calls, want at most %d", got, len(r.calls), want)
	}
}

// firstAttemptLimit is how long a first attempt may take, even if the wait is shorter.
const firstAttemptLimit = 200 * time.Millisecond

// Calls with a deadline let the client serve its newest call under overload. With a wait
// instead, a head must notice that it is late although it never finds the semaphore busy.
func TestAnOverloadedSemaphoreThatIsNeverBusyKeepsServing(t *testing.T) {
	t.Parallel()
	const seed = 174
	s := drawScenario(seed)
	s.deadline = false
	redistest.Virtual(t, func(t *testing.T) { check(t, s, seed) })
}
