package demo

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

var epoch = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// at returns the time ms milliseconds after epoch.
func at(ms int) time.Time { return epoch.Add(time.Duration(ms) * time.Millisecond) }

// A section is one stay of a worker in the critical section. An undecided overlap counts
// as a violation only at the end of the run.
func TestAnOverlapIsClassifiedByHowTheEarlierSectionEnded(t *testing.T) {
	for _, c := range []struct {
		name    string
		earlier *section // inside from 0 ms; the later section acquires at 100 ms
		want    verdict
	}{
		{"both unlocked normally", &section{outcome: endedByUnlock}, violation},
		{"the earlier one has not ended", &section{outcome: inProgress}, undecided},
		{"the earlier one is unknown", nil, undecided},
		{"lost, and detected in time", &section{outcome: endedByLoss, lastValid: at(99)}, harmless},
		{"lost, but relied on afterwards", &section{outcome: endedByLoss, lastValid: at(101)}, violation},
		{"force-unlocked, not yet detected", &section{outcome: endedByLoss, lastValid: at(300), forced: true}, lossUndetected},
		{"force-unlocked, and detected in time", &section{outcome: endedByLoss, lastValid: at(90), forced: true}, harmless},
		{"killed, and its lease had expired", &section{outcome: endedByKill, leaseEnd: at(100)}, harmless},
		{"killed, and its lease had not expired", &section{outcome: endedByKill, leaseEnd: at(150)}, violation},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := newHistory()
			if c.earlier != nil {
				c.earlier.id = "a/1"
				c.earlier.acquired = at(0)
				b.record(c.earlier, nil)
			}
			b.record(&section{id: "b/1", acquired: at(100)}, []string{"a/1"})
			if got := b.classify(b.overlaps[0]); got != c.want {
				t.Errorf("verdict: got %v, want %v", got, c.want)
			}
			atEnd := c.want == violation || c.want == undecided
			if got := b.violations(true) == 1; got != atEnd {
				t.Errorf("counted at the end: got %v, want %v", got, atEnd)
			}
			if got := b.violations(false) == 1; got != (c.want == violation) {
				t.Errorf("counted before the end: got %v, want %v", got, c.want == violation)
			}
		})
	}
}

func TestAnUndetectedOverlapLastsFromTheFirstEntryUntilDetection(t *testing.T) {
	b := newHistory()
	v := &section{id: "a/1", acquired: at(0), forced: true, outcome: endedByLoss, lastValid: at(330)}
	b.record(v, nil)
	b.record(&section{id: "b/1", acquired: at(100)}, []string{"a/1"})
	b.record(&section{id: "c/1", acquired: at(250)}, []string{"a/1"})
	if got, want := b.undetectedOverlap(v), 230*time.Millisecond; got != want {
		t.Errorf("undetectedOverlap: got %v, want %v", got, want)
	}
}

// A section finds every earlier section in the set until that one leaves, even if its own
// command is retried. The set has a TTL, leave works with a canceled context, and the key
// disappears with the last section.
func TestTheOccupancySetReportsEarlierSections(t *testing.T) {
	ctx := context.Background()
	for name, backend := range map[string]redistest.Backend{
		"miniredis": redistest.StartMiniredis(t), "redis": redistest.Start(t),
	} {
		t.Run(name, func(t *testing.T) {
			rdb := backend.Client(t)
			r := newOccupancySet(rdb, "demo:")
			want := func(id string, want ...string) {
				t.Helper()
				got, err := r.enter(ctx, id)
				if err != nil || !slices.Equal(got, want) {
					t.Errorf("%s enters: got %q, %v, want %q", id, got, err, want)
				}
			}
			want("a/1")
			want("b/1", "a/1")
			want("b/1", "a/1") // a retry
			if err := r.leave(ctx, "a/1"); err != nil {
				t.Fatal(err)
			}
			want("c/1", "b/1")
			if ttl := rdb.PTTL(ctx, r.key).Val(); ttl <= 0 || ttl > occupancyTTL {
				t.Errorf("TTL of the set: got %v, want up to %v", ttl, occupancyTTL)
			}
			ended, cancel := context.WithCancel(ctx)
			cancel()
			for _, id := range []string{"b/1", "c/1"} {
				if err := r.leave(ended, id); err != nil {
					t.Errorf("leave with a canceled context: %v", err)
				}
			}
			if n := rdb.Exists(ctx, r.key).Val(); n != 0 {
				t.Errorf("empty set: got %d keys, want none", n)
			}
		})
	}
}

