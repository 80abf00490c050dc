package holds

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

func TestTheWatchdogKeepsAHoldForTenHours(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		h := v.MustLock(v.NewLink())
		for range 10 * 60 {
			time.Sleep(time.Minute)
			if err := h.Err(); err != nil {
				v.Fatalf("the hold: %v", err)
			}
			if ttl := v.Server.TTL("orders"); ttl < 19*time.Second || ttl > 30*time.Second {
				v.Fatalf("TTL: got %v, want 20s to 30s", ttl)
			}
		}
		if err := h.Unlock(context.Background()); err != nil {
			v.Error(err)
		}
		if v.Server.Exists("orders") {
			v.Error("the key is left")
		}
	})
}

// The window is exact: the sending of the last confirmation, plus 30 s, less 300 ms.
func TestAHoldIsLostWhenItsTrustWindowPasses(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		l := v.NewLink()
		start := time.Now()
		h := v.MustLock(l)
		l.Mute.Store(true)
		ctx := h.Context(context.Background())
		<-ctx.Done()
		if got, want := time.Since(start), 30*time.Second-300*time.Millisecond; got != want {
			v.Errorf("lost after %v, want %v", got, want)
		}
		if err := context.Cause(ctx); !errors.Is(err, holdfast.ErrLost) || !errors.Is(h.Err(), holdfast.ErrLost) {
			v.Errorf("got cause %v and Err %v, want ErrLost", err, h.Err())
		}
	})
}

// A renewal whose answer takes its time is trusted from its sending on.
func TestRule4TrustCountsFromTheSendingOfARenewal(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		l := v.NewLink()
		h := v.MustLock(l)
		time.Sleep(5 * time.Second)
		l.Slow.Store(int64(2 * time.Second))
		l.Last.Store(true) // the next thing that is sent is the renewal, and nothing else
		<-h.Done()
		sent := l.LastAt.Load().(time.Time)
		if got, want := time.Since(sent), 30*time.Second-300*time.Millisecond; got != want {
			v.Errorf("lost %v after the renewal was sent, want %v", got, want)
		}
	})
}

// Silence alone ends no hold before its window.
func TestAHoldOutlivesSilence(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		l := v.NewLink()
		h := v.MustLock(l)
		for range 20 {
			time.Sleep(11 * time.Second)
			l.Mute.Store(true)
			time.Sleep(10 * time.Second)
			l.Mute.Store(false)
			time.Sleep(20 * time.Second)
			if err := h.Err(); err != nil {
				v.Fatalf("the hold: %v", err)
			}
		}
	})
}

func TestALeaseThatEndsWithoutAMessageLetsTheNextOneIn(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		start := time.Now()
		holder := v.NewLink()
		v.MustLock(holder, holdfast.WithLease(25*time.Second))
		holder.Mute.Store(true) // as if it had died: nobody releases the lock or tells
		v.MustLock(v.NewLink())
		if took := time.Since(start); took < 25*time.Second || took > 25*time.Second+100*time.Millisecond {
			v.Errorf("the next one came after %v of a lease of 25s", took)
		}
	})
}

// A waiter asks for as long as it takes, and asks seldom.
func TestAWaiterWaitsForHoursAndAsksSeldom(t *testing.T) {
	redistest.Long(t)
	fixture.InBubble(t, func(v *fixture.Bubble) {
		holder, waiter := v.NewLink(), v.NewLink()
		h := v.MustLock(holder)
		got := make(chan holdfast.Hold)
		go func() { got <- v.MustLock(waiter) }()
		time.Sleep(time.Minute)
		before := waiter.Writes.Load()
		time.Sleep(5 * time.Hour)
		// One question at most each 4.5 s, and a PING at most each second.
		if n := waiter.Writes.Load() - before; n > 5*3600*10/45+5*3600 {
			v.Errorf("a waiter wrote %d times in 5 hours", n)
		}
		release := time.Now()
		if err := h.Unlock(context.Background()); err != nil {
			v.Error(err)
		}
		<-got
		if took := time.Since(release); took > 10*time.Millisecond {
			v.Errorf("the waiter came %v after the release", took)
		}
	})
}

// A subscription may be deaf without anybody knowing: the safety poll finds out.
func TestAWaiterWhoseMessagesAreLostStillComes(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		v.MustLock(v.NewLink(), holdfast.WithLease(time.Hour))
		waiter := v.NewLink()
		got := make(chan holdfast.Hold)
		go func() { got <- v.MustLock(waiter) }()
		time.Sleep(time.Minute)
		v.Server.Del("orders") // freed, and nobody is told
		free := time.Now()
		<-got
		if took := time.Since(free); took > 10*time.Second {
			v.Errorf("the waiter came %v after the lock was free", took)
		}
	})
}

func TestABlackHoleEndsNoCallLate(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		l := v.NewLink()
		orders := l.Client.RLock("orders")
		h := v.MustLock(l)
		l.Mute.Store(true)
		for _, wait := range []time.Duration{time.Millisecond, 200 * time.Millisecond, 20 * time.Second} {
			start := time.Now()
			_, err := l.Client.RLock("other").TryLock(context.Background(), wait, 0)
			if took := time.Since(start); took != wait {
				v.Errorf("TryLock(%v) returned after %v", wait, took)
			}
			if err == nil || errors.Is(err, holdfast.ErrNotAcquired) {
				v.Errorf("TryLock(%v): got %v, want an error that says that Redis did not answer", wait, err)
			}
		}
		ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
		defer cancel()
		for deed, call := range map[string]func() error{
			"Lock":        func() error { _, err := orders.Lock(ctx); return err },
			"IsLocked":    func() error { _, err := orders.IsLocked(ctx); return err },
			"ForceUnlock": func() error { _, err := orders.ForceUnlock(ctx); return err },
			"Check":       func() error { return l.Client.Check(ctx) },
		} {
			if err := call(); !errors.Is(err, context.DeadlineExceeded) {
				v.Errorf("%s: got %v, want the deadline", deed, err)
			}
		}
		start := time.Now()
		if err := h.Unlock(context.Background()); err == nil || errors.Is(err, holdfast.ErrLost) {
			v.Errorf("Unlock: got %v, want an error that says that Redis did not answer", err)
		}
		if took := time.Since(start); took > 3*time.Second {
			v.Errorf("Unlock returned after %v", took)
		}
	})
}
