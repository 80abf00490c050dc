package synchronizers

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A latch that was never set is open. Once set, it cannot be set again, and blocks Wait
// until it has been counted down. Invalid counts and work names are rejected. CountDown
// counts even if its context has expired.
func TestALatchOpensWhenItsCountReachesZero(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newLatchEnv(t)
		z.WantError("Wait for a latch that was never set", z.mine.Wait(z.Ctx()), nil)
		z.setCount(2)
		if set, err := z.mine.TrySetCount(z.Ctx(), 5); set || err != nil {
			t.Errorf("TrySetCount while the count is above 0: got %v, %v, want false", set, err)
		}
		ctx, cancel := context.WithTimeout(z.Ctx(), 50*time.Millisecond)
		defer cancel()
		z.WantError("Wait", z.mine.Wait(ctx), context.DeadlineExceeded)
		z.WantError("CountDown with an expired context", z.mine.CountDown(ctx), nil)
		done := z.startWait(z.mine)
		z.wantCount(1)
		z.WantError("CountDown", z.other.CountDown(z.Ctx()), nil)
		z.awaitOpen(time.Second, done)
		for _, n := range []int{0, -1, 1 << 40} {
			if _, err := z.mine.TrySetCount(z.Ctx(), n); err == nil {
				t.Errorf("TrySetCount(%d): got no error, want one", n)
			}
		}
		for _, work := range []string{"", strings.Repeat("x", 4097)} {
			if err := z.mine.CountDownOnce(z.Ctx(), work); err == nil {
				t.Errorf("CountDownOnce(%.5q): got no error, want one", work)
			}
		}
	})
}

// The latch opens and is set again immediately. The waiter returns although it may never
// read a count of zero.
func TestWaitReturnsIfTheLatchIsSetAgainRightAfterOpening(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newLatchEnv(t)
		others := z.DirectClient()
		for i := range 20 {
			name := fmt.Sprint("round-", i) // a new channel, without an earlier subscription
			z.mine, z.other = z.Client.CountDownLatch(name), others.CountDownLatch(name)
			z.setCount(1)
			done := z.startWait(z.mine)
			z.WantError("CountDown", z.other.CountDown(z.Ctx()), nil)
			z.setCount(1)
			z.awaitOpen(time.Second, done)
		}
	})
}

// Delete notifies the waiter, and reports whether the latch existed. FLUSHALL does not
// notify, so the waiter returns at its next periodic read. Wait returns nil in both
// cases.
func TestWaitReturnsIfTheLatchIsDeleted(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newLatchEnv(t)
		z.setCount(3)
		done := z.startWait(z.mine)
		if deleted, err := z.other.Delete(z.Ctx()); !deleted || err != nil {
			t.Errorf("Delete: got %v, %v, want true", deleted, err)
		}
		z.awaitOpen(time.Second, done)
		if deleted, err := z.other.Delete(z.Ctx()); deleted || err != nil {
			t.Errorf("a second Delete: got %v, %v, want false", deleted, err)
		}
		z.setCount(3)
		done = z.startWait(z.mine)
		z.Exec("FLUSHALL")
		z.awaitOpen(5*time.Second, done)
	})
}

// Close ends a Wait that is in progress, and later calls fail without being sent.
func TestALatchOfAClosedClientReturnsErrClosed(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newLatchEnv(t)
		z.setCount(1)
		done := z.startWait(z.mine)
		if err := z.Client.Close(); err != nil {
			t.Error(err)
		}
		z.WantError("Wait", <-done, holdfast.ErrClosed)
		err := z.mine.CountDown(z.Ctx())
		if !errors.Is(err, holdfast.ErrClosed) || errors.Is(err, holdfast.ErrUnavailable) {
			t.Errorf("CountDown: got %v, want only ErrClosed, because nothing was sent", err)
		}
		z.WantError("Count", func() error { _, err := z.mine.Count(z.Ctx()); return err }(), holdfast.ErrClosed)
	})
}

// For names with and without braces, and for plain and wrapped clients, the last
// count-down publishes on the channel to which the waiter has subscribed, in the same
// pub/sub mode.
func TestALatchOnAClusterPublishesWhereItsWaiterSubscribes(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 3, 0)
	major, _ := z.Nodes.Nodes[0].Version()
	wrapped := z.NewClient(&fixture.WrappedClient{UniversalClient: z.Nodes.Client(t)})
	for scenario, clients := range map[string]struct{ counter, waiter *holdfast.Client }{
		"plain clients":   {z.Client, z.Connect()},
		"wrapped waiter":  {z.Client, wrapped},
		"wrapped counter": {wrapped, z.Client},
	} {
		for _, name := range []string{"run", "{shop}:run", "a{b}c"} {
			name += " " + scenario
			l := clients.counter.CountDownLatch(name)
			if set, err := l.TrySetCount(z.Ctx(), 1); !set || err != nil {
				t.Fatalf("%s: TrySetCount: got %v, %v, want true", name, set, err)
			}
			done := make(chan error, 1)
			ctx := z.Ctx()
			go func() { done <- clients.waiter.CountDownLatch(name).Wait(ctx) }() // ends with ctx at the latest
			z.AwaitSubscriber(keys.LatchChannel(name, true), major >= 7)
			published := fixture.Peer{Cluster: z, Sharded: major >= 7}.Subscribe(keys.LatchChannel(name, true))
			z.WantError("CountDownOnce", l.CountDownOnce(z.Ctx(), "work"), nil)
			z.Await(fixture.Timeout, "the message is published", published)
			z.WantError("Wait", <-done, nil)
		}
	}
}
