package replication

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// finishLimit is how long work may continue after its lock was found missing.
const finishLimit = 4 * time.Second

// loseLocks calls acquire with a new client, and then loses what it has acquired.
func loseLocks(s *switchover, loss string, acquire func(*holdfast.Client), opts ...holdfast.Option) {
	s.Helper()
	holder := useServer(s.Env, s.NewClient(s.Dial(s.Proxy.Addr()), opts...))
	lose := losses[loss](s)
	acquire(holder)
	time.Sleep(1200 * time.Millisecond)
	lose()
}

// wantLostAfter fails the test unless h is lost between least and most from now.
func wantLostAfter(z *fixture.Env, h holdfast.Hold, least, most time.Duration) {
	z.Helper()
	start := time.Now()
	z.Await(most, "the hold is lost", h.Done())
	if took := time.Since(start); took < least {
		z.Errorf("the hold was lost after %v, want at least %v", took, least)
	}
	z.WantError("Err", h.Err(), holdfast.ErrLost)
	z.WantError("Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
}

// finishingKinds adds a quorum lock and fixed leases to the lock types.
func finishingKinds() []switchoverKind {
	same := func(name string, a func(context.Context, *holdfast.Client) (holdfast.Hold, error)) switchoverKind {
		return switchoverKind{name, a, a}
	}
	return append(switchoverKinds(),
		same("quorum", func(ctx context.Context, c *holdfast.Client) (holdfast.Hold, error) {
			return c.RedLock(c.RLock("orders")).Lock(ctx)
		}),
		same("fixed lease", func(ctx context.Context, c *holdfast.Client) (holdfast.Hold, error) {
			return c.RLock("orders").Lock(ctx, holdfast.WithLease(time.Minute))
		}),
		same("permits with a fixed lease", func(ctx context.Context, c *holdfast.Client) (holdfast.Hold, error) {
			return c.PermitSemaphore("orders", holdfast.WithInitialPermits(3)).Acquire(ctx, 2, holdfast.WithLease(time.Minute))
		}))
}

// The contender starts the period, so the holder has less than 4 s when it notices.
func TestAMissingHoldEndsASecondBeforeTheGracePeriod(t *testing.T) {
	t.Parallel()
	for _, loss := range []string{"promotion", "stale snapshot", "empty restart"} {
		for _, kind := range finishingKinds() {
			redistest.RunVirtual(t, loss+"/"+kind.name, func(t *testing.T) {
				s := newSwitchoverWith(t)
				rival := useServer(s.Env, s.newProcess())
				var first holdfast.Hold
				loseLocks(s, loss, func(c *holdfast.Client) { first = s.must(kind.hold(s.Ctx(), c)) })
				start := time.Now()
				second := s.StartAcquire(func(ctx context.Context, _ ...holdfast.AcquireOption) (holdfast.Hold, error) {
					return kind.contend(ctx, rival)
				})
				wantLostAfter(s.Env, first, finishLimit-100*time.Millisecond, finishLimit)
				s.AcquiresWithin(fixture.Grace+time.Second, start, second)
			})
		}
	}
}

func TestWorkThatFinishesWithinTheGracePeriodStillReportsItsLoss(t *testing.T) {
	t.Parallel()
	for _, kind := range finishingKinds() {
		redistest.RunVirtual(t, kind.name, func(t *testing.T) {
			s := newSwitchoverWith(t)
			var log fixture.Log
			var h holdfast.Hold
			loseLocks(s, "promotion", func(c *holdfast.Client) { h = s.must(kind.hold(s.Ctx(), c)) }, holdfast.WithLogger(log.Logger()))
			work := h.Context(s.Ctx())
			time.Sleep(2 * time.Second)
			s.WantError("Extend", h.Extend(s.Ctx(), time.Minute), holdfast.ErrLost)
			time.Sleep(time.Second)
			s.WantError("the work's context", work.Err(), nil)
			if err := h.Unlock(s.Ctx()); !errors.Is(err, holdfast.ErrLost) || !strings.Contains(err.Error(), "its key is gone") {
				t.Errorf("Unlock: got %v, want a loss with its reason", err)
			}
			if text := log.Text(t); strings.Count(text, `"reason":"key_gone"`) != 1 {
				t.Errorf("got the log\n%swant one loss", text)
			}
		})
	}
}

// The release is not confirmed, so only the earlier verification shows the loss.
func TestTheFailedReleaseOfAMissingHoldReportsItsLoss(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchoverWith(t)
		var h holdfast.Hold
		loseLocks(s, "promotion", func(c *holdfast.Client) { h = s.MustLock(c.RLock("orders")) })
		time.Sleep(time.Second)
		s.WantError("refusing connections", s.Proxy.Refuse(true), nil)
		s.Proxy.KillAll()
		ctx, cancel := context.WithTimeout(s.Ctx(), 200*time.Millisecond)
		defer cancel()
		s.WantError("Unlock", h.Unlock(ctx), holdfast.ErrLost)
		s.WantError("Err", h.Err(), holdfast.ErrLost)
		s.WantError("accepting connections", s.Proxy.Refuse(false), nil)
	})
}

