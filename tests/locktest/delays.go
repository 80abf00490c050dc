package locktest

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// RunWithDelays makes clients contend for one lock while their commands and replies are
// delayed, sometimes for longer than a lease. Holds are then lost, but the ledger must
// never see two owners trust the lock.
func RunWithDelays(t *testing.T, kind Kind, backend Backend) {
	dial := backend.Start(t)
	f := newFixture(t, kind, backend, []func() redis.UniversalClient{func() redis.UniversalClient {
		rdb := dial()
		rdb.AddHook(delayHook(newDelay(3*delayedLease/2), newDelay(delayedLease)))
		return rdb
	}})
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	const minLost = 5 // with fewer lost holds, the delays would prove nothing
	var holds, lost atomic.Int32
	name, end := f.name(), time.Now().Add(2*time.Second)
	var wg sync.WaitGroup
	for range 4 {
		l := f.lock(name, holdfast.WithWatchdogTimeout(delayedLease))
		wg.Go(func() {
			for ctx.Err() == nil && (time.Now().Before(end) || lost.Load() < minLost) {
				// 0 half of the time, which selects the watchdog.
				lease := time.Duration(rand.N(2)) * upTo(delayedLease)
				h, err := l.TryLock(ctx, upTo(2*delayedLease), lease)
				if err != nil {
					continue // the lock is busy, or the reply came too late
				}
				holds.Add(1)
				select {
				case <-time.After(upTo(2 * delayedLease)):
				case <-h.Done():
				}
				if errors.Is(h.Unlock(ctx), holdfast.ErrLost) {
					lost.Add(1)
				}
			}
		})
	}
	wg.Wait()
	f.Logf("%d of %d holds were lost", lost.Load(), holds.Load())
	if ctx.Err() != nil {
		f.Errorf("got %d lost holds, want at least %d", lost.Load(), minLost)
	}
}

// delayedLease is the watchdog's lease and the longest fixed lease under delays.
const delayedLease = 300 * time.Millisecond

// upTo returns a random duration up to about d that is valid as a wait or lease.
func upTo(d time.Duration) time.Duration { return time.Millisecond + rand.N(d) }

// delayHook returns a go-redis hook that delays requests (out) and replies (in).
func delayHook(out, in delay) redis.Hook {
	return redistest.Around(func(send func() error, _ ...redis.Cmder) error {
		out.wait()
		defer in.wait()
		return send()
	})
}

// A delay blocks everything during the first part of each period.
type delay struct {
	began         time.Time
	period, lasts time.Duration
}

func newDelay(longest time.Duration) delay {
	return delay{began: time.Now(), period: longest + rand.N(2*longest), lasts: rand.N(longest)}
}

func (d delay) wait() { time.Sleep(d.lasts - time.Since(d.began)%d.period) }