func TestHandoffsCountOnlyUnlocksWithAWaiter(t *testing.T) {
	b := newHistory()
	for _, v := range []*section{
		{id: "a/1", acquired: at(0), released: at(10), outcome: endedByUnlock},
		// Handoff of 2 ms.
		{id: "b/1", requested: at(5), acquired: at(12), released: at(20), outcome: endedByUnlock},
		// No waiter.
		{id: "c/1", requested: at(30), acquired: at(31), released: at(40), outcome: endedByUnlock},
		// Handoff of 4 ms.
		{id: "d/1", requested: at(32), acquired: at(44), outcome: endedByKill},
		// After a kill.
		{id: "e/1", requested: at(45), acquired: at(900), released: at(1000), outcome: endedByLoss},
		// After a loss.
		{id: "f/1", requested: at(901), acquired: at(1001), released: at(1002), outcome: endedByUnlock},
	} {
		b.record(v, nil)
	}
	if got, want := durations(b.handoffs()), []time.Duration{2 * time.Millisecond, 4 * time.Millisecond}; !slices.Equal(got, want) {
		t.Errorf("handoffs: got %v, want %v", got, want)
	}
}

func TestOvertakenCountsAcquisitionsAheadOfAWaiter(t *testing.T) {
	for _, c := range []struct {
		name                        string
		end                         outcome // of the first section, which unlocks at 10 ms
		secondSince, secondAcquired int
		thirdSince                  int // acquires at 50 ms, unlocks at 60 ms
		want                        int
	}{
		{"requested after the release, ahead of a waiter", endedByUnlock, 11, 12, 5, 1},
		{"requested after the release, no waiter", endedByUnlock, 11, 12, 13, 0},
		{"was itself waiting", endedByUnlock, 4, 12, 5, 0},
		{"the waiter acquired first", endedByUnlock, 11, 90, 5, 0},
		{"the first one was lost", endedByLoss, 11, 12, 5, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := newHistory()
			b.record(&section{acquired: at(0), released: at(10), outcome: c.end}, nil)
			b.record(&section{requested: at(c.secondSince), acquired: at(c.secondAcquired)}, nil)
			b.record(&section{requested: at(c.thirdSince), acquired: at(50), released: at(60), outcome: endedByUnlock}, nil)
			if got := b.overtaken(); got != c.want {
				t.Errorf("overtaken: got %d, want %d", got, c.want)
			}
		})
	}
}

// Events from different workers can arrive out of order.
func TestSectionsAreSortedByAcquisition(t *testing.T) {
	b := newHistory()
	for _, ms := range []int{10, 30, 20} {
		b.record(&section{acquired: at(ms)}, nil)
	}
	if !slices.IsSortedFunc(b.sections, func(x, y *section) int { return x.acquired.Compare(y.acquired) }) {
		t.Errorf("sections: got %v, want them sorted", b.sections)
	}
	if got := b.previous(b.sections[1]); got != b.sections[0] {
		t.Errorf("before the second: got %v, want the first", got)
	}
}

