package synchronizers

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
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A latched is a hazard with a latch, "orders".
type latched struct {
	*fixture.Env
	mine, other *holdfast.CountDownLatch
}

func newLatched(t *testing.T) *latched {
	z := fixture.New(t)
	return &latched{z, z.Client.CountDownLatch("orders"), z.DirectClient().CountDownLatch("orders")}
}

func (z *latched) set(n int) {
	z.Helper()
	if did, err := z.other.TrySetCount(z.Ctx(), n); !did || err != nil {
		z.Fatalf("TrySetCount: got %v, %v", did, err)
	}
}

// awaits starts somebody who waits, and returns once he listens.
func (z *latched) awaits(l *holdfast.CountDownLatch) (done chan error) {
	z.Helper()
	ctx := z.Ctx()
	done = make(chan error, 1)
	go func() { done <- l.Wait(ctx) }() // ends with ctx at the latest
	redistest.Eventually(z, fixture.Timeout, "somebody listens", func() bool {
		reply, err := z.Server.Do(z.Ctx(), "PUBSUB", "NUMSUB", keys.LatchChannel(l.Name(), false)).Slice()
		return err == nil && reply[1].(int64) > 0
	})
	return done
}

func (z *latched) opens(d time.Duration, done chan error) {
	z.Helper()
	select {
	case err := <-done:
		z.WantError("Wait", err, nil)
	case <-time.After(d + fixture.Slack):
		z.Fatalf("who waits did not go on within %v", d)
	}
}

func TestLatch(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newLatched(t)
		z.WantError("Wait for a latch that was never set", z.mine.Wait(z.Ctx()), nil)
		z.set(2)
		if did, err := z.mine.TrySetCount(z.Ctx(), 5); did || err != nil {
			t.Errorf("TrySetCount of one that is above 0: got %v, %v", did, err)
		}
		ctx, cancel := context.WithTimeout(z.Ctx(), 50*time.Millisecond)
		defer cancel()
		z.WantError("Wait", z.mine.Wait(ctx), context.DeadlineExceeded)
		z.WantError("CountDown with a ctx that has ended", z.mine.CountDown(ctx), nil)
		done := z.awaits(z.mine)
		if n, err := z.other.Count(z.Ctx()); n != 1 || err != nil {
			t.Errorf("Count: got %d, %v, want 1", n, err)
		}
		z.WantError("CountDown", z.other.CountDown(z.Ctx()), nil)
		z.opens(time.Second, done)
		for _, n := range []int{0, -1, 1 << 40} {
			if _, err := z.mine.TrySetCount(z.Ctx(), n); err == nil {
				t.Errorf("TrySetCount(%d): got no error", n)
			}
		}
		for _, work := range []string{"", strings.Repeat("x", 513)} {
			if err := z.mine.CountDownOnce(z.Ctx(), work); err == nil {
				t.Errorf("CountDownOnce(%.5q): got no error", work)
			}
		}
	})
}

func TestHazardLatchCountDownIsLost(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newLatched(t)
		for _, loss := range fixture.LossModes {
			z.set(3)
			done := z.awaits(z.other)
			for i, count := range []func() error{
				func() error { return z.mine.CountDown(z.Ctx()) },
				func() error { return z.mine.CountDownOnce(z.Ctx(), "work") },
				func() error { return z.mine.CountDownOnce(z.Ctx(), "work") },
				func() error { return z.mine.CountDown(z.Ctx()) },
			} {
				if n, err := z.other.Count(z.Ctx()); n == 0 || err != nil {
					t.Errorf("%s: before count-down %d: got %d, %v", loss.Name, i+1, n, err)
				}
				z.InjectFault(loss.Decision)
				z.WantError("CountDown", count(), nil)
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
		z.InjectFault(faultproxy.GateRequest(gate))
		z.WantError("CountDown", z.mine.CountDown(z.Ctx()), nil)
		z.set(1)
		close(gate)
		z.WantError("another question on all connections", z.mine.CountDownOnce(z.Ctx(), "x"), nil)
		z.set(2)
		if n, err := z.other.Count(z.Ctx()); n != 2 || err != nil {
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
		z.Proxy.BlackHole(true)
		start := time.Now()
		z.WantError("CountDown", z.mine.CountDown(z.Ctx()), holdfast.ErrUnavailable)
		z.WantWithin(3*time.Second, "CountDown", start)
		z.Proxy.BlackHole(false)
		z.opens(5*time.Second, done)
		z.set(1)
		time.Sleep(1500 * time.Millisecond) // further copies would come once a second
		if n, err := z.other.Count(z.Ctx()); n != 1 || err != nil {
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
		z.Proxy.BlackHolePubSub(true)
		z.WantError("CountDown", z.other.CountDown(z.Ctx()), nil)
		z.opens(5*time.Second, done)
	})
}

func TestHazardLatchIsSetAgainAtOnce(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newLatched(t)
		others := z.DirectClient()
		for i := range 20 {
			name := fmt.Sprint("round-", i) // nobody listens to it from before
			z.mine, z.other = z.Client.CountDownLatch(name), others.CountDownLatch(name)
			z.set(1)
			done := z.awaits(z.mine)
			z.WantError("CountDown", z.other.CountDown(z.Ctx()), nil)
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
		if deleted, err := z.other.Delete(z.Ctx()); !deleted || err != nil {
			t.Errorf("Delete: got %v, %v", deleted, err)
		}
		z.opens(time.Second, done)
		if deleted, err := z.other.Delete(z.Ctx()); deleted || err != nil {
			t.Errorf("a second Delete: got %v, %v", deleted, err)
		}
		z.set(3)
		done = z.awaits(z.mine)
		z.Exec("FLUSHALL")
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
		z.Exec("FLUSHALL")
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
			z.Exec("ACL", "SETUSER", "limited", "reset", "on", ">x", "~*", "&*", "+@all", missing)
			limited := z.NewClient(z.Dial(z.Server.Addr(), func(o *redis.Options) { o.Username, o.Password = "limited", "x" })).CountDownLatch("orders")
			if err := limited.CountDownOnce(z.Ctx(), "work"); err == nil || errors.Is(err, holdfast.ErrUnavailable) {
				t.Errorf("%s: got %v, want a refusal", missing, err)
			}
			if n, err := z.other.Count(z.Ctx()); n != 3 || err != nil {
				t.Errorf("%s: got %d, %v, want the 3 that there were", missing, n, err)
			}
		}
		z.WantError("CountDownOnce", z.other.CountDownOnce(z.Ctx(), "work"), nil)
		if n, err := z.other.Count(z.Ctx()); n != 2 || err != nil {
			t.Errorf("the work that was refused, by somebody who may: got %d, %v, want 2", n, err)
		}
	})
}

