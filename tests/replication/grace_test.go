package replication

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tracing"
)

// losses are the ways in which a server loses locks. Each takes a copy of the server's state,
// and returns the function that loses everything since then.
var losses = map[string]func(s *switchover) (lose func()){
	"promotion": func(s *switchover) func() {
		s.promote()
		return s.moveEndpoint
	},
	"stale snapshot": func(s *switchover) func() {
		s.Exec("SAVE")
		return func() { restart(s.Env) }
	},
	"empty restart": func(s *switchover) func() { return func() { restart(s.Env) } },
	"flush":         func(s *switchover) func() { return func() { s.Exec("FLUSHALL") } },
}

func restart(z *fixture.Env) {
	z.Helper()
	if err := z.Server.Restart(); err != nil {
		z.Fatal(err)
	}
}

// useServer lets a client see the server's epoch.
func useServer(z *fixture.Env, c *holdfast.Client) *holdfast.Client {
	z.Helper()
	z.MustUnlock(z.MustLock(c.RLock("unrelated")))
	return c
}

// wantGrace fails the test unless a single attempt succeeds after one grace period, and first has
// ended by then. first may be nil.
func wantGrace(z *fixture.Env, first holdfast.Hold, contend fixture.AcquireFunc) {
	z.Helper()
	start := time.Now()
	second := z.MustAcquire(contend, fixture.SingleAttempt)
	if took := time.Since(start); took < fixture.Grace-time.Second || took > fixture.Grace+fixture.Slack {
		z.Errorf("acquired after %v, want a grace period of %v", took, fixture.Grace)
	}
	if first != nil {
		z.WantError("the first hold", first.Err(), holdfast.ErrLost)
	}
	z.MustUnlock(second)
}

// wantNoGrace fails the test unless c acquires a free lock immediately.
func wantNoGrace(z *fixture.Env, c *holdfast.Client) {
	z.Helper()
	start := time.Now()
	useServer(z, c)
	z.WantWithin(0, "a free lock", start)
}

// The contender is in use, and tries immediately, before the holder has had time to notice.
func TestALostLockIsGrantedOnlyAfterItsHolderHasNoticed(t *testing.T) {
	t.Parallel()
	for loss, prepare := range losses {
		for _, kind := range switchoverKinds() {
			redistest.RunVirtual(t, loss+"/"+kind.name, func(t *testing.T) {
				s := newSwitchoverWith(t)
				holder, rival := useServer(s.Env, s.newProcess()), useServer(s.Env, s.newProcess())
				lose := prepare(s)
				first := s.must(kind.hold(s.Ctx(), holder))
				useServer(s.Env, rival)
				lose()
				wantGrace(s.Env, first, func(ctx context.Context, _ ...holdfast.AcquireOption) (holdfast.Hold, error) {
					return kind.contend(ctx, rival)
				})
			})
		}
	}
}

// A new process has no memory, so the marker is its only evidence. A job that tries once must
// still run.
func TestASingleAttemptOfANewProcessWaitsForTheGracePeriod(t *testing.T) {
	t.Parallel()
	for name, open := range allAcquirers() {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			s := newSwitchoverWith(t)
			useServer(s.Env, s.newProcess())
			losses["promotion"](s)()
			wantGrace(s.Env, nil, open(s.newProcess()))
			wantNoGrace(s.Env, s.newProcess())
		})
	}
}

// A fixed lease sends no renewals, and this one is far older than a replica would lag.
func TestAnOldHoldNoticesALoss(t *testing.T) {
	t.Parallel()
	for _, loss := range []string{"empty restart", "flush"} {
		redistest.RunVirtual(t, loss, func(t *testing.T) {
			s := newSwitchoverWith(t)
			holder := s.NewClient(s.Dial(s.Proxy.Addr()), fixture.WithoutClientInfo)
			first := s.MustLock(holder.RLock("orders"), holdfast.WithLease(time.Hour))
			time.Sleep(3 * time.Minute)
			rival := useServer(s.Env, s.newProcess())
			losses[loss](s)()
			wantGrace(s.Env, first, rival.RLock("orders").Lock)
		})
	}
}

