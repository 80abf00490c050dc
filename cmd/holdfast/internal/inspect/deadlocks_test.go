package inspect_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// startNested starts a caller that holds outer, and a second later waits for inner. stop
// cancels it.
func startNested(t *testing.T, outer, inner holdfast.Lock) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { // ends with ctx
		defer close(done)
		_ = outer.Do(ctx, func(ctx context.Context) error {
			time.Sleep(time.Second)
			return inner.Do(ctx, func(context.Context) error { return nil })
		})
	}()
	stop = func() { cancel(); <-done }
	t.Cleanup(stop)
	return stop
}

// summary lists the held locks of each deadlock, and the locks behind it.
func summary(deadlocks []inspect.Deadlock) string {
	var all []string
	for _, d := range deadlocks {
		var names []string
		for _, c := range d.Calls {
			names = append(names, c.Holds)
		}
		slices.Sort(names)
		all = append(all, fmt.Sprint(names, d.Behind))
	}
	slices.Sort(all)
	return strings.Join(all, "; ")
}

// wantDeadlocks checks the findings for these names, and returns how long they took.
func wantDeadlocks(t *testing.T, r *inspect.Reader, confirmed, unconfirmed string, names ...string) time.Duration {
	t.Helper()
	start := time.Now()
	found, err := r.Deadlocks(t.Context(), names...)
	if err != nil || summary(found.Confirmed) != confirmed || summary(found.Unconfirmed) != unconfirmed {
		t.Errorf("%q: got %q, unconfirmed %q, %v, want %q, unconfirmed %q",
			names, summary(found.Confirmed), summary(found.Unconfirmed), err, confirmed, unconfirmed)
	}
	return time.Since(start)
}

// Two cycles span several lock types. With names, Deadlocks reports only the cycles that
// those locks are in or are stuck behind, and does not wait if there is no candidate.
func TestDeadlocksFindsAllCyclesOrThoseOfTheGivenLocks(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		rdb := redistest.Start(t).Client(t)
		r, first, second := inspect.New(rdb, prefix), newClient(t, rdb), newClient(t, rdb)
		startNested(t, first.RLock("a"), first.ReadWriteLock("b").ReadLock())
		startNested(t, second.ReadWriteLock("b").WriteLock(), second.RLock("a"))
		startNested(t, first.FairLock("c"), first.FencedLock("d"))
		startNested(t, second.FencedLock("d"), second.MultiLock(second.FairLock("c"), second.RLock("free")))
		startNested(t, second.RLock("behind"), second.RLock("a"))
		startNested(t, first.RLock("far behind"), first.RLock("behind"))
		// This client is in both cycles, but not with these locks.
		hold(t, t.Context(), first.RLock("slow"))
		startNested(t, first.RLock("chain"), first.RLock("slow"))
		rdb.Set(t.Context(), prefix+"text", "x", 0)
		time.Sleep(4 * time.Second)

		if took := wantDeadlocks(t, r, "[a b] []; [c d] []", ""); took < time.Second || took > 3*time.Second {
			t.Errorf("got a confirmation after %v, want 1 to 3s", took)
		}
		wantDeadlocks(t, r, "[a b] []", "", "b", "a", "slow")
		wantDeadlocks(t, r, "[a b] [far behind]; [c d] []", "", "far behind", "far behind", "d")
		if took := wantDeadlocks(t, r, "", "", "chain", "slow", "free", "text"); took > 100*time.Millisecond {
			t.Errorf("without a candidate: got %v, want no wait", took)
		}
	})
}

// One call is canceled while Deadlocks awaits confirmation. Deadlocks then returns
// without a confirmed or unconfirmed cycle.
func TestACycleThatEndsIsNotReported(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		rdb := redistest.Start(t).Client(t)
		first, second := newClient(t, rdb), newClient(t, rdb)
		stop := startNested(t, first.RLock("a"), first.RLock("b"))
		startNested(t, second.RLock("b"), second.RLock("a"))
		time.Sleep(4 * time.Second)
		time.AfterFunc(700*time.Millisecond, stop)
		if took := wantDeadlocks(t, inspect.New(rdb, prefix), "", ""); took < 700*time.Millisecond || took > 2*time.Second {
			t.Errorf("got a result after %v, want it when the cycle ends", took)
		}
	})
}

// seedCycle writes a cycle whose clients never report again. ttl is their field "ttl".
func seedCycle(t *testing.T, rdb *redis.Client, ttl int) {
	for holds, needs := range map[string]string{"a": "b", "b": "a"} {
		key, owner := prefix+"holdfast_client:"+holds, holds+":1"
		rdb.HSet(t.Context(), prefix+holds, owner, 1)
		rdb.HSet(t.Context(), key, "seq", 7, "ttl", ttl,
			"calls", fmt.Sprintf(`[{"id":1,"needs":[{"lock":%q}],"holds":[%q]}]`, prefix+needs, owner))
		rdb.PExpire(t.Context(), key, time.Minute)
	}
}

// Deadlocks waits until the clients' reports are stale, and not at all if they already
// are. If they never look stale, it gives up after 10 s.
func TestACycleOfStoppedClientsIsUnconfirmed(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		rdb := redistest.Start(t).Client(t)
		r := inspect.New(rdb, prefix)
		seedCycle(t, rdb, 60_000)
		if took := wantDeadlocks(t, r, "", "[a b] []"); took > 6*time.Second {
			t.Errorf("just stopped: got a result after %v, want it once the reports are stale", took)
		}
		if took := wantDeadlocks(t, r, "", "[a b] []", "a"); took > 100*time.Millisecond {
			t.Errorf("stopped earlier: got %v, want no wait", took)
		}
		seedCycle(t, rdb, 0) // never looks stale
		if took := wantDeadlocks(t, r, "", "[a b] []"); took > 11*time.Second {
			t.Errorf("got a result after %v, want it after 10s", took)
		}
	})
}

// A watcher confirms a cycle across calls, once both clients have reported twice more.
func TestAWatcherConfirmsWithoutWaiting(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		rdb := redistest.Start(t).Client(t)
		seedCycle(t, rdb, 0)
		watcher := inspect.New(rdb, prefix).WatchDeadlocks()
		for i, want := range []string{"", "", "[a b] []", "[a b] []"} {
			start := time.Now()
			found, err := watcher.Confirmed(t.Context(), "a")
			if took := time.Since(start); summary(found) != want || err != nil || took > 100*time.Millisecond {
				t.Errorf("after %d reports: got %q, %v in %v, want %q immediately", i, summary(found), err, took, want)
			}
			rdb.HIncrBy(t.Context(), prefix+"holdfast_client:a", "seq", 1)
			rdb.HIncrBy(t.Context(), prefix+"holdfast_client:b", "seq", 1)
		}
	})
}
