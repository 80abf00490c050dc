package holding_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
)

// A copy of an acquire that arrives after all takes the lock for an owner whom nobody knows any more. However the call, or the
// hold, has ended, it is undone.
func TestACopyThatArrivesLateIsUndone(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(w *world, h locking.Hold, err error){
		"after Unlock": func(w *world, h locking.Hold, err error) {
			w.want("TryLock", err, nil)
			w.want("Unlock", h.Unlock(w.ctx()), nil)
		},
		"after a loss": func(w *world, h locking.Hold, err error) {
			w.want("TryLock", err, nil)
			_, err = w.theirs.ForceUnlock(w.ctx())
			w.want("ForceUnlock", err, nil)
			<-h.Done() // told by its next renewal
			w.want("Err", h.Err(), locking.ErrLost)
		},
		"after taken": func(w *world, _ locking.Hold, err error) {
			w.want("TryLock", err, locking.ErrNotAcquired)
			_, err = w.theirs.ForceUnlock(w.ctx())
			w.want("ForceUnlock", err, nil)
		},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			w := newWorld(t, 600*time.Millisecond)
			open := make(chan struct{})
			w.spoil("acquire", 1, faultproxy.GateRequest(open))
			if name == "after taken" {
				w.must(w.theirs.TryLock(w.ctx(), 0, time.Minute))
			}
			h, err := w.ours.TryLock(w.ctx(), 0, 0)
			end(w, h, err)
			w.free(0)
			acquires := len(w.sent("acquire"))
			close(open)
			redistest.Eventually(t, 5*time.Second, "the first copy arrives", func() bool { return len(w.sent("acquire")) > acquires })
			w.free(500 * time.Millisecond) // less than the lease
		})
	}
}

// A second copy counts from its own sending: the first one may have been executed before, for a lease that is over sooner.
func TestTrustCountsFromTheCopyThatWasAnswered(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		w := newWorld(t, 30*time.Second)
		w.spoil("acquire", 1, faultproxy.DropReply)
		start := time.Now()
		h := w.must(w.ours.TryLock(w.ctx(), 0, time.Second))
		acquired := time.Now()
		<-h.Done()
		if lasted := time.Since(start); lasted < time.Second { // the first copy's window is over by then
			t.Errorf("the hold ended %v after the first copy was sent, want a second copy's window", lasted)
		}
		if lasted := time.Since(acquired); lasted > time.Second {
			t.Errorf("the hold lasted %v after the answer, want less than its lease", lasted)
		}
	})
}

// What must not be executed twice is sent once, and not at all on a connection that is dead.
func TestForceUnlockAsksFirst(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		w := newWorld(t, 30*time.Second)
		for name, die := range map[string]func(){
			"silent": func() {
				for _, number := range w.proxy.Conns() {
					w.proxy.BlackHoleOne(number)
				}
			},
			"lost": w.proxy.KillAll,
		} {
			w.must(w.theirs.Lock(w.ctx()))
			start := len(w.sent("force"))
			die()
			freed, err := w.ours.ForceUnlock(w.ctx())
			if !freed || err != nil {
				t.Errorf("%s: got %v %v, want the lock freed", name, freed, err)
			}
			if n := len(w.sent("force")) - start; n != 1 {
				t.Errorf("%s: got %d copies, want one", name, n)
			}
		}
	})
}

// The end of ctx is the end of the call, whatever has been sent.
func TestCopiesEndWithCtx(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		w := newWorld(t, 30*time.Second)
		w.spoil("acquire", many, faultproxy.DropRequest)
		ctx, cancel := context.WithTimeout(w.ctx(), 500*time.Millisecond)
		defer cancel()
		start := time.Now()
		_, err := w.ours.TryLock(ctx, 0, 0)
		if !errors.Is(err, context.DeadlineExceeded) || time.Since(start) > 2*time.Second {
			t.Errorf("got %v after %v, want ctx's end", err, time.Since(start))
		}
	})
}

// A further copy that gets no connection is no reason to give up the first one.
func TestACopyWithoutAConnectionDecidesNothing(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 30*time.Second)
	small := w.lock(redistest.NewClient(&redis.Options{Addr: w.proxy.Addr(), PoolSize: 1, PoolTimeout: 20 * time.Millisecond}), "small", 30*time.Second)
	w.want("warm-up", small.Do(w.ctx(), func(context.Context) error { return nil }), nil)
	w.spoil("acquire", 1, faultproxy.DelayReply(600*time.Millisecond))
	h := w.must(small.TryLock(w.ctx(), 0, 0))
	w.want("Unlock", h.Unlock(w.ctx()), nil)
	w.free(redistest.HangTimeout)
}

// Several copies may arrive one after the other, each after the one before was undone.
func TestEachCopyThatArrivesLateIsUndone(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		w := newWorld(t, 30*time.Second)
		var mu sync.Mutex
		var gates []chan struct{}
		w.proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			if !c.Runs("rlock.acquire") {
				return faultproxy.Pass
			}
			mu.Lock()
			defer mu.Unlock()
			gates = append(gates, make(chan struct{}))
			return faultproxy.GateRequest(gates[len(gates)-1])
		})
		ctx, cancel := context.WithTimeout(w.ctx(), time.Second)
		defer cancel()
		_, err := w.ours.TryLock(ctx, 0, 0)
		w.want("TryLock", err, context.DeadlineExceeded)
		mu.Lock()
		defer mu.Unlock()
		if len(gates) < 2 {
			t.Fatalf("got %d copies, want several", len(gates))
		}
		for _, gate := range gates {
			acquires := len(w.sent("acquire"))
			close(gate)
			redistest.Eventually(t, 5*time.Second, "a copy arrives", func() bool { return len(w.sent("acquire")) > acquires })
			w.free(2 * time.Second) // the undo's pauses grow to a second
		}
	})
}

// Where the window has passed unseen, a renewal that is answered well means that nobody else was there. But not if a second copy of
// the acquire may have taken the lock anew: somebody else may have been inside before.
func TestALateCopyRevivesNoHold(t *testing.T) {
	t.Parallel()
	for name, lost := range map[string]int{"one copy": 0, "two copies": 1} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			w := newWorld(t, 30*time.Second)
			w.spoil("acquire", lost, faultproxy.DropReply)
			h := w.must(w.ours.TryLock(w.ctx(), 0, 0))
			holding.StandStill(h)
			holding.Renewed(h, time.Now())
			if err := h.Err(); errors.Is(err, locking.ErrLost) != (lost > 0) {
				t.Errorf("after the renewal: got %v", err)
			}
		})
	}
}

// After a failover, a replica whose clock is behind can renew a lock that had expired on
// the primary, where another owner then held it.
func TestALateRenewalRevivesNoHoldWithARecoveryDelay(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		w := newWorld(t, 30*time.Second)
		w.options.Confirmation = script.Confirmation{RecoveryDelay: 30 * time.Second, Key: strings.Clone}
		h := w.must(w.lock(redistest.NewClient(&redis.Options{Addr: w.server.Addr()}), "safe", 30*time.Second).Lock(t.Context()))
		holding.StandStill(h)
		holding.Renewed(h, time.Now())
		if err := h.Err(); !errors.Is(err, locking.ErrLost) {
			t.Errorf("got %v, want ErrLost", err)
		}
	})
}