// The old master's reply to an extension arrives after the hold has been verified on the new one.
// The holder's newer locks are all intact, so a sample of those would not show the loss.
func TestAnExtensionThatIsConfirmedLateIsVerifiedAgain(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchoverWith(t)
		rdb, reply := s.Dial(s.Proxy.Addr()), make(chan struct{})
		var once sync.Once
		rdb.AddHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) (err error) {
			if !strings.Contains(fmt.Sprint(cmds[0].Args()), " 60000 ") || cmds[0].Args()[3] != "orders" {
				return send()
			}
			first := false
			if once.Do(func() { first = true }); !first {
				time.Sleep(time.Minute) // a duplicate would extend the lock on the new master
				return errors.New("dropped")
			}
			err = send()
			<-reply
			return err
		}))
		holder := s.NewClient(rdb)
		h := s.MustLock(holder.RLock("orders"), holdfast.WithLease(10*time.Second))
		s.LockAll(holder, fixture.NumberedNames("newer:%d", 20))
		time.Sleep(1200 * time.Millisecond)
		s.promote()
		time.AfterFunc(10*time.Millisecond, s.moveEndpoint)
		time.AfterFunc(2500*time.Millisecond, func() { close(reply) })
		s.WantError("Extend", h.Extend(s.Ctx(), time.Minute), nil)
		time.Sleep(time.Second)
		if ttl := s.TTL(); ttl < 55*time.Second {
			t.Errorf("got a TTL of %v, want the rest of the minute", ttl)
		}
		time.Sleep(time.Minute)
	})
}

// The acquire succeeds on the new master, but the reply to its check does not arrive.
func TestAGrantWhoseCheckIsLostIsNotTrusted(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchoverWith(t)
		var lose atomic.Bool
		rdb := s.Dial(s.Proxy.Addr())
		rdb.AddHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
			err, check := send(), cmds[len(cmds)-1]
			if len(cmds) > 1 && lose.CompareAndSwap(true, false) {
				check.(interface{ SetVal(any) }).SetVal(nil)
				check.SetErr(io.EOF)
				return io.EOF
			}
			return err
		}))
		rival := useServer(s.Env, s.NewClient(rdb))
		losses["promotion"](s)()
		_, err := rival.RLock("orders").IsLocked(s.Ctx()) // loads the scripts
		s.WantError("IsLocked", err, nil)
		lose.Store(true)
		wantGrace(s.Env, nil, rival.RLock("orders").Lock)
	})
}

// Only new locks pause. A call that cannot wait for the end explains that, as do the log and the
// span, and the log announces the end only when locks work.
func TestAGracePeriodIsExplainedAndStopsOnlyNewLocks(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchoverWith(t)
		var log fixture.Log
		r := fixture.NewRecorder()
		client := s.NewClient(s.Dial(s.Proxy.Addr()), r.Options(holdfast.WithLogger(log.Logger()))...)
		lock := client.RLock("kept")
		kept := s.MustLock(lock)
		losses["promotion"](s)()
		start := time.Now()

		_, err := withTimeout(client.RLock("orders").Lock, 4*time.Second)(s.Ctx(), holdfast.WithWait(2*time.Second))
		end := start.Add(fixture.Grace)
		wantUnavailable(s.Env, "a limited wait", err, "failover grace period", end.Format("until 15:04:05"), "s left")
		inner, err := lock.Lock(kept.Context(s.Ctx()))
		s.MustUnlock(s.must(inner, err))
		s.WantError("Extend", kept.Extend(s.Ctx(), time.Minute), nil)
		s.WantError("a rate limiter", client.RateLimiter("api", 1, time.Second).Acquire(s.Ctx(), 1), nil)
		s.MustUnlock(kept)
		short, cancel := context.WithTimeout(s.Ctx(), time.Second)
		defer cancel()
		_, tooShort := client.RLock("orders").TryLock(short, 0, 0)
		wantUnavailable(s.Env, "a single attempt with a deadline", tooShort, "failover grace period")
		s.WantWithin(2*time.Second, "these calls", start)
		s.WantError("Check", client.Check(s.Ctx()), nil)
		if text := log.Text(t); strings.Count(text, "new locks wait for the failover grace period") != 1 ||
			!strings.Contains(text, "no new lock is granted yet") || strings.Contains(text, "available again") {
			t.Errorf("during the grace period: got the log\n%swant its start once, a warning of Check, and no recovery", text)
		}

		s.MustUnlock(s.MustLock(client.RLock("orders")))
		if text := log.Text(t); !strings.Contains(text, "available again") {
			t.Errorf("afterward: got the log\n%swant the recovery", text)
		}
		spans := r.Ended(t, tracing.SpanAcquire)
		var got []string
		for _, kv := range spans[len(spans)-1].Attributes() {
			got = append(got, string(kv.Key)+"="+kv.Value.Emit())
		}
		if want := string(tracing.AttrGraceEnd) + "=" + end.UTC().Format("2006-01-02T15:04:05"); !strings.Contains(fmt.Sprint(got), want) {
			t.Errorf("got the attributes %v, want %s", got, want)
		}
	})
}

