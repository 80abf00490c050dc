package holding_test

import (
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/locking"
)

// Something else of the owner hangs until the limit of Unlock is over, and the trust window has passed by then.
func TestALossWhileUnlockWaitsForItsTurn(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		w := newWorld(t, time.Minute)
		for deed, unlock := range map[string]func(h locking.Hold) error{
			"Unlock": func(h locking.Hold) error { return h.Unlock(w.ctx()) },
			"UnlockAll": func(h locking.Hold) error {
				return holding.UnlockAll(w.ctx(), []*holding.Hold{h.(*holding.Hold)}, 1, 1)[0]
			},
		} {
			h := w.must(w.ours.TryLock(w.ctx(), 0, time.Second))
			give := holding.Reserve(h)
			w.want(deed, unlock(h), locking.ErrLost)
			w.want("Err", h.Err(), locking.ErrLost)
			give()
			w.free(5 * time.Second)
		}
	})
}

// One of two is lost when Unlock begins, and has nothing to answer.
func TestUnlockAllReturnsWithTheLastAnswerThatCanCome(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		w, v := newWorld(t, time.Minute), newWorld(t, time.Minute)
		lapsed := w.must(w.ours.TryLock(w.ctx(), 0, 50*time.Millisecond))
		<-lapsed.Done()
		fastest := time.Hour // this machine has its own pauses
		for range 3 {
			h := v.must(v.ours.Lock(v.ctx()))
			start := time.Now()
			errs := holding.UnlockAll(v.ctx(), []*holding.Hold{lapsed.(*holding.Hold), h.(*holding.Hold)}, 2, 2)
			fastest = min(fastest, time.Since(start))
			w.want("the lapsed one", errs[0], locking.ErrLost)
			v.want("the other one", errs[1], nil)
		}
		if fastest > 250*time.Millisecond {
			t.Errorf("the fastest of three took %v, though all had been said at once", fastest)
		}
	})
}

// When the moment for the others is over, the least number that has to be released is waited for, and no longer.
func TestUnlockAllReturnsWithTheLeastThatIsNeeded(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		w, v := newWorld(t, time.Minute), newWorld(t, time.Minute)
		var members []*holding.Hold
		open := make(chan struct{})
		for i, d := range []faultproxy.Decision{faultproxy.DelayReply(800 * time.Millisecond), faultproxy.Gate(open)} {
			x := []*world{w, v}[i]
			l := x.lock(redistest.NewClient(&redis.Options{Addr: x.proxy.Addr(), ReadTimeout: time.Minute}), "patient", time.Minute)
			members = append(members, x.must(l.Lock(x.ctx())).(*holding.Hold))
			x.spoil("release", 1, d)
		}
		start := time.Now()
		errs := holding.UnlockAll(w.ctx(), members, 1, 2)
		took := time.Since(start)
		close(open)
		w.want("the one that is needed", errs[0], nil)
		if took > 2*time.Second {
			t.Errorf("it took %v, though the one that is needed had answered after 800ms", took)
		}
	})
}

// A slow server is asked again before it has answered. Where each copy finds nothing the lock was lost, and none has released it.
func TestUnlockOfALostLockOnASlowServer(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		w := newWorld(t, 30*time.Second)
		rdb := redistest.NewClient(&redis.Options{Addr: w.proxy.Addr(), ReadTimeout: 20 * time.Second})
		t.Cleanup(func() { _ = rdb.Close() })
		for name, unlock := range map[string]func(h locking.Hold) error{
			"Unlock": func(h locking.Hold) error { return h.Unlock(w.ctx()) },
			"UnlockAll": func(h locking.Hold) error {
				return holding.UnlockAll(w.ctx(), []*holding.Hold{h.(*holding.Hold)}, 1, 1)[0]
			},
		} {
			for _, lost := range []bool{true, false} {
				h := w.must(w.lock(rdb, name, 30*time.Second).Lock(w.ctx()))
				if lost {
					w.server.Do(w.ctx(), "FLUSHALL")
				}
				both, n := make(chan struct{}), 0
				w.proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
					if !c.Runs("rlock.release") {
						return faultproxy.Pass
					}
					if n++; n == 2 {
						close(both)
					}
					return faultproxy.Gate(both)
				})
				if err := unlock(h); errors.Is(err, locking.ErrLost) != lost || err != nil && !lost {
					t.Errorf("%s of a lock that is lost (%v): got %v", name, lost, err)
				}
				w.proxy.Decide(nil)
			}
		}
	})
}
