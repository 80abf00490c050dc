package demo

import (
	"strings"
	"testing"
)

// wantConsistentSharedFrame is wantConsistentFrame for a lock with several holders.
func wantConsistentSharedFrame(t *testing.T, kind string, v view, frame string) {
	t.Helper()
	var inside []string
	for _, match := range isInside.FindAllStringSubmatch(frame, -1) {
		inside = append(inside, match[1])
	}
	broken := violatesLock(kind, inside)
	if shown := strings.Contains(v.state, "WORKERS IN THE CRITICAL SECTION"); shown != broken || broken && !strings.HasPrefix(v.heading, "baseline") {
		t.Errorf("got\n%s\nwant a violation shown, and only without the lock", frame)
	}
	for _, worker := range inside {
		if !broken && !strings.Contains(v.state, worker) {
			t.Errorf("got\n%s\nwant %s in the state line", frame, worker)
		}
	}
}

// The history and violatesLock agree on which overlaps are violations. For the read/write
// lock, workers 3 and 4 write and the others read. The semaphore has two permits.
func TestOnlyReadersAndPermitHoldersMayOverlap(t *testing.T) {
	for _, c := range []struct {
		kind, worker string
		inside       []string
		want         int // violations
	}{
		{plainKind, "worker-1", nil, 0},
		{plainKind, "worker-1", []string{"worker-2"}, 1},
		{plainKind, "worker-1", []string{"worker-2", "worker-5"}, 2},
		{rwKind, "worker-1", []string{"worker-2", "worker-5"}, 0},
		{rwKind, "worker-1", []string{"worker-2", "worker-3"}, 1},
		{rwKind, "worker-3", []string{"worker-2"}, 1},
		{rwKind, "worker-3", []string{"worker-4"}, 1},
		{semaphoreKind, "worker-1", []string{"worker-2"}, 0},
		{semaphoreKind, "worker-1", []string{"worker-2", "worker-3"}, 1},
	} {
		b := historyFor(c.kind)
		var ids []string
		for _, other := range c.inside {
			ids = append(ids, other+"/1")
			b.record(&section{id: other + "/1", outcome: endedByUnlock}, nil)
		}
		b.record(&section{id: c.worker + "/1", outcome: endedByUnlock}, conflicting(c.kind, c.worker, ids))
		if got := b.violations(true); got != c.want {
			t.Errorf("%s: %s joins %v: got %d, want %d", c.kind, c.worker, c.inside, got, c.want)
		}
		if got := violatesLock(c.kind, append(c.inside, c.worker)); got != (c.want > 0) {
			t.Errorf("%s: %v: got violatesLock = %v", c.kind, append(c.inside, c.worker), got)
		}
	}
}

func TestDescribeHoldersNamesTheModeAndTheWorkers(t *testing.T) {
	for want, got := range map[string]string{
		"read lock held by worker-1, worker-2":      describeHolders(rwKind, []string{"worker-1", "worker-2"}),
		"read lock held by worker-1":                describeHolders(rwKind, []string{"worker-1"}),
		"write lock held by worker-3":               describeHolders(rwKind, []string{"worker-3"}),
		"1 of 2 permits held by worker-3":           describeHolders(semaphoreKind, []string{"worker-3"}),
		"2 of 2 permits held by worker-3, worker-4": describeHolders(semaphoreKind, []string{"worker-3", "worker-4"}),
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
