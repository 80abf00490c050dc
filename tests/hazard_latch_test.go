package tests

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A latched is a hazard with a latch, "orders".
type latched struct {
	*hazard
	mine, other *holdfast.CountDownLatch
}

func newLatched(t *testing.T) *latched {
	z := newHazard(t)
	return &latched{z, z.client.CountDownLatch("orders"), z.direct().CountDownLatch("orders")}
}

func (z *latched) set(n int) {
	z.Helper()
	if did, err := z.other.TrySetCount(z.ctx(), n); !did || err != nil {
		z.Fatalf("TrySetCount: got %v, %v", did, err)
	}
}

// awaits starts somebody who waits, and returns once he listens.
func (z *latched) awaits(l *holdfast.CountDownLatch) (done chan error) {
	z.Helper()
	ctx := z.ctx()
	done = make(chan error, 1)
	go func() { done <- l.Wait(ctx) }() // ends with ctx at the latest
	redistest.Eventually(z, patience, "somebody listens", func() bool {
		reply, err := z.server.Do(z.ctx(), "PUBSUB", "NUMSUB", keys.LatchChannel(l.Name(), false)).Slice()
		return err == nil && reply[1].(int64) > 0
	})
	return done
}

func (z *latched) opens(d time.Duration, done chan error) {
	z.Helper()
	select {
	case err := <-done:
		z.want("Wait", err, nil)
	case <-time.After(d + slack):
		z.Fatalf("who waits did not go on within %v", d)
	}
}

func TestLatch(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newLatched(t)
		z.want("Wait for a latch that was never set", z.mine.Wait(z.ctx()), nil)
		z.set(2)
		if did, err := z.mine.TrySetCount(z.ctx(), 5); did || err != nil {
			t.Errorf("TrySetCount of one that is above 0: got %v, %v", did, err)
		}
		ctx, cancel := context.WithTimeout(z.ctx(), 50*time.Millisecond)
		defer cancel()
		z.want("Wait", z.mine.Wait(ctx), context.DeadlineExceeded)
		z.want("CountDown with a ctx that has ended", z.mine.CountDown(ctx), nil)
		done := z.awaits(z.mine)
		if n, err := z.other.Count(z.ctx()); n != 1 || err != nil {
			t.Errorf("Count: got %d, %v, want 1", n, err)
		}
		z.want("CountDown", z.other.CountDown(z.ctx()), nil)
		z.opens(time.Second, done)
		for _, n := range []int{0, -1, 1 << 40} {
			if _, err := z.mine.TrySetCount(z.ctx(), n); err == nil {
				t.Errorf("TrySetCount(%d): got no error", n)
			}
		}
		for _, work := range []string{"", strings.Repeat("x", 513)} {
			if err := z.mine.CountDownOnce(z.ctx(), work); err == nil {
				t.Errorf("CountDownOnce(%.5q): got no error", work)
			}
		}
	})
}

func TestHazardLatchCountDownIsLost(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newLatched(t)
		for _, loss := range losses {
			z.set(3)
			done := z.awaits(z.other)
			for i, count := range []func() error{
				func() error { return z.mine.CountDown(z.ctx()) },
				func() error { return z.mine.CountDownOnce(z.ctx(), "work") },
				func() error { return z.mine.CountDownOnce(z.ctx(), "work") },
				func() error { return z.mine.CountDown(z.ctx()) },
			} {
				if n, err := z.other.Count(z.ctx()); n == 0 || err != nil {
					t.Errorf("%s: before count-down %d: got %d, %v", loss.name, i+1, n, err)
				}
				z.spoil(loss.decision)
				z.want("CountDown", count(), nil)
			}
			z.opens(time.Second, done)
		}
	})
}

// A copy of a count-down comes when the next round has begun.
func TestHazardLatchCountDownIsLate(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newLatched(t)
		z.set(1)
		gate := make(chan struct{})
		z.spoil(faultproxy.GateRequest(gate))
		z.want("CountDown", z.mine.CountDown(z.ctx()), nil)
		z.set(1)
		close(gate)
		z.want("another question on all connections", z.mine.CountDownOnce(z.ctx(), "x"), nil)
		z.set(2)
		if n, err := z.other.Count(z.ctx()); n != 2 || err != nil {
			t.Errorf("Count: got %d, %v, want 2", n, err)
		}
	})
}

