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
)

// Late has clients contend for one lock while their commands and answers are held up, some for longer than the
// leases last. Holds are lost then, as they should be, but no lock may be trusted by two owners: the ledger sees to that.
func Late(t *testing.T, kind Kind, backend Backend) {
	dial := backend.Start(t)
	b := newBed(t, kind, backend, []func() redis.UniversalClient{func() redis.UniversalClient {
		rdb := dial()
		rdb.AddHook(&delays{out: newDelay(3 * lateLease / 2), in: newDelay(lateLease)})
		return rdb
	}})
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	const enough = 5 // lost holds, and more if there is time
	var holds, lost atomic.Int32
	name, end := b.name(), time.Now().Add(2*time.Second)
	var wg sync.WaitGroup
	for range 4 {
		l := b.lock(name, holdfast.WithWatchdogTimeout(lateLease))
		wg.Go(func() {
			for ctx.Err() == nil && (time.Now().Before(end) || lost.Load() < enough) {
				lease := time.Duration(rand.N(2)) * upTo(lateLease) // every other one is the watchdog's
				h, err := l.TryLock(ctx, upTo(2*lateLease), lease)
				if err != nil {
					continue // somebody else has it, or the answer came too late
				}
				holds.Add(1)
				select {
				case <-time.After(upTo(2 * lateLease)):
				case <-h.Done():
				}
				if errors.Is(h.Unlock(ctx), holdfast.ErrLost) {
					lost.Add(1)
				}
			}
		})
	}
	wg.Wait()
	b.Logf("%d of %d holds were lost", lost.Load(), holds.Load())
	if ctx.Err() != nil {
		b.Errorf("want %d lost holds, fewer mean nothing", enough)
	}
}

// lateLease is the watchdog's, and the longest that is asked for.
const lateLease = 300 * time.Millisecond

// upTo draws a duration that may be asked for.
func upTo(d time.Duration) time.Duration { return time.Millisecond + rand.N(d) }

// delays hold up what a client sends, and what it is answered.
type delays struct{ out, in delay }

// A delay holds up everything for a part of each period.
type delay struct {
	began         time.Time
	period, lasts time.Duration
}

func newDelay(longest time.Duration) delay {
	return delay{began: time.Now(), period: longest + rand.N(2*longest), lasts: rand.N(longest)}
}

func (d delay) wait() { time.Sleep(d.lasts - time.Since(d.began)%d.period) }

func (d *delays) DialHook(next redis.DialHook) redis.DialHook { return next }

func (d *delays) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		d.out.wait()
		defer d.in.wait()
		return next(ctx, cmd)
	}
}

func (d *delays) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		d.out.wait()
		defer d.in.wait()
		return next(ctx, cmds)
	}
}
