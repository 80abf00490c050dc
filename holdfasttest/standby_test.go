package holdfasttest_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

// A test that sleeps for hours must not be slowed down by idle candidates. The test's
// duration shows that, and tests/waiting asserts the number of requests.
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
