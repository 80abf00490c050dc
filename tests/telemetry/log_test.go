package telemetry

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tests/locktest"
)

// loseHolds acquires n locks with the same fixed lease, and waits until all expire.
func loseHolds(v *fixture.Bubble, l *fixture.Link, n int) {
	v.Helper()
	holds := make([]holdfast.Hold, n)
	for i := range holds {
		h, err := l.Client.RLock(fmt.Sprint("orders:", i)).Lock(context.Background(), holdfast.WithLease(10*time.Second))
		if err != nil {
			v.Fatal(err)
		}
		holds[i] = h
	}
	for _, h := range holds {
		<-h.Done()
	}
}

// The first of many simultaneous losses is logged immediately. One more line reports the
// number of the others within 5 s, even if no further hold is lost.
func TestLostHoldsAreLoggedInAtMostTwoLines(t *testing.T) {
	const message = "holdfast: hold lost"
	fixture.InBubble(t, func(v *fixture.Bubble) {
		var log fixture.Log
		l := v.NewLink(holdfast.WithLogger(log.Logger()))
		for _, n := range []int{1, 2, 100} {
			reported, lines := log.CountReported(v, message), len(log.Lines(v, message))
			loseHolds(v, l, n)
			time.Sleep(time.Millisecond)
			if len(log.Lines(v, message)) != lines+1 {
				v.Errorf("%d losses: got %d lines immediately, want 1", n, len(log.Lines(v, message))-lines)
			}
			time.Sleep(5 * time.Second)
			if got := log.CountReported(v, message) - reported; got != n {
				v.Errorf("%d losses: got a logged count of %d, want all", n, got)
			}
			time.Sleep(time.Hour)
			if got := len(log.Lines(v, message)) - lines; got != min(n, 2) {
				v.Errorf("%d losses: got %d lines in an hour, want %d", n, got, min(n, 2))
			}
		}
	})
}

// Close logs the losses that rate limiting has held back. Nothing is logged afterwards.
func TestCloseLogsThePendingCountOfLostHolds(t *testing.T) {
	const message = "holdfast: hold lost"
	fixture.InBubble(t, func(v *fixture.Bubble) {
		var log fixture.Log
		l := v.NewLink(holdfast.WithLogger(log.Logger()))
		loseHolds(v, l, 100)
		if err := l.Client.Close(); err != nil {
			v.Error(err)
		}
		if got := log.CountReported(v, message); got != 100 {
			v.Errorf("logged count of losses: got %d, want 100", got)
		}
		lines := len(log.Lines(v, message))
		time.Sleep(time.Hour)
		if got := len(log.Lines(v, message)); got != lines {
			v.Errorf("got %d lines after Close, want none", got-lines)
		}
	})
}

// unavailableLines returns the log lines about waiting calls that get no reply, and
// checks that each is a warning with the lock and the error.
func unavailableLines(s *fixture.ThreeServers) (lines []map[string]any) {
	s.Helper()
	lines = s.Logs.Lines(s, fixture.UnavailableMessage)
	for _, line := range lines {
		lock, _ := line["lock"].(string)
		text, _ := line["error"].(string)
		if line["level"] != "WARN" || !strings.Contains(lock, "orders") || text == "" {
			s.Errorf("got %v, want a warning with the lock and the error", line)
		}
	}
	return lines
}

// Redis stops replying, before or after the callers start to wait. The first warning
// comes within 9 s, and warnings repeat at a limited rate until Redis replies again.
func TestAnOutageIsLoggedPeriodicallyWhileCallersWait(t *testing.T) {
	redistest.Long(t)
	fixture.ForEachKind(t, func(s *fixture.ThreeServers) {
		h := s.Acquire(s.Other, holdfast.WithLease(time.Hour))
		for _, outageAfter := range []time.Duration{0, 7 * time.Second} {
			before := len(unavailableLines(s))
			ctx, cancel := context.WithCancel(context.Background())
			s.DropScripts(outageAfter == 0)
			var callers sync.WaitGroup
			for range 3 {
				callers.Go(func() {
					if _, err := s.Lock.Lock(ctx); !errors.Is(err, context.Canceled) {
						s.Errorf("Lock: got %v, want context.Canceled", err)
					}
				})
			}
			time.Sleep(outageAfter)
			if n := len(unavailableLines(s)) - before; n != 0 {
				s.Errorf("got %d lines before the outage, want none", n)
			}
			s.DropScripts(true)
			time.Sleep(9 * time.Second)
			if len(unavailableLines(s)) == before {
				s.Errorf("outage after %v: got no line within 9 s, want one", outageAfter)
			}
			time.Sleep(21 * time.Second)
			if n := len(unavailableLines(s)) - before; n < 3 || n > 3*6 { // each of three clients may log one every 5 s
				s.Errorf("outage after %v: got %d lines in 30 s, want 3 to 18", outageAfter, n)
			}
			s.DropScripts(false)
			time.Sleep(15 * time.Second)
			after := len(unavailableLines(s))
			time.Sleep(15 * time.Second)
			if n := len(unavailableLines(s)) - after; n != 0 {
				s.Errorf("got %d lines long after the outage, want none", n)
			}
			cancel()
			callers.Wait()
		}
		s.Unlock(h)
	})
}

