package fairlock

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A stander is a fair lock's waiter in a bubble.
type stander struct {
	link *fixture.Link
	hold holdfast.Hold
	at   time.Time
	done chan struct{}
}

// stands starts a waiter in a client of its own, and returns once it stands in the queue.
func stands(v *fixture.Bubble, opts ...holdfast.LockOption) *stander {
	v.Helper()
	return standsIn(v, v.NewLink(), opts...)
}

func standsIn(v *fixture.Bubble, l *fixture.Link, opts ...holdfast.LockOption) *stander {
	v.Helper()
	s := &stander{link: l, done: make(chan struct{})}
	length := len(queuedOwners(v))
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Hour)
	v.Cleanup(cancel)
	go func() { // ends with ctx at the latest
		defer close(s.done)
		s.hold, _ = l.Client.FairLock("orders", opts...).Lock(ctx)
		s.at = time.Now()
	}()
	for range 1000 {
		if len(queuedOwners(v)) > length {
			return s
		}
		time.Sleep(time.Millisecond)
	}
	v.Fatal("it does not stand in the queue")
	return nil
}

func queuedOwners(v *fixture.Bubble) []string {
	line, _ := v.Server.List(keys.Queue("orders")) // no key: nobody
	return line
}

// until tells when an entry's place runs out.
func until(v *fixture.Bubble, entry string) time.Time {
	v.Helper()
	score, err := v.Server.ZScore(keys.Timeout("orders"), entry)
	if err != nil {
		v.Fatal(err)
	}
	return time.UnixMilli(int64(score))
}

func mustLockFair(v *fixture.Bubble, l *fixture.Link, opts ...holdfast.AcquireOption) holdfast.Hold {
	v.Helper()
	h, err := l.Client.FairLock("orders").Lock(context.Background(), opts...)
	if err != nil {
		v.Fatal(err)
	}
	return h
}

func unlock(v *fixture.Bubble, h holdfast.Hold) {
	v.Helper()
	if err := h.Unlock(context.Background()); err != nil {
		v.Error(err)
	}
}

// in waits for a waiter that has the lock now, give or take some milliseconds, and unlocks.
func in(v *fixture.Bubble, s *stander, from time.Time) {
	v.Helper()
	<-s.done
	if took := s.at.Sub(from); took < 0 || took > 50*time.Millisecond {
		v.Errorf("the waiter has the lock %v later, want at once", took)
	}
	if s.hold == nil {
		v.Fatal("the waiter has no lock")
	}
	unlock(v, s.hold)
}

// nothing fails the test if anything is left of the lock.
func nothing(v *fixture.Bubble) {
	v.Helper()
	time.Sleep(time.Second)
	if left := v.Server.Keys(); len(left) > 0 {
		v.Errorf("left: %v", left)
	}
}

// crashing is a client of which all but its subscription can be muted: a mute one is
// opened anew under a mutex of go-redis's, and in a bubble no time passes while one is
// waited for.
func crashing(v *fixture.Bubble) *fixture.Link {
	v.Helper()
	l := &fixture.Link{}
	rdb := redistest.NewClient(&redis.Options{
		Addr: "127.0.0.1:1", DisableIdentity: true,
		Dialer: func(context.Context, string, string) (net.Conn, error) {
			conn, err := l.Dial(v)
			return &halfMutable{fixture.FaultyConn{Conn: conn, Link: l}, false}, err
		},
	})
	c, err := holdfast.New(rdb, holdfast.WithLogger(slog.New(slog.DiscardHandler)), holdfast.WithClientInfo(""))
	if err != nil {
		v.Fatal(err)
	}
	l.Client = c
	v.Cleanup(func() {
		_ = c.Close()
		_ = rdb.Close()
		time.Sleep(time.Minute) // what hangs in the network ends by its timeouts
		l.HangUp()
	})
	return l
}

type halfMutable struct {
	fixture.FaultyConn
	subscribed bool
}

func (m *halfMutable) Write(p []byte) (int, error) {
	m.subscribed = m.subscribed || bytes.Contains(p, []byte("subscribe"))
	if m.subscribed {
		return m.Conn.Write(p)
	}
	return m.FaultyConn.Write(p)
}

func TestAFairWaiterKeepsItsPlaceForAnHour(t *testing.T) {
	redistest.Long(t)
	fixture.InBubble(t, func(v *fixture.Bubble) {
		h := mustLockFair(v, v.NewLink())
		first := stands(v)
		time.Sleep(7 * time.Minute)
		second := stands(v, holdfast.WithWaiterLease(time.Second))
		line := queuedOwners(v)
		for range 60 {
			time.Sleep(61 * time.Second) // no multiple of a waiter lease: it is seen at any age
			if got := queuedOwners(v); !slices.Equal(got, line) {
				v.Fatalf("the queue: got %v, want %v", got, line)
			}
			if left := time.Until(until(v, line[0])); left < 9*time.Second || left > 15*time.Second {
				v.Fatalf("a place of 15s is kept for %v more", left)
			}
		}
		release := time.Now()
		unlock(v, h)
		in(v, first, release)
		in(v, second, first.at)
		nothing(v)
	})
}