// Each refusal gives the client an estimate of the end, which is late by the delay of that reply.
// The waiter follows the latest one, so it acquires before the estimate that was logged.
func TestTheLogEndsAGracePeriodWhoseFirstEstimateWasLate(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchoverWith(t)
		var log fixture.Log
		lock := s.NewClient(s.Dial(s.Proxy.Addr()), holdfast.WithLogger(log.Logger())).RLock("orders")
		s.MustUnlock(s.MustLock(lock))
		losses["promotion"](s)()
		start := time.Now()
		s.Proxy.Decide(func(faultproxy.Command) faultproxy.Decision {
			if time.Since(start) < 500*time.Millisecond {
				return faultproxy.DelayReply(10 * time.Millisecond)
			}
			return faultproxy.Pass
		})
		s.MustLock(lock)
		if got := len(log.Lines(t, "holdfast: Redis is available again")); got != 1 {
			t.Errorf("got the log\n%swant the recovery once", log.Text(t))
		}
	})
}

// The old master's late reply shows no recovery delay, and the next renewal succeeds.
func TestALateReplyOfTheOldMasterDoesNotEndARecoveryDelayInTheLog(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchoverWith(t)
		var log fixture.Log
		rdb := s.Dial(s.Proxy.Addr())
		rdb.AddHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
			if strings.Contains(fmt.Sprint(cmds), "delayed") {
				defer time.Sleep(20 * time.Millisecond)
			}
			return send()
		}))
		client := s.NewClient(rdb, holdfast.WithLogger(log.Logger()),
			holdfast.WithRecoveryDelay(5*time.Second), holdfast.WithWatchdogTimeout(3*time.Second))
		s.MustLock(client.RLock("kept"))
		time.Sleep(time.Minute) // a new server begins with a recovery delay too
		before := len(log.Lines(t, "holdfast: Redis is available again"))
		s.StartAcquire(client.RLock("delayed").Lock)
		time.Sleep(time.Millisecond)
		losses["promotion"](s)()
		s.StartAcquire(client.RLock("orders").Lock)
		if time.Sleep(4 * time.Second); len(log.Lines(t, "holdfast: Redis is available again")) != before {
			t.Errorf("got the log\n%swant no second recovery yet", log.Text(t))
		}
	})
}

// A release is the first command that succeeds after an outage. The server has not yet been
// checked, and turns out to be in a grace period.
func TestAReleaseDoesNotEndAnOutageInTheLog(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchoverWith(t)
		var log fixture.Log
		client := s.NewClient(s.Dial(s.Proxy.Addr()), holdfast.WithLogger(log.Logger()))
		kept := s.MustLock(client.RLock("kept"))
		s.promote()
		s.WantError("refusing connections", s.Proxy.Refuse(true), nil)
		s.Proxy.KillAll()
		_, err := client.RLock("orders").TryLock(s.Ctx(), 2*time.Second, 0)
		s.WantError("TryLock", err, holdfast.ErrUnavailable)
		s.WantError("accepting connections", s.Proxy.Refuse(false), nil)
		s.Proxy.Redirect(s.successor.Addr())
		s.MustUnlock(kept)
		if text := log.Text(t); !strings.Contains(text, "is unavailable") || strings.Contains(text, "available again") {
			t.Errorf("got the log\n%swant an outage without its end", text)
		}
	})
}

