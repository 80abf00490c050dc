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
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// lose has a client lose that many holds at the same moment.
func lose(v *fixture.Bubble, l *fixture.Link, n int) {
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

// Whoever reads the log knows within seconds how many holds are lost, though a hundred make no hundred lines, and though
// no other one is lost afterwards.
func TestTheLogTellsHowManyHoldsAreLost(t *testing.T) {
	const message = "holdfast: hold lost"
	fixture.InBubble(t, func(v *fixture.Bubble) {
		var log fixture.Log
		l := v.NewLink(holdfast.WithLogger(log.Logger()))
		for _, n := range []int{1, 2, 100} {
			told, lines := log.CountReported(v, message), len(log.Lines(v, message))
			lose(v, l, n)
			time.Sleep(time.Millisecond)
			if len(log.Lines(v, message)) != lines+1 {
				v.Errorf("%d are lost: got %d lines, want one at once", n, len(log.Lines(v, message))-lines)
			}
			time.Sleep(5 * time.Second)
			if got := log.CountReported(v, message) - told; got != n {
				v.Errorf("%d are lost: the log tells of %d", n, got)
			}
			time.Sleep(time.Hour)
			if got := len(log.Lines(v, message)) - lines; got != min(n, 2) {
				v.Errorf("%d are lost: got %d lines in an hour, want %d", n, got, min(n, 2))
			}
		}
	})
}

// Who closes the client a moment later is told too, before Close returns.
func TestCloseTellsHowManyHoldsAreLost(t *testing.T) {
	const message = "holdfast: hold lost"
	fixture.InBubble(t, func(v *fixture.Bubble) {
		var log fixture.Log
		l := v.NewLink(holdfast.WithLogger(log.Logger()))
		lose(v, l, 100)
		if err := l.Client.Close(); err != nil {
			v.Error(err)
		}
		if got := log.CountReported(v, message); got != 100 {
			v.Errorf("100 are lost: the log tells of %d", got)
		}
		lines := len(log.Lines(v, message))
		time.Sleep(time.Hour)
		if got := len(log.Lines(v, message)); got != lines {
			v.Errorf("got %d lines after Close, want none", got-lines)
		}
	})
}

// waitingLines are the lines about calls that wait and get no answer. Each names the lock, and the error.
func waitingLines(s *fixture.ThreeServers) (lines []map[string]any) {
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

// Callers wait, and Redis is silent, from the start or later: the log tells soon, and then now and then, until it answers.
func TestTheLogTellsOfWaitersWithoutAnswers(t *testing.T) {
	fixture.ForEachKind(t, func(s *fixture.ThreeServers) {
		h := s.Acquire(s.Other, holdfast.WithLease(time.Hour))
		for _, since := range []time.Duration{0, 7 * time.Second} {
			before := len(waitingLines(s))
			ctx, cancel := context.WithCancel(context.Background())
			s.DropScripts(since == 0)
			var callers sync.WaitGroup
			for range 3 {
				callers.Go(func() {
					if _, err := s.Lock.Lock(ctx); !errors.Is(err, context.Canceled) {
						s.Errorf("Lock: %v", err)
					}
				})
			}
			time.Sleep(since)
			if n := len(waitingLines(s)) - before; n != 0 {
				s.Errorf("got %d lines while Redis answers, want none", n)
			}
			s.DropScripts(true)
			time.Sleep(9 * time.Second)
			if len(waitingLines(s)) == before {
				s.Errorf("silent after %v: the log has no line after 9 s", since)
			}
			time.Sleep(21 * time.Second)
			if n := len(waitingLines(s)) - before; n < 3 || n > 3*6 { // each of three clients may have one every 5 s
				s.Errorf("silent after %v: got %d lines in half a minute, want one now and then", since, n)
			}
			s.DropScripts(false)
			time.Sleep(15 * time.Second)
			after := len(waitingLines(s))
			time.Sleep(15 * time.Second)
			if n := len(waitingLines(s)) - after; n != 0 {
				s.Errorf("got %d lines long after Redis has come back, want none", n)
			}
			cancel()
			callers.Wait()
		}
		s.Unlock(h)
	})
}

// A thousand callers wait for as many locks: that makes no thousand lines, and their number is told.
func TestWaitersDoNotFloodTheLog(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		s := &fixture.ThreeServers{T: v.T}
		l := v.NewLink(holdfast.WithLogger(s.Logs.Logger()))
		l.Deaf.Store(true)
		const n = 1000
		var callers sync.WaitGroup
		for i := range n {
			callers.Go(func() {
				_, err := l.Client.RLock(fmt.Sprint("orders:", i)).TryLock(context.Background(), 9*time.Second, 0)
				fixture.WantOutcome(s, "TryLock", err, fixture.Outcome{Unavailable: true})
			})
		}
		callers.Wait()
		if lines, told := len(waitingLines(s)), s.Logs.CountReported(s, fixture.UnavailableMessage); lines > 3 || told < n {
			s.Errorf("got %d lines about %d errors, want one now and then that tells how many there are", lines, told)
		}
	})
}

// A re-entry waits for as long as the hold lives, and so does an Extend.
func TestTheLogTellsOfHoldersWithoutAnswers(t *testing.T) {
	for deed, call := range map[string]func(s *fixture.ThreeServers, h holdfast.Hold){
		"re-entry": func(s *fixture.ThreeServers, h holdfast.Hold) { _, _ = s.Lock.Lock(h.Context(context.Background())) },
		"Extend":   func(_ *fixture.ThreeServers, h holdfast.Hold) { _ = h.Extend(context.Background(), time.Hour) },
	} {
		t.Run(deed, func(t *testing.T) {
			fixture.ForEachKind(t, func(s *fixture.ThreeServers) {
				h := s.Acquire(s.Lock, holdfast.WithLease(time.Minute))
				s.DropScripts(true)
				start := time.Now()
				call(s, h)
				if took := time.Since(start); took < 50*time.Second {
					s.Errorf("it ended after %v, want it to wait", took)
				}
				if n := len(waitingLines(s)); n < 6 {
					s.Errorf("got %d lines in a minute, want one now and then", n)
				}
			})
		})
	}
}

// The holder's own log says that it has a lock for an hour while others wait, and again an hour later; not so where nobody does.
func TestTheLogTellsOfLocksThatAreHeldForLong(t *testing.T) {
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
		for _, entry := range []string{"a", "b"} { // clients behind the head are not subscribed
			_, _ = v.Server.ZAdd(keys.AdvisoryQueue("orders"), 1e17, entry)
		}
		for hour, want := range []int{0, 1, 2} {
			if lines := log.Lines(v, message); len(lines) != want || want > 0 && (lines[0]["lock"] != "orders" || fmt.Sprint(lines[0]["waiters"]) != "3") {
				v.Errorf("after %d hours: got %v, want %d lines", hour, lines, want)
			}
			time.Sleep(time.Hour + time.Minute)
		}
		cancel()
		callers.Wait()
	})
}