// The lock is idle until the place of the crashed one runs out, and not a moment longer; three
// that crashed together cost no more than the last of them.
func TestACrashedHeadCostsItsWaiterLease(t *testing.T) {
	for _, crashed := range []int{1, 3} {
		fixture.InBubble(t, func(v *fixture.Bubble) {
			h := mustLockFair(v, v.NewLink())
			var dead []*stander
			for range crashed {
				dead = append(dead, standsIn(v, crashing(v)))
				time.Sleep(1700 * time.Millisecond)
			}
			lives := stands(v)
			time.Sleep(42 * time.Second)
			crash := time.Now()
			for _, s := range dead {
				s.link.Mute.Store(true)
			}
			unlock(v, h)
			last := crash
			for _, entry := range queuedOwners(v)[:crashed] {
				if until := until(v, entry); until.After(last) {
					last = until
				}
			}
			<-lives.done
			if late := lives.at.Sub(last); late < 0 || late > 50*time.Millisecond {
				v.Errorf("%d crashed: the next one came %v after their places had run out, want at once", crashed, late)
			}
			if took := lives.at.Sub(crash); took < 9*time.Second || took > 15*time.Second+50*time.Millisecond {
				v.Errorf("%d crashed: the next one came after %v, want one waiter lease of 15s, less what had passed since the last renewal", crashed, took)
			}
			unlock(v, lives.hold)
			var back sync.WaitGroup
			for _, s := range dead {
				s.link.Mute.Store(false) // it stands in the queue again
				back.Go(func() {
					<-s.done
					unlock(v, s.hold)
				})
			}
			back.Wait()
			nothing(v)
		})
	}
}

// One that does not hear its message comes with its next renewal.
func TestAFairWaiterWhoseMessagesAreLostStillComes(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		mustLockFair(v, v.NewLink(), holdfast.WithLease(time.Hour))
		first := stands(v)
		time.Sleep(time.Minute)
		v.Server.Del("orders") // freed, and nobody is told
		free := time.Now()
		<-first.done
		if took := first.at.Sub(free); took > 5*time.Second+50*time.Millisecond {
			v.Errorf("the waiter came %v after the lock was free", took)
		}
		unlock(v, first.hold)
		nothing(v)
	})
}

// A waiter sends one renewal at most each 4.5 s, and a PING at most each second.
func TestIdleFairWaitersSendNextToNothing(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		h := mustLockFair(v, v.NewLink())
		l := v.NewLink()
		const waiters = 8
		var all []*stander
		for range waiters {
			all = append(all, standsIn(v, l))
		}
		time.Sleep(time.Minute)
		before := l.Writes.Load()
		time.Sleep(20 * time.Minute)
		if n := l.Writes.Load() - before; n > waiters*1200*10/45+1200 {
			v.Errorf("%d waiters wrote %d times in 20 minutes", waiters, n)
		}
		from := time.Now()
		unlock(v, h)
		for _, s := range all {
			in(v, s, from)
			from = s.at
		}
		nothing(v)
	})
}

// No script is told what a client's clock says. Where the server's clock is an hour before
// or behind those of all clients, which is the same as theirs having been set by an hour,
// places are kept by the server's. What a client measures itself it measures with Go's
// monotonic clock, which no test can set.
func TestAClientsClockDoesNotMatter(t *testing.T) {
	for _, off := range []time.Duration{-time.Hour, time.Hour} {
		fixture.InBubble(t, func(v *fixture.Bubble) {
			v.Server.SetTime(time.Now().Add(off))
			stop, stopped := make(chan struct{}), make(chan struct{})
			go func() { // ends with stop: the server's clock goes on, an hour off
				defer close(stopped)
				for {
					select {
					case <-stop:
						return
					case <-time.After(time.Millisecond):
						v.Server.SetTime(time.Now().Add(off))
					}
				}
			}()
			h := mustLockFair(v, v.NewLink())
			first, second := stands(v), stands(v)
			for range 10 {
				time.Sleep(7 * time.Second)
				if got := queuedOwners(v); len(got) != 2 {
					v.Fatalf("the queue: got %v, want two", got)
				}
				if left := time.Until(until(v, queuedOwners(v)[0])) - off; left < 9*time.Second || left > 15*time.Second+2*time.Millisecond {
					v.Fatalf("a place of 15s is kept for %v more", left)
				}
			}
			from := time.Now()
			unlock(v, h)
			in(v, first, from)
			in(v, second, first.at)
			nothing(v)
			close(stop)
			<-stopped
		})
	}
}