// The key is a string of somebody else's.
func TestHazardLatchOfAForeignString(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newLatched(t)
		z.Exec("SET", "orders", "abc")
		for deed, do := range map[string]func() error{
			"TrySetCount": func() error { _, err := z.mine.TrySetCount(z.Ctx(), 1); return err },
			"CountDown":   func() error { return z.mine.CountDown(z.Ctx()) },
			"Count":       func() error { _, err := z.mine.Count(z.Ctx()); return err },
			"Wait":        func() error { return z.mine.Wait(z.Ctx()) },
			"Delete":      func() error { _, err := z.mine.Delete(z.Ctx()); return err },
		} {
			z.WantRefusal(deed, do(), "not an integer")
		}
		if !z.Exists("orders") {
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
		if err := z.Client.Close(); err != nil {
			t.Error(err)
		}
		z.WantError("Wait", <-done, holdfast.ErrClosed)
		err := z.mine.CountDown(z.Ctx())
		if !errors.Is(err, holdfast.ErrClosed) || errors.Is(err, holdfast.ErrUnavailable) {
			t.Errorf("CountDown: got %v, want ErrClosed alone: it was not sent", err)
		}
		z.WantError("Count", func() error { _, err := z.mine.Count(z.Ctx()); return err }(), holdfast.ErrClosed)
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
			z.Proxy.Decide(func(command faultproxy.Command) faultproxy.Decision {
				if !command.Runs("latch.count_down") || copies == c.copies {
					return faultproxy.Pass
				}
				if copies++; copies == 1 {
					close(sent)
				}
				return faultproxy.DropRequest
			})
			done := make(chan error, 1)
			go func() { done <- z.mine.CountDown(z.Ctx()) }() // ends with its own limit
			z.Await(fixture.Timeout, "it is on its way", sent)
			start := time.Now()
			z.WantError("Close", z.Client.Close(), nil)
			z.WantWithin(3*time.Second, "Close", start)
			err := <-done
			for _, want := range c.want {
				z.WantError("CountDown", err, want)
			}
			if n, countErr := z.other.Count(z.Ctx()); countErr != nil || (n == 1) != (err == nil) {
				t.Errorf("CountDown of 2: got %v, and count %d, %v", err, n, countErr)
			}
		})
	}
}

// On a cluster a latch works whatever braces its name has, as far as it has one slot; also for a client in a type that we do not know.
func TestLatchOnACluster(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 3, 0)
	major, _ := z.Nodes.Nodes[0].Version()
	wrapped := z.NewClient(&fixture.WrappedClient{UniversalClient: z.Nodes.Client(t)})
	for who, pair := range map[string][2]*holdfast.Client{"both alike": {z.Client, z.Connect()}, "a wrapped one waits": {z.Client, wrapped}, "it counts down": {wrapped, z.Client}} {
		for _, name := range []string{"run", "{shop}:run", "a{b}c"} {
			name += " " + who
			l := pair[0].CountDownLatch(name)
			if did, err := l.TrySetCount(z.Ctx(), 1); !did || err != nil {
				t.Fatalf("%s: TrySetCount: %v, %v", name, did, err)
			}
			done := make(chan error, 1)
			ctx := z.Ctx()
			go func() { done <- pair[1].CountDownLatch(name).Wait(ctx) }() // ends with ctx at the latest
			z.AwaitSubscriber(keys.LatchChannel(name, true), major >= 7)
			published := fixture.Peer{Cluster: z, Sharded: major >= 7}.Subscribe(keys.LatchChannel(name, true))
			z.WantError("CountDownOnce", l.CountDownOnce(z.Ctx(), "work"), nil)
			z.Await(fixture.Timeout, "the message", published)
			z.WantError("Wait", <-done, nil)
		}
	}
}