// A thousand callers wait for different locks during an outage. At most three lines are
// logged, and their counts cover all callers.
func TestWaitersDoNotFloodTheLog(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		s := &fixture.ThreeServers{T: v.T}
		l := v.NewLink(holdfast.WithLogger(s.Logs.Logger()))
		l.DropScripts.Store(true)
		const n = 1000
		var callers sync.WaitGroup
		for i := range n {
			callers.Go(func() {
				_, err := l.Client.RLock(fmt.Sprint("orders:", i)).TryLock(context.Background(), 9*time.Second, 0)
				fixture.WantOutcome(s, "TryLock", err, fixture.Outcome{Unavailable: true})
			})
		}
		callers.Wait()
		if lines, reported := len(unavailableLines(s)), s.Logs.CountReported(s, fixture.UnavailableMessage); lines > 3 || reported < n {
			s.Errorf("got %d lines about %d errors, want at most 3 about at least %d", lines, reported, n)
		}
	})
}

// Redis stops replying during a hold with a lease of a minute. A re-entry and Extend both
// retry for at least 50 s, while the hold is valid, and log at least six warnings.
func TestAnOutageIsLoggedPeriodicallyDuringReentryAndExtend(t *testing.T) {
	redistest.Long(t)
	for name, call := range map[string]func(s *fixture.ThreeServers, h holdfast.Hold){
		"re-entry": func(s *fixture.ThreeServers, h holdfast.Hold) { _, _ = s.Lock.Lock(h.Context(context.Background())) },
		"Extend":   func(_ *fixture.ThreeServers, h holdfast.Hold) { _ = h.Extend(context.Background(), time.Hour) },
	} {
		t.Run(name, func(t *testing.T) {
			fixture.ForEachKind(t, func(s *fixture.ThreeServers) {
				h := s.Acquire(s.Lock, holdfast.WithLease(time.Minute))
				s.DropScripts(true)
				start := time.Now()
				call(s, h)
				if took := time.Since(start); took < 50*time.Second {
					s.Errorf("the call returned after %v, want at least 50s", took)
				}
				if n := len(unavailableLines(s)); n < 6 {
					s.Errorf("got %d lines in a minute, want at least 6", n)
				}
			})
		})
	}
}

// The client holds "orders", which has one local waiter and two in the queue, and
// "stock", which has only an observer. One line is logged each hour, and it names "orders"
// and its three waiters.
func TestALongHoldIsLoggedHourlyOnlyIfItHasWaiters(t *testing.T) {
	const message = "holdfast: lock held for a long time while others are waiting"
	fixture.InBubble(t, func(v *fixture.Bubble) {
		var log fixture.Log
		l := v.NewLink(holdfast.WithLogger(log.Logger()), holdfast.WithClientInfo("billing"))
		ctx, cancel := context.WithCancel(context.Background())
		for _, name := range []string{"orders", "stock"} {
			if _, err := l.Client.RLock(name).Lock(ctx); err != nil {
				v.Fatal(err)
			}
		}
		var callers sync.WaitGroup
		callers.Go(func() { _, _ = l.Client.RLock("orders").Lock(ctx) })
		locktest.Observe(v.T, l.Client.RLock("stock"))
		for _, entry := range []string{"a", "b"} { // clients behind the head are not subscribed
			_, _ = v.Server.ZAdd(keys.AdvisoryQueue("orders"), 1e17, entry)
		}
		linesByHour := []int{0, 1, 2}
		if testing.Short() {
			linesByHour = linesByHour[:2]
		}
		for hour, want := range linesByHour {
			if hour > 0 {
				time.Sleep(time.Hour + time.Minute)
			}
			if lines := log.Lines(v, message); len(lines) != want || want > 0 && (lines[0]["lock"] != "orders" || fmt.Sprint(lines[0]["waiters"]) != "3") {
				v.Errorf("after %d hours: got %v, want %d lines", hour, lines, want)
			}
		}
		cancel()
		callers.Wait()
	})
}