func TestHazardLatchCountDownInABlackHole(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newLatched(t)
		z.set(1)
		done := z.awaits(z.other)
		z.proxy.BlackHole(true)
		start := time.Now()
		z.want("CountDown", z.mine.CountDown(z.ctx()), holdfast.ErrUnavailable)
		z.wantWithin(3*time.Second, "CountDown", start)
		z.proxy.BlackHole(false)
		z.opens(5*time.Second, done)
		z.set(1)
		time.Sleep(1500 * time.Millisecond) // further copies would come once a second
		if n, err := z.other.Count(z.ctx()); n != 1 || err != nil {
			t.Errorf("Count: got %d, %v, want 1: it has counted once", n, err)
		}
	})
}

func TestHazardLatchMessageIsLost(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newLatched(t)
		z.set(1)
		done := z.awaits(z.mine)
		z.proxy.BlackHolePubSub(true)
		z.want("CountDown", z.other.CountDown(z.ctx()), nil)
		z.opens(5*time.Second, done)
	})
}

func TestHazardLatchIsSetAgainAtOnce(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newLatched(t)
		others := z.direct()
		for i := range 20 {
			name := fmt.Sprint("round-", i) // nobody listens to it from before
			z.mine, z.other = z.client.CountDownLatch(name), others.CountDownLatch(name)
			z.set(1)
			done := z.awaits(z.mine)
			z.want("CountDown", z.other.CountDown(z.ctx()), nil)
			z.set(1)
			z.opens(time.Second, done)
		}
	})
}

func TestHazardLatchIsDeleted(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newLatched(t)
		z.set(3)
		done := z.awaits(z.mine)
		if deleted, err := z.other.Delete(z.ctx()); !deleted || err != nil {
			t.Errorf("Delete: got %v, %v", deleted, err)
		}
		z.opens(time.Second, done)
		if deleted, err := z.other.Delete(z.ctx()); deleted || err != nil {
			t.Errorf("a second Delete: got %v, %v", deleted, err)
		}
		z.set(3)
		done = z.awaits(z.mine)
		z.redis("FLUSHALL")
		z.opens(5*time.Second, done)
	})
}

// Redis loses a latch, and it is set again before anybody has looked: each run is another one.
func TestHazardLatchIsLostAndSetAgain(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newLatched(t)
		z.set(3)
		done := z.awaits(z.mine)
		z.redis("FLUSHALL")
		z.set(3)
		z.opens(time.Second, done)
	})
}

// Who has not all the rights is refused, and counts nothing.
func TestHazardLatchCountDownIsRefused(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newLatched(t)
		z.set(3)
		for _, missing := range []string{"-set", "-sadd"} {
			z.redis("ACL", "SETUSER", "limited", "reset", "on", ">x", "~*", "&*", "+@all", missing)
			limited := z.newClient(z.dial(z.server.Addr(), func(o *redis.Options) { o.Username, o.Password = "limited", "x" })).CountDownLatch("orders")
			if err := limited.CountDownOnce(z.ctx(), "work"); err == nil || errors.Is(err, holdfast.ErrUnavailable) {
				t.Errorf("%s: got %v, want a refusal", missing, err)
			}
			if n, err := z.other.Count(z.ctx()); n != 3 || err != nil {
				t.Errorf("%s: got %d, %v, want the 3 that there were", missing, n, err)
			}
		}
		z.want("CountDownOnce", z.other.CountDownOnce(z.ctx(), "work"), nil)
		if n, err := z.other.Count(z.ctx()); n != 2 || err != nil {
			t.Errorf("the work that was refused, by somebody who may: got %d, %v, want 2", n, err)
		}
	})
}