func TestPercentileUsesTheNearestRank(t *testing.T) {
	var hundred []time.Duration
	for i := range 100 {
		hundred = append(hundred, time.Duration(100-i))
	}
	for _, c := range []struct {
		of   []time.Duration
		p    int
		want time.Duration
	}{
		{nil, 50, 0}, {hundred[:1], 50, 100}, {hundred[:1], 99, 100}, {hundred, 50, 50}, {hundred, 99, 99}, {hundred, 100, 100},
		{[]time.Duration{3, 1, 2}, 99, 3}, {[]time.Duration{3, 1, 2}, 50, 2},
	} {
		if got := percentile(c.of, c.p); got != c.want {
			t.Errorf("percentile %d of %d: got %d, want %d", c.p, len(c.of), got, c.want)
		}
	}
}

// An inversion is a pair of neighbors in the queue that acquired in the opposite order. A
// pair counts only if both owners acquired the lock.
func TestInversionsAreCounted(t *testing.T) {
	for _, c := range []struct {
		name       string
		granted    []string
		pairs      int
		inversions int
	}{
		{"in the order of the queue", []string{"a", "b", "c"}, 2, 0},
		{"the last one first", []string{"c", "a", "b"}, 2, 1},
		{"backwards", []string{"c", "b", "a"}, 2, 2},
		{"one gave up", []string{"c", "a"}, 0, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := newHistory()
			b.recordQueue([]string{"a", "b", "c"})
			b.recordQueue([]string{"b", "c"})
			for i, owner := range c.granted {
				b.record(&section{id: owner, owner: owner, acquired: at(i)}, nil)
			}
			if pairs, inversions := b.checkQueueOrder(); pairs != c.pairs || inversions != c.inversions {
				t.Errorf("got %d of %d, want %d of %d", inversions, pairs, c.inversions, c.pairs)
			}
		})
	}
}

// The holder of a quorum lock excludes others while it holds a majority of the servers.
func TestTheRemainingLeaseIsThatOfAQuorumOfKeys(t *testing.T) {
	ms := func(all ...int) (ttls []time.Duration) {
		for _, n := range all {
			ttls = append(ttls, time.Duration(n)*time.Millisecond)
		}
		return ttls
	}
	for _, c := range []struct {
		name string
		ttls []time.Duration
		need int
		want time.Duration
	}{
		{"free", nil, 1, 0},
		{"one name", ms(700), 1, 700 * time.Millisecond},
		{"several names", ms(700, 650), 1, 650 * time.Millisecond},
		{"a majority", ms(500, 900, 700, 800), 3, 700 * time.Millisecond},
		{"a minority", ms(500, 900), 3, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := snapshot{leases: map[string][]time.Duration{"a": c.ttls, "b": ms(900)}, quorum: c.need}
			if ttl, keys := l.remaining("a"); ttl != c.want || keys != len(c.ttls) {
				t.Errorf("got %v, %d keys, want %v, %d", ttl, keys, c.want, len(c.ttls))
			}
		})
	}
}

// The keys of a killed worker's multi lock can expire at different times. The lease ends
// with the first key, not the last.
func TestKilledHoldersLeaseEndsWithFirstKey(t *testing.T) {
	v := &section{id: "1", owner: "a", outcome: endedByKill, leaseEnd: at(900), keys: 3}
	s := &coordinator{history: newHistory(), workers: []*workerState{{section: v}}}
	seen := func(sent time.Time, keys int) snapshot {
		return snapshot{sent: sent, quorum: 1, leases: map[string][]time.Duration{"a": slices.Repeat([]time.Duration{900 * time.Millisecond}, keys)}}
	}
	s.latest = seen(at(0), 3)
	for _, c := range []struct {
		keys int
		sent time.Time
		want time.Time
	}{
		{3, at(0), at(900)},
		{3, at(100), at(1000)}, // a late renewal
		{1, at(950), at(1000)}, // two of its keys have expired
	} {
		s.handleSnapshot(seen(c.sent, c.keys))
		if !v.leaseEnd.Equal(c.want) {
			t.Errorf("%d names at %v: got an end of %v, want %v", c.keys, c.sent, v.leaseEnd, c.want)
		}
	}
}
