package progress

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A database has one balance. Like PostgreSQL, it completes a write whose caller has stopped
// waiting.
type database struct {
	mu              sync.Mutex
	balance, writes int
}

func (d *database) deposit(ctx context.Context, took time.Duration) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	d.mu.Lock()
	balance, done := d.balance, make(chan struct{})
	d.mu.Unlock()
	time.AfterFunc(took, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.balance, d.writes = balance+1, d.writes+1
		close(done)
	})
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// A depositLoad is a stream of requests to six clients that pass their context to Do.
type depositLoad struct {
	perSecond      float64
	total, timeout time.Duration
	write          time.Duration
	writes         int           // in one request
	disconnects    bool          // the timeout is a cancellation rather than a deadline
	hangUps        float64       // the share of requests that are canceled earlier
	hangUpWithin   time.Duration // at a random time up to this one
}

// play returns how many requests succeeded in time, and how many updates were lost.
func (l depositLoad) play(z *fixture.Env, name string, opts ...holdfast.AcquireOption) (served, lost int) {
	var (
		db        database
		succeeded atomic.Int64
		calls     sync.WaitGroup
	)
	clients, random := z.Clients(6), rand.New(rand.NewPCG(1, 2))
	opts = append(opts, holdfast.WithWait(max(5*time.Second, l.timeout)))
	for start := time.Now(); time.Since(start) < l.total; time.Sleep(time.Duration(random.ExpFloat64() * 1e9 / l.perSecond)) {
		lock, timeout, disconnects := clients[random.IntN(len(clients))].RLock(name), l.timeout, l.disconnects
		if hangsUp, at := random.Float64() < l.hangUps, random.Float64(); hangsUp {
			timeout, disconnects = time.Duration(at*float64(l.hangUpWithin)), true
		}
		calls.Go(func() {
			ctx, cancel := context.WithCancel(z.Context())
			defer cancel()
			if disconnects {
				defer time.AfterFunc(timeout, cancel).Stop()
			} else {
				ctx, cancel = context.WithTimeout(ctx, timeout)
				defer cancel()
			}
			err := lock.Do(ctx, func(ctx context.Context) (err error) {
				for i := 0; i < l.writes && err == nil; i++ {
					err = db.deposit(ctx, l.write)
				}
				return err
			}, opts...)
			if err == nil && ctx.Err() == nil {
				succeeded.Add(1)
			}
		})
	}
	calls.Wait()
	time.Sleep(2 * time.Second)
	db.mu.Lock()
	defer db.mu.Unlock()
	return int(succeeded.Load()), db.writes - db.balance
}

// Each load runs without a lock delay, which loses updates, and then with the default options and
// with detached work.
func TestTheLockDelayAndDetachedWorkPreventLostUpdates(t *testing.T) {
	t.Parallel()
	const ms, s = time.Millisecond, time.Second
	for name, load := range map[string]depositLoad{
		"double load, deadlines":   {perSecond: 100, total: 15 * s, timeout: s, write: 20 * ms, writes: 1},
		"double load, disconnects": {perSecond: 100, total: 15 * s, timeout: s, write: 20 * ms, writes: 1, disconnects: true},
		"double load, 1.2 s":       {perSecond: 1.7, total: 200 * s, timeout: 2 * s, write: 1200 * ms, writes: 1},
		"1.2 s, disconnects":       {perSecond: 1.7, total: 200 * s, timeout: 2 * s, write: 1200 * ms, writes: 1, disconnects: true},
		"ordinary load":            {perSecond: 38, total: 30 * s, timeout: s, write: 20 * ms, writes: 1, hangUps: 0.1, hangUpWithin: 100 * ms},
		"long jobs":                {perSecond: 0.3, total: 300 * s, timeout: 60 * s, write: 20 * ms, writes: 150, hangUps: 0.5, hangUpWithin: 6 * s},
		"slow writes":              {perSecond: 2, total: 100 * s, timeout: 60 * s, write: 400 * ms, writes: 1, hangUps: 0.2, hangUpWithin: s},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			if name != "double load, disconnects" {
				redistest.Long(t)
			}
			z := fixture.New(t)
			most, unprotected := load.play(z, "undelayed", holdfast.WithLockDelay(0))
			served, lost := load.play(z, "delayed")
			servedDetached, lostDetached := load.play(z, "detached", holdfast.WithDetachedWork())
			t.Logf("%s: served/lost: no delay %d/%d, default %d/%d, detached %d/%d", name, most, unprotected, served, lost, servedDetached, lostDetached)
			if unprotected == 0 || lost > 0 || lostDetached > 0 {
				t.Errorf("got %d lost updates, %d when detached and %d without a delay, want none, none and some",
					lost, lostDetached, unprotected)
			}
			// Long work may cost 30%. If it is detached, it usually ends after its request has.
			share, shareDetached := 90, 90
			if load.write > time.Second {
				share, shareDetached = 70, 0
			}
			if served*100 < most*share || servedDetached*100 < most*shareDetached {
				t.Errorf("got %d served requests, and %d when detached, want %d%% and %d%% of %d", served, servedDetached, share, shareDetached, most)
			}
		})
	}
}