func TestALongerGracePeriodDoesNotProlongMissingHolds(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchoverWith(t, holdfast.WithFailoverGrace(time.Minute))
		var h holdfast.Hold
		loseLocks(s, "promotion", func(c *holdfast.Client) { h = s.MustLock(c.RLock("orders")) })
		wantLostAfter(s.Env, h, finishLimit, finishLimit+time.Second)
	})
}

func TestAMissingHoldThatNoGracePeriodProtectsEndsImmediately(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		loss  string
		grace time.Duration
		then  func(*switchover)
	}{
		"flush":        {"flush", fixture.Grace, func(*switchover) {}},
		"short period": {"promotion", time.Second, func(*switchover) {}},
		"a new process was first": {"empty restart", fixture.Grace, func(s *switchover) {
			s.MustLock(s.newProcess().RLock("orders"))
		}},
		"flush during the period": {"promotion", fixture.Grace, func(s *switchover) {
			time.Sleep(time.Second)
			s.Exec("FLUSHALL")
		}},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			s := newSwitchoverWith(t, holdfast.WithFailoverGrace(c.grace))
			var h holdfast.Hold
			loseLocks(s, c.loss, func(c *holdfast.Client) { h = s.MustLock(c.RLock("orders")) })
			c.then(s)
			wantLostAfter(s.Env, h, 0, time.Second)
		})
	}
}

func TestAForceUnlockDuringTheGracePeriodEndsAHoldImmediately(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchoverWith(t)
		h := s.MustLock(s.newProcess().RLock("orders"))
		time.Sleep(3 * time.Second)
		losses["promotion"](s)()
		time.Sleep(2 * time.Second)
		_, err := s.newProcess().RLock("orders").ForceUnlock(s.Ctx())
		s.WantError("ForceUnlock", err, nil)
		wantLostAfter(s.Env, h, 0, fixture.Slack)
	})
}

// Each call is the client's first on the new master, so it does not know of the period yet.
func TestACallThatFindsTheLockMissingLetsTheOuterWorkFinish(t *testing.T) {
	t.Parallel()
	calls := map[string]func(ctx context.Context, lock holdfast.Lock, inner holdfast.Hold) error{
		"inner Unlock": func(ctx context.Context, _ holdfast.Lock, inner holdfast.Hold) error { return inner.Unlock(ctx) },
		"Extend": func(ctx context.Context, _ holdfast.Lock, inner holdfast.Hold) error {
			return inner.Extend(ctx, time.Minute)
		},
		"reentry": func(ctx context.Context, lock holdfast.Lock, inner holdfast.Hold) error {
			_, err := lock.Lock(inner.Context(ctx))
			return err
		},
	}
	for kind, open := range map[string]func(*holdfast.Client) holdfast.Lock{
		"plain":  func(c *holdfast.Client) holdfast.Lock { return c.RLock("orders") },
		"multi":  func(c *holdfast.Client) holdfast.Lock { return c.MultiLock(c.RLock("orders"), c.RLock("stock")) },
		"quorum": func(c *holdfast.Client) holdfast.Lock { return c.RedLock(c.RLock("orders")) },
	} {
		for name, call := range calls {
			redistest.RunVirtual(t, kind+"/"+name, func(t *testing.T) {
				s := newSwitchoverWith(t)
				lock := open(useServer(s.Env, s.newProcess()))
				lose := losses["promotion"](s)
				err := lock.Do(s.Ctx(), func(ctx context.Context) error {
					inner := s.must(lock.Lock(ctx))
					lose()
					s.WantError(name, call(ctx, lock, inner), holdfast.ErrLost)
					time.Sleep(3 * time.Second)
					s.WantError("the outer context", ctx.Err(), nil)
					s.Await(time.Second, "the outer work is canceled", ctx.Done())
					return nil
				})
				s.WantError("Do", err, holdfast.ErrLost)
			})
		}
	}
}