// The key is a string of somebody else's.
func TestHazardLatchOfAForeignString(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newLatched(t)
		z.redis("SET", "orders", "abc")
		for deed, do := range map[string]func() error{
			"TrySetCount": func() error { _, err := z.mine.TrySetCount(z.ctx(), 1); return err },
			"CountDown":   func() error { return z.mine.CountDown(z.ctx()) },
			"Count":       func() error { _, err := z.mine.Count(z.ctx()); return err },
			"Wait":        func() error { return z.mine.Wait(z.ctx()) },
			"Delete":      func() error { _, err := z.mine.Delete(z.ctx()); return err },
		} {
			z.wantSaid(deed, do(), "not an integer")
		}
		if !z.exists("orders") {
			t.Error("the string is gone")
		}
	})
}

func TestHazardLatchClose(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newLatched(t)
		z.set(1)
		done := z.awaits(z.mine)
		if err := z.client.Close(); err != nil {
			t.Error(err)
		}
		z.want("Wait", <-done, holdfast.ErrClosed)
		err := z.mine.CountDown(z.ctx())
		if !errors.Is(err, holdfast.ErrClosed) || errors.Is(err, holdfast.ErrUnavailable) {
			t.Errorf("CountDown: got %v, want ErrClosed alone: it was not sent", err)
		}
		z.want("Count", func() error { _, err := z.mine.Count(z.ctx()); return err }(), holdfast.ErrClosed)
	})
}

// The client is closed before a count-down has its answer: it counts all the same, and says so. If Redis stays silent, it says that nobody knows.
func TestHazardLatchCloseDuringCountDown(t *testing.T) {
	for _, c := range []struct {
		name   string
		copies int // that are lost
		want   []error
	}{{"one request is lost", 1, []error{nil}}, {"Redis is silent", 100, []error{holdfast.ErrClosed, holdfast.ErrUnavailable}}} {
		redistest.RunVirtual(t, c.name, func(t *testing.T) {
			z := newLatched(t)
			z.set(2)
			copies, sent := 0, make(chan struct{})
			z.proxy.Decide(func(command faultproxy.Command) faultproxy.Decision {
				if !command.Runs("latch.count_down") || copies == c.copies {
					return faultproxy.Pass
				}
				if copies++; copies == 1 {
					close(sent)
				}
				return faultproxy.DropRequest
			})
			done := make(chan error, 1)
			go func() { done <- z.mine.CountDown(z.ctx()) }() // ends with its own limit
			z.waitFor(patience, "it is on its way", sent)
			start := time.Now()
			z.want("Close", z.client.Close(), nil)
			z.wantWithin(3*time.Second, "Close", start)
			err := <-done
			for _, want := range c.want {
				z.want("CountDown", err, want)
			}
			if n, countErr := z.other.Count(z.ctx()); countErr != nil || (n == 1) != (err == nil) {
				t.Errorf("CountDown of 2: got %v, and count %d, %v", err, n, countErr)
			}
		})
	}
}

// On a cluster a latch works whatever braces its name has, as far as it has one slot; also for a client in a type that we do not know.
func TestLatchOnACluster(t *testing.T) {
	t.Parallel()
	z := newClustered(t, 3, 0)
	major, _ := z.cluster.Nodes[0].Version()
	wrapped := z.newClient(&teams{z.cluster.Client(t)})
	for who, pair := range map[string][2]*holdfast.Client{"both alike": {z.client, z.connect()}, "a wrapped one waits": {z.client, wrapped}, "it counts down": {wrapped, z.client}} {
		for _, name := range []string{"run", "{shop}:run", "a{b}c"} {
			name += " " + who
			l := pair[0].CountDownLatch(name)
			if did, err := l.TrySetCount(z.ctx(), 1); !did || err != nil {
				t.Fatalf("%s: TrySetCount: %v, %v", name, did, err)
			}
			done := make(chan error, 1)
			ctx := z.ctx()
			go func() { done <- pair[1].CountDownLatch(name).Wait(ctx) }() // ends with ctx at the latest
			z.listened(keys.LatchChannel(name, true), major >= 7)
			published := neighbour{z, major >= 7}.listens(keys.LatchChannel(name, true))
			z.want("CountDownOnce", l.CountDownOnce(z.ctx(), "work"), nil)
			z.waitFor(patience, "the message", published)
			z.want("Wait", <-done, nil)
		}
	}
}
