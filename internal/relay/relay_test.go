package relay

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// block makes q wait in a function until resume is called.
func block(q *Queue) (resume func()) {
	resumed := make(chan struct{})
	q.Add(func() { <-resumed })
	return func() { close(resumed) }
}

// fill blocks q and makes it full. It then has maxBacklog entries.
func fill(q *Queue) (resume func()) {
	resume = block(q)
	for range maxBacklog - 1 {
		q.Add(func() {})
	}
	time.Sleep(maxDelay)
	return resume
}

// The bubble would report a goroutine that outlives the entries.
func TestAQueueRunsFunctionsInOrderAndRestartsAfterItWasEmpty(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var q Queue
		var got, want []int
		for i := range 30 {
			want = append(want, i)
			q.Add(func() {
				time.Sleep(time.Duration(30 - i)) // concurrent functions would overtake each other
				got = append(got, i)
			})
			if i%10 == 9 {
				q.Flush(t.Context())
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

func TestAQueueIsFullOnlyIfItsBacklogIsLongAndOld(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		entries int
		age     time.Duration
		added   bool
	}{
		{maxBacklog - 1, time.Hour, true},
		{2 * maxBacklog, maxDelay - 1, true},
		{maxBacklog, maxDelay, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var q Queue
			resume := block(&q)
			for range row.entries - 1 {
				q.Add(func() {})
			}
			time.Sleep(row.age)
			ran := false
			added := q.Add(func() { ran = true })
			resume()
			q.Flush(t.Context())
			if added != row.added || ran != row.added {
				t.Errorf("%d entries for %v: got added %v and ran %v, want %v", row.entries, row.age, added, ran, row.added)
			}
		})
	}
}

func TestAQueueReportsEachDropOnceAfterItHasCaughtUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const marker = -1
		var got []int
		q := Queue{OnDropped: func(n int) { got = append(got, n) }}
		for _, drops := range []int{3, 0, 2} {
			resume := fill(&q)
			for range drops {
				q.Add(func() { t.Error("got a call of a dropped function, want none") })
			}
			q.AddAlways(func() { got = append(got, marker) })
			resume()
			q.Flush(t.Context())
		}
		if want := []int{marker, 3, marker, marker, 2}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

// The whole burst arrives before the sink has finished its first entry.
func TestABurstIntoAHealthySinkIsNotDropped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const burst = 100_000
		var q Queue
		ran := 0
		q.Add(func() { time.Sleep(time.Millisecond) })
		for range burst {
			q.Add(func() { ran++ })
		}
		q.Flush(t.Context())
		if ran != burst {
			t.Errorf("got %d calls, want %d", ran, burst)
		}
	})
}

// The Flush that times out must not disturb the one that follows it.
func TestFlushWaitsForEachQueueUntilItsDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var r Relay
		for name, q := range map[string]*Queue{"logs": &r.Logs, "spans": &r.Spans, "metrics": &r.Metrics} {
			q.Add(func() { time.Sleep(5 * time.Second) })
			for _, want := range []time.Duration{3 * time.Second, 2 * time.Second, 0} {
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
				start := time.Now()
				r.Flush(ctx)
				cancel()
				if got := time.Since(start); got != want {
					t.Errorf("%s: got a Flush of %v, want %v", name, got, want)
				}
			}
		}
	})
}