// The other members decide, so neither a reentry nor Unlock reports a loss.
func TestAQuorumHoldOutlastsAMissingMember(t *testing.T) {
	t.Parallel()
	for _, work := range []time.Duration{2 * time.Second, 6 * time.Second} {
		redistest.RunVirtual(t, work.String(), func(t *testing.T) {
			s := newSwitchoverWith(t)
			member := func() holdfast.Lock { return s.ConnectTo(redistest.Start(t)).RLock("orders") }
			var lock holdfast.Lock
			var h holdfast.Hold
			loseLocks(s, "empty restart", func(c *holdfast.Client) {
				lock = c.RedLock(c.RLock("orders"), member(), member())
				h = s.MustLock(lock)
			})
			time.Sleep(work)
			s.MustUnlock(s.must(lock.Lock(h.Context(s.Ctx()))))
			s.WantError("Extend", h.Extend(s.Ctx(), time.Minute), nil)
			s.MustUnlock(h)
		})
	}
}

// A leader has no work that could finish, and may need the whole period to stop.
func TestALeaderWhoseLockIsMissingIsCanceledImmediately(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchoverWith(t)
		ctx, cancel := context.WithCancel(s.Ctx())
		terms, stopped := make(chan context.Context, 2), make(chan struct{})
		loseLocks(s, "promotion", func(c *holdfast.Client) {
			go func() {
				defer close(stopped)
				_ = holdfast.Lead(ctx, c.RLock("orders"), func(term context.Context, _ holdfast.Hold) error {
					terms <- term
					<-term.Done()
					return nil
				})
			}()
		})
		first := <-terms
		s.Await(time.Second, "the first term ends", first.Done())
		<-terms
		cancel()
		<-stopped
	})
}

// The renewals reach the new master before the client has identified it.
func TestMissingHoldsShareAWitness(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchoverWith(t)
		var witnesses atomic.Int64
		rdb := s.Dial(s.Proxy.Addr())
		rdb.AddHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
			if n := strings.Count(fmt.Sprint(cmds), "fix=1"); n > 0 {
				witnesses.Add(int64(n))
				time.Sleep(20 * time.Millisecond)
			}
			return send()
		}))
		holder := useServer(s.Env, s.NewClient(rdb, holdfast.WithWatchdogTimeout(300*time.Millisecond)))
		lose := losses["promotion"](s)
		holds := s.LockAll(holder, fixture.NumberedNames("order:%d", 500))
		for _, h := range holds {
			s.WantError("Extend", h.Extend(s.Ctx(), time.Minute), nil)
		}
		lose()
		time.Sleep(3 * time.Second)
		for _, h := range holds {
			s.WantError("Err", h.Err(), nil)
		}
		if got := witnesses.Load(); got < 1 || got > 5 {
			t.Errorf("got %d witnesses, want from 1 to 5", got)
		}
	})
}

// A new connection makes the client ask whether a grace period protects the missing lock.
func TestANestedCallOfAMultiLockReportsALossOnlyAfterTheOuterHoldHasEnded(t *testing.T) {
	t.Parallel()
	for _, call := range []string{"Lock", "Unlock"} {
		redistest.RunVirtual(t, call, func(t *testing.T) {
			z := fixture.New(t)
			rdb := z.Dial(z.Server.Addr())
			rdb.AddHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
				if strings.Contains(fmt.Sprint(cmds), "fix=1") {
					time.Sleep(100 * time.Millisecond)
				}
				return send()
			}))
			client := z.NewClient(rdb)
			lock := client.MultiLock(client.RLock("orders"), client.RLock("stock"))
			outer := z.MustLock(lock)
			inner, err := lock.Lock(outer.Context(z.Ctx()))
			z.WantError("the reentry", err, nil)
			if call == "Lock" {
				z.MustUnlock(inner)
			}
			z.Exec("DEL", "orders")
			for range rdb.PoolStats().TotalConns + 1 {
				conn := rdb.Conn()
				defer conn.Close()
				z.WantError("PING", conn.Ping(z.Ctx()).Err(), nil)
			}
			if call == "Lock" {
				_, err = lock.Lock(outer.Context(z.Ctx()))
			} else {
				err = inner.Unlock(z.Ctx())
			}
			z.WantError(call, err, holdfast.ErrLost)
			z.WantError("the outer hold", outer.Err(), holdfast.ErrLost)
		})
	}
}
