package holdfasttest_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

// Five processes compete for an hour of virtual time, and the leader never changes. The
// test would be slow if idle candidates sent many requests; tests/waiting counts them.
func TestFiveCandidatesKeepOneLeaderForAnHour(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		client := holdfasttest.NewClient(t)
		var terms atomic.Int64
		for range 5 {
			go holdfast.Lead(t.Context(), holdfasttest.NewPeer(t, client).RLock("a"), func(ctx context.Context, _ holdfast.Hold) error {
				terms.Add(1)
				<-ctx.Done()
				return nil
			})
		}
		time.Sleep(time.Hour)
		if got := terms.Load(); got != 1 {
			t.Errorf("got %d terms, want 1", got)
		}
	})
}

// Two processes run Lead. When the first loses the lock, the second leads immediately.
func TestLeaderIsReplacedAfterALoss(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		client := holdfasttest.NewClient(t)
		events := make(chan string, 10)
		for i, c := range []*holdfast.Client{client, holdfasttest.NewPeer(t, client)} {
			// The last leader unlocks only after the test has returned.
			go holdfast.Lead(t.Context(), c.RLock("a"), func(ctx context.Context, _ holdfast.Hold) error {
				events <- fmt.Sprint(i, " leads")
				<-ctx.Done()
				return nil
			})
			synctest.Wait()
		}
		start := time.Now()
		holdfasttest.Lose(t, client.RLock("a"))
		if got := <-events + ", " + <-events; got != "0 leads, 1 leads" {
			t.Errorf("got %q, want each process to lead once", got)
		}
		wantWithin(t, "the election", start, 0)
	})
}
