package network

import (
	"math"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A process that was stopped for longer than its lease may be in the middle of a write
// when it goes on, and no lock can prevent that write. But it is told at once, so the
// write can be seen as what it is, and there is no second one.
func TestHazardProcessIsStopped(t *testing.T) {
	t.Parallel()
	const lease = redistest.ShortLease
	z := fixture.New(t)
	p := fixture.StartProcess(t, z.Server.Addr(), lease, fixture.EndWithStdin)
	redistest.Eventually(z, fixture.Timeout, "it works", func() bool { return p.CountLines("wrote") > 5 })
	p.Signal(syscall.SIGSTOP)
	h := z.MustLock(z.Other)
	writes := func() int64 { return z.Server.Do(z.Ctx(), "LLEN", "resource").Val().(int64) }
	before, said := writes(), int64(p.CountLines("wrote"))
	p.Signal(syscall.SIGCONT)
	redistest.Eventually(z, fixture.Timeout, "it knows that the hold is lost", func() bool { return p.CountLines("lost") == 1 })

	// Of writes that were executed before the stop the word may have come after it.
	late := writes() - before
	if late > 1 || late > int64(p.CountLines("late")) {
		t.Errorf("%d late writes, of which it noticed %d", late, p.CountLines("late"))
	}
	if more := int64(p.CountLines("wrote")) - said; more > 1 || said+more > before {
		t.Errorf("it took %d writes for its own after the stop", more)
	}
	z.WantCount(h, "1")
	z.MustUnlock(h)
}

// An answer never comes, and the Redis client has no limit for it. The waiter has the lock by a second copy on another
// connection, and nothing is left of it afterwards.
func TestHazardAnAnswerNeverComes(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.RDB = z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.ReadTimeout = -1 })
		z.Client = z.NewClient(z.RDB)
		z.Lock = z.Client.RLock("orders")
		z.WarmUp()
		never := make(chan struct{})
		defer close(never)
		z.InjectFault(faultproxy.Gate(never))
		w := fixture.StartWaiter(z.Ctx(), z.Lock)
		redistest.Eventually(z, fixture.Timeout, "the first acquire is executed", func() bool { return len(z.Owners()) > 0 })
		first := z.Owners()
		z.Await(2*time.Second, "the waiter has the lock", w.Done)
		if w.Err != nil {
			z.Fatal(w.Err)
		}
		if _, stays := first[w.Hold.Owner()]; !stays {
			z.Errorf("the hold's owner is %s, want the one that has the lock already: %v", w.Hold.Owner(), first)
		}
		z.WantCount(w.Hold, "1")
		z.MustUnlock(w.Hold)
		z.AwaitFree(time.Second)
	})
}

// A server that stands still expires nothing, and then everything at once.
func TestHazardServerIsStopped(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease = time.Second
		z := fixture.New(t, holdfast.WithWatchdogTimeout(lease))
		h := z.MustLock(z.Lock)
		start := time.Now()
		if err := z.Server.Pause(); err != nil {
			z.Fatal(err)
		}
		z.Await(lease, "the hold is lost", h.Done())
		if lasted := time.Since(start); lasted < lease/2 {
			z.Errorf("the hold ended after %v of a lease of %v: silence alone is no loss", lasted, lease)
		}
		z.WantError("Err", h.Err(), holdfast.ErrLost)
		w := fixture.StartWaiter(z.Ctx(), z.Other)
		time.Sleep(time.Until(start.Add(lease + time.Second))) // how long the server stands still
		if err := z.Server.Resume(); err != nil {
			z.Fatal(err)
		}
		z.AwaitAndUnlock(4*time.Second, w)
		z.WantError("Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
		z.AwaitFree(fixture.Slack)
	})
}

// An explicit lease counts from the sending of the acquire, however late the answer.
func TestHazardAnswerComesLate(t *testing.T) {
	t.Parallel()
	const lease = 2 * time.Second
	for _, delay := range []time.Duration{lease * 9 / 10, lease * 11 / 10} {
		redistest.RunVirtual(t, delay.String(), func(t *testing.T) {
			z := fixture.New(t)
			lock := patient(z).RLock("orders")
			z.InjectFaults("rlock.acquire", faultproxy.DelayReply(delay))
			start := time.Now()
			h, err := lock.TryLock(z.Ctx(), 0, lease)
			if delay > lease {
				z.WantRefusal("TryLock", err, "after the lease")
				z.AwaitFree(fixture.Slack)
				return
			}
			if err != nil {
				z.Fatal(err)
			}
			<-h.Done()
			if held := time.Since(start); held > lease {
				z.Errorf("trusted until %v after the sending, of a lease of %v", held, lease)
			}
			z.WantError("Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
		})
	}
}

// patient makes a client behind the proxy whose sockets wait for long.
func patient(z *fixture.Env, opts ...holdfast.Option) *holdfast.Client {
	z.Helper()
	c := z.NewClient(z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.ReadTimeout = 5 * time.Second }), opts...)
	if _, err := c.RLock("warm-up").IsLocked(z.Ctx()); err != nil {
		z.Fatal(err)
	}
	return c
}