// Each waiter has its own client, so each would find the grace period with its own attempt. Half
// of them arrive during that period.
func TestFairOrderSurvivesAGracePeriod(t *testing.T) {
	t.Parallel()
	for _, lease := range []time.Duration{300 * time.Millisecond, time.Minute} {
		redistest.RunVirtual(t, lease.String(), func(t *testing.T) {
			s := newSwitchoverWith(t)
			first := s.MustLock(s.newProcess().FairLock("orders"))
			var wg sync.WaitGroup
			var mu sync.Mutex
			var order []int
			enqueue := func(numbers ...int) {
				for _, n := range numbers {
					lock := s.newProcess().FairLock("orders")
					wg.Go(func() {
						s.WantError("Do", lock.Do(s.Ctx(), func(context.Context) error {
							mu.Lock()
							defer mu.Unlock()
							order = append(order, n)
							return nil
						}, holdfast.WithLease(lease)), nil)
					})
					time.Sleep(130 * time.Millisecond)
				}
			}
			enqueue(1, 2, 3, 4)
			losses["promotion"](s)()
			start := time.Now()
			s.MustUnlock(first)
			time.Sleep(2 * time.Second)
			enqueue(5, 6, 7, 8)
			_, err := withTimeout(s.newProcess().FairLock("orders").Lock, 100*time.Millisecond)(s.Ctx())
			wantUnavailable(s.Env, "a wait that ends in the queue", err, "failover grace period")
			wg.Wait()
			if want := []int{1, 2, 3, 4, 5, 6, 7, 8}; !slices.Equal(order, want) {
				t.Errorf("got the order %v, want %v", order, want)
			}
			s.WantWithin(fixture.Grace+time.Second, "all turns", start)
			s.Server.AwaitCleanup(t, "*orders*")
		})
	}
}

// While they wait, the callers send a few witnesses and no acquires. Then each needs one attempt.
func TestTheWaitersOfAGracePeriodCauseNoBacklog(t *testing.T) {
	t.Parallel()
	const names = 1000
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchoverWith(t)
		client := useServer(s.Env, s.newProcess())
		losses["promotion"](s)()
		start := time.Now()
		_, err := withTimeout(client.RLock("orders").Lock, 100*time.Millisecond)(s.Ctx())
		s.WantError("the call that starts it", err, holdfast.ErrUnavailable)
		before := s.RequestCount()
		var waiters []*fixture.Waiter
		for _, name := range fixture.NumberedNames("job:%d", names) {
			waiters = append(waiters, s.StartAcquire(client.RLock(name).Lock))
		}
		time.Sleep(time.Until(start.Add(fixture.Grace - 100*time.Millisecond)))
		if got := s.RequestCount() - before; got > names/4 {
			t.Errorf("got %d requests during the grace period, want far fewer than the %d waiters", got, names)
		}
		for _, w := range waiters {
			s.Await(time.Second, "a waiter has its lock", w.Done)
			if took := w.At.Sub(start); w.Err != nil || took > fixture.Grace+50*time.Millisecond {
				t.Fatalf("got %v after %v, want the lock when the grace period ends", w.Err, took)
			}
		}
	})
}

// A quorum hold is the only possible holder, so it need not wait to restore a member.
func TestAQuorumHoldRestoresAMemberDuringItsGracePeriod(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		lease := holdfast.WithRenewedLease(3 * time.Second)
		member := func() holdfast.Lock { return z.ConnectTo(redistest.Start(t)).RLock("orders", lease) }
		z.MustLock(z.Client.RedLock(z.Client.RLock("orders", lease), member(), member()))
		time.Sleep(2 * time.Second)
		z.Exec("FLUSHALL")
		redistest.Eventually(t, fixture.Grace-2*time.Second, "the member is restored", func() bool { return z.Exists("orders") })
	})
}

// WithReplicaAcks alone has its own pipeline, which must check the epoch too.
func TestAcknowledgementsAloneHaveAGracePeriod(t *testing.T) {
	t.Parallel()
	z := fixture.NewReplicated(t)
	opts := []holdfast.Option{fixture.WithAck, holdfast.WithFailoverGrace(time.Hour)}
	client := useServer(z.Env, z.ConnectTo(z.Server, opts...))
	useServer(z.Env, z.ConnectTo(z.Server, opts...))
	useServer(z.Env, client)
	z.Exec("FLUSHALL")
	_, err := client.RLock("orders").Lock(z.Ctx(), fixture.SingleAttempt)
	wantUnavailable(z.Env, "after a flush", err, "failover grace period")
	z.WantError("a rate limiter", client.RateLimiter("api", 1, time.Second).Acquire(z.Ctx(), 1), nil)
	z.Server.AwaitCleanup(t, "orders")
}
