package cancellation

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

var cancellations = flag.Int64("cancellations", 5000,
	"how many calls TestThousandsOfConcurrentCancellationsKeepExclusionAndLeakNothing cancels")

// Concurrent callers of plain and fair locks are canceled at random instants: before the
// send, in flight, in a queue or during a handoff. Critical sections never overlap, and
// no key or subscription remains. TestMain checks for leaked goroutines.
func TestThousandsOfConcurrentCancellationsKeepExclusionAndLeakNothing(t *testing.T) {
	t.Parallel()
	z := fixture.New(t)
	var locks []holdfast.Lock
	var counters []*fixture.OverlapCounter // one per name, shared by both clients
	for c := range 2 {
		client := z.DirectClient()
		for i := range 4 {
			locks = append(locks, client.RLock(fmt.Sprint("orders", i)), client.FairLock(fmt.Sprint("fair", i)))
			if c == 0 {
				counters = append(counters, new(fixture.OverlapCounter), new(fixture.OverlapCounter))
			}
		}
	}
	var canceled, acquired, failed atomic.Int64
	var callers sync.WaitGroup
	enough := func() bool {
		if acquired.Load() == 0 { // on a busy machine, the first acquisition can take longer
			return canceled.Load() >= *cancellations*100
		}
		return canceled.Load() >= *cancellations
	}
	for n := range uint64(32) {
		callers.Go(func() {
			random := rand.New(rand.NewPCG(2026, n))
			for failed.Load() == 0 && !enough() {
				i := random.IntN(len(locks))
				ctx, cancel := context.WithCancel(context.Background())
				timer := time.AfterFunc(time.Microsecond<<random.IntN(14)+time.Duration(random.IntN(1000)), cancel) // up to 8 ms
				h, err := locks[i].Lock(ctx)
				timer.Stop()
				cancel()
				switch {
				case err == nil:
					acquired.Add(1)
					counters[i%len(counters)].Enter()
					runtime.Gosched() // lets another holder enter, if there is one
					counters[i%len(counters)].Leave()
					if err := h.Unlock(ctx); err != nil {
						failed.Add(1)
						z.Errorf("Unlock: %v", err)
					}
				case !errors.Is(err, context.Canceled), errors.Is(err, holdfast.ErrNotAcquired):
					failed.Add(1)
					z.Errorf("a canceled Lock: got %v, want context.Canceled", err)
				default:
					canceled.Add(1)
				}
			}
		})
	}
	callers.Wait()
	if acquired.Load() == 0 {
		z.Error("got no acquisitions, want some that race with a cancellation")
	}
	for i, counter := range counters {
		if n := counter.Overlaps.Load(); n > 0 {
			z.Errorf("%s: got %d overlaps, want none", locks[i].Name(), n)
		}
	}
	z.Logf("%d canceled, %d acquired", canceled.Load(), acquired.Load())
	redistest.Eventually(z, 5*time.Second, "no key or subscription is left", func() bool {
		channels, err := z.Server.Do(z.Ctx(), "PUBSUB", "CHANNELS").Slice()
		return err == nil && len(z.Server.LockKeys(z, "*")) == 0 && len(channels) == 0
	})
}