// One renewal is answered half a lease late, and no other one arrives: the hold goes on
// for the lease that was confirmed, which counts from the sending.
func TestHazardRenewalIsSlow(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease = 2 * time.Second
		z := fixture.New(t)
		start := time.Now()
		h := z.MustLock(patient(z, holdfast.WithWatchdogTimeout(lease)).RLock("orders"))
		first := true
		z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			switch {
			case c.Name != "EVALSHA":
				return faultproxy.Pass
			case first:
				first = false
				return faultproxy.DelayReply(lease / 2)
			default:
				return faultproxy.DropRequest
			}
		})
		z.Await(2*lease, "the hold is lost", h.Done())
		lost := time.Now()
		renewed := z.Proxy.Log()[0].At // when it was executed, a moment after its sending
		if trusted := lost.Sub(renewed); trusted > lease {
			z.Errorf("trusted for %v after the renewal, of a lease of %v", trusted, lease)
		}
		if held := lost.Sub(start); held < lease+lease/10 {
			z.Errorf("held for %v: the renewal, slow as it was, did not count", held)
		}
		z.WantError("Err", h.Err(), holdfast.ErrLost)
	})
}

func TestHazardDurationsOutOfBounds(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		h := z.MustLock(z.Other)
		sent := z.Proxy.Seen()["EVALSHA"]
		for _, d := range []time.Duration{
			math.MinInt64, -1, 1, 999 * time.Microsecond, locking.MaxDuration + 1, math.MaxInt64,
		} {
			for deed, call := range map[string]func() error{
				"TryLock with this lease": func() error { _, err := z.Lock.TryLock(z.Ctx(), 0, d); return err },
				"WithLease":               func() error { _, err := z.Lock.Lock(z.Ctx(), holdfast.WithLease(d)); return err },
				"WithMaxHold":             func() error { _, err := z.Lock.Lock(z.Ctx(), holdfast.WithMaxHold(d)); return err },
				"Extend":                  func() error { return h.Extend(z.Ctx(), d) },
			} {
				if err := call(); err == nil {
					z.Errorf("%s of %v: no error", deed, d)
				} else {
					z.WantError(deed, err, holdfast.ErrInvalidDuration)
				}
			}
		}
		if n := z.Proxy.Seen()["EVALSHA"] - sent; n != 0 {
			z.Errorf("%d scripts were sent with durations out of bounds", n)
		}
		z.WantError("Extend by 0", h.Extend(z.Ctx(), 0), holdfast.ErrInvalidDuration)
		z.WantError("the hold", h.Err(), nil)
		z.MustUnlock(h)
	})
}

// Whatever the lease, the key has an end, and it is not before the lease's.
func TestHazardLeasesAtTheirBounds(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		for _, lease := range []time.Duration{
			time.Millisecond, 1500 * time.Microsecond, 2*time.Second + 1, time.Hour, locking.MaxDuration,
		} {
			start := time.Now()
			h, err := z.Lock.TryLock(z.Ctx(), 0, lease)
			ttl := time.Duration(z.Server.Do(z.Ctx(), "PTTL", "orders").Val().(int64)) * time.Millisecond
			passed := time.Since(start)
			switch {
			case err != nil && lease > 5*time.Millisecond:
				z.Errorf("lease %v: %v", lease, err)
			case ttl == -1*time.Millisecond:
				z.Errorf("lease %v: the key has no end", lease)
			case ttl > lease+time.Millisecond:
				z.Errorf("lease %v: got TTL %v", lease, ttl)
			case err == nil && ttl < lease-passed-time.Millisecond && ttl > 0:
				z.Errorf("lease %v: got TTL %v after %v", lease, ttl, passed)
			}
			if err == nil {
				_ = h.Unlock(z.Ctx()) // of a lease of a millisecond: most likely too late
			}
			z.AwaitFree(time.Second)
		}
	})
}

// Neither clock's time of day is on the wire, so it may jump on both sides: all that
// is sent and answered are durations.
func TestHazardNoTimeOfDayIsSent(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
		monitor := z.Server.Monitor(t)
		h := z.MustLock(z.Lock)
		w := z.StartSubscribedWaiter(z.Other)
		z.WantError("Extend", h.Extend(z.Ctx(), time.Hour), nil)
		redistest.Eventually(z, fixture.Timeout, "it is renewed", func() bool {
			n := 0
			for _, line := range monitor() {
				if strings.Contains(line, `"rlock.renew`) {
					n++
				}
			}
			return n > 2
		})
		z.MustUnlock(h)
		z.AwaitAndUnlock(time.Second, w)
		number := regexp.MustCompile(`"(\d{10,19})"`)
		for _, line := range monitor() {
			if strings.HasPrefix(line, "lua ") && (strings.Contains(line, keys.AdvisoryQueue("orders")) || line == `lua "TIME"`) {
				continue // the advisory queue uses the server's clock, but only for the order
			}
			for _, match := range number.FindAllStringSubmatch(line, -1) {
				if n, err := strconv.ParseInt(match[1], 10, 64); err == nil && n > time.Hour.Milliseconds() {
					z.Errorf("sent %d, which looks like a time: %s", n, line)
				}
			}
			if regexp.MustCompile(`(?i)"(pexpireat|expireat|time)"`).MatchString(line) {
				z.Errorf("sent a time of day: %s", line)
			}
		}
	})
}
