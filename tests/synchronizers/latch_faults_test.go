package synchronizers

import (
	"errors"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// One send of each count-down is lost, and two count-downs name the same work. A latch of
// 3 opens with the fourth call and no earlier.
func TestALostCountDownCountsOnce(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newLatchEnv(t)
		for _, loss := range fixture.LossModes {
			z.setCount(3)
			done := z.startWait(z.other)
			for i, count := range []func() error{
				func() error { return z.mine.CountDown(z.Ctx()) },
				func() error { return z.mine.CountDownOnce(z.Ctx(), "work") },
				func() error { return z.mine.CountDownOnce(z.Ctx(), "work") },
				func() error { return z.mine.CountDown(z.Ctx()) },
			} {
				if n, err := z.other.Count(z.Ctx()); n == 0 || err != nil {
					t.Errorf("%s: before count-down %d: got %d, %v, want a count above 0", loss.Name, i+1, n, err)
				}
				z.InjectFault(loss.Decision)
				z.WantError("CountDown", count(), nil)
			}
			z.awaitOpen(time.Second, done)
		}
	})
}

// The network delays the first send of a count-down until a duplicate has opened the
// latch and the latch has been set again. The late send finds the receipt, a key that
// records that this count-down was executed, and counts nothing.
func TestALateDuplicateOfACountDownDoesNotAffectTheNextRound(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newLatchEnv(t)
		z.setCount(1)
		gate := make(chan struct{})
		z.InjectFault(faultproxy.GateRequest(gate))
		z.WantError("CountDown", z.mine.CountDown(z.Ctx()), nil)
		z.setCount(1)
		before := z.CommandCount("evalsha")
		close(gate)
		redistest.Eventually(z, fixture.Timeout, "the late send is executed", func() bool { return z.CommandCount("evalsha") > before })
		z.wantCount(1)
		z.WantError("CountDownOnce", z.mine.CountDownOnce(z.Ctx(), "x"), nil)
		z.setCount(2)
		z.wantCount(2)
	})
}

// CountDown returns ErrUnavailable during an outage. The client completes it when Redis
// is reachable again, and does not count it a second time in the next round.
func TestAnUnansweredCountDownCompletesInTheBackgroundOnce(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newLatchEnv(t)
		z.setCount(1)
		done := z.startWait(z.other)
		z.Proxy.BlackHole(true)
		start := time.Now()
		z.WantError("CountDown", z.mine.CountDown(z.Ctx()), holdfast.ErrUnavailable)
		z.WantWithin(3*time.Second, "CountDown", start)
		z.Proxy.BlackHole(false)
		z.awaitOpen(5*time.Second, done)
		z.setCount(1)
		time.Sleep(1500 * time.Millisecond) // further sends would come once a second
		z.wantCount(1)
	})
}

// The message that the latch has opened is dropped. Wait still returns, because the
// waiter reads the count every 5 s.
func TestWaitReturnsIfTheNotificationIsLost(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newLatchEnv(t)
		z.setCount(1)
		done := z.startWait(z.mine)
		z.Proxy.BlackHolePubSub(true)
		z.WantError("CountDown", z.other.CountDown(z.Ctx()), nil)
		z.awaitOpen(5*time.Second, done)
	})
}

// The latch is flushed and set to the same count before the waiter reads it again. Each
// setting has its own generation, an identifier stored in Redis, so the waiter sees that
// its own latch is gone. Wait returns nil.
func TestWaitReturnsIfRedisLosesTheLatchAndItIsSetAgain(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newLatchEnv(t)
		z.setCount(3)
		done := z.startWait(z.mine)
		z.Exec("FLUSHALL")
		z.setCount(3)
		z.awaitOpen(time.Second, done)
	})
}

// An ACL denies one of the commands of CountDownOnce. The call fails, the count is
// unchanged, and the same work can still be counted by another user.
func TestARefusedCountDownChangesNothing(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newLatchEnv(t)
		z.setCount(3)
		for _, missing := range []string{"set", "sadd"} {
			limited := clientWithout(z.Env, missing).CountDownLatch("orders")
			if err := limited.CountDownOnce(z.Ctx(), "work"); err == nil || errors.Is(err, holdfast.ErrUnavailable) {
				t.Errorf("CountDownOnce without %s: got %v, want a refusal", missing, err)
			}
			z.wantCount(3)
		}
		z.WantError("CountDownOnce", z.other.CountDownOnce(z.Ctx(), "work"), nil)
		z.wantCount(2)
	})
}

// The client is closed while a count-down waits for its reply. If a duplicate gets
// through, the call succeeds. Otherwise it returns ErrClosed and ErrUnavailable, which
// means that the outcome is unknown.
func TestCloseLetsAPendingCountDownFinish(t *testing.T) {
	for _, c := range []struct {
		name      string
		lostSends int
		want      []error
	}{
		{"one request is lost", 1, []error{nil}},
		{"all requests are lost", 100, []error{holdfast.ErrClosed, holdfast.ErrUnavailable}},
	} {
		redistest.RunVirtual(t, c.name, func(t *testing.T) {
			z := newLatchEnv(t)
			z.setCount(2)
			sends, sent := 0, make(chan struct{})
			z.Proxy.Decide(func(command faultproxy.Command) faultproxy.Decision {
				if !command.Runs("latch.count_down") || sends == c.lostSends {
					return faultproxy.Pass
				}
				if sends++; sends == 1 {
					close(sent)
				}
				return faultproxy.DropRequest
			})
			done := make(chan error, 1)
			go func() { done <- z.mine.CountDown(z.Ctx()) }() // returns within 3 s
			z.Await(fixture.Timeout, "the count-down is sent", sent)
			start := time.Now()
			z.WantError("Close", z.Client.Close(), nil)
			z.WantWithin(3*time.Second, "Close", start)
			err := <-done
			for _, want := range c.want {
				z.WantError("CountDown", err, want)
			}
			if n, countErr := z.other.Count(z.Ctx()); countErr != nil || (n == 1) != (err == nil) {
				t.Errorf("CountDown from 2: got error %v and a count of %d, %v, want a count of 1 exactly if it succeeded", err, n, countErr)
			}
		})
	}
}
