package telemetry

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tracing"
)

// A lossFixture is a client that records its logs, spans and metrics.
type lossFixture struct {
	*fixture.Env
	recorder fixture.Recorder
	log      fixture.Log
	refusal  atomic.Bool // makes Redis refuse the client's scripts
	client   *holdfast.Client
}

func newLossFixture(t *testing.T) *lossFixture {
	f := &lossFixture{Env: fixture.New(t), recorder: fixture.NewRecorder()}
	rdb := f.Dial(f.Server.Addr())
	rdb.AddHook(fixture.CommandHook(func(_ context.Context, cmd redis.Cmder) error {
		if f.refusal.Load() && cmd.Name() == "evalsha" {
			return fixture.ErrorReply("LOADING Redis is loading the dataset in memory")
		}
		return nil
	}))
	f.client = f.NewClient(rdb, f.recorder.Options(holdfast.WithLogger(f.log.Logger()))...)
	return f
}

// wantReason checks that err, the log, the span and the metrics report one loss with the
// given reason and detail.
func (f *lossFixture) wantReason(err error, reason tracing.LossReason, detail string) {
	f.Helper()
	if !errors.Is(err, holdfast.ErrLost) || errors.Is(err, holdfast.ErrUnavailable) || !strings.Contains(err.Error(), detail) {
		f.Errorf("error: got %v, want only ErrLost, with %q", err, detail)
	}
	time.Sleep(time.Second) // the goroutine that ended the hold reports it
	lines := f.log.Lines(f, "holdfast: hold lost")
	if len(lines) == 0 || lines[0]["reason"] != string(reason) || !strings.Contains(fmt.Sprint(lines[0]["detail"]), detail) {
		f.Errorf("log: got %v, want the reason %s and %q", lines, reason, detail)
	}
	span := f.recorder.Ended(f, tracing.SpanHold)[0]
	attributes := attribute.NewSet(span.Attributes()...)
	got, _ := attributes.Value(tracing.AttrLossReason)
	outcome, _ := attributes.Value(tracing.AttrOutcome)
	if got.AsString() != string(reason) || outcome.AsString() != tracing.Expired && !strings.Contains(span.Status().Description, detail) {
		f.Errorf("span: got %q with the status %q, want %s and %q", got.AsString(), span.Status().Description, reason, detail)
	}
	want := map[string]int64{"lease_expired": 0, "max_hold": 0, "key_gone": 0, "force_unlocked": 0, "not_renewed": 0}
	want[string(reason)] = 1
	if got := sums(f.T, f.recorder, tracing.MetricLostByReason, tracing.AttrLossReason); !maps.Equal(got, want) {
		f.Errorf("%s: got %v, want %v", tracing.MetricLostByReason, got, want)
	}
}

// sums returns the values of a counter by one of its attributes, which is "" where it is
// missing.
func sums(t *testing.T, r fixture.Recorder, name string, by attribute.Key) map[string]int64 {
	t.Helper()
	collected := fixture.Collect(t, r.Reader)
	all := map[string]int64{}
	for _, m := range collected.ScopeMetrics[0].Metrics {
		if sum, ok := m.Data.(metricdata.Sum[int64]); ok && m.Name == name {
			for _, point := range sum.DataPoints {
				label := ""
				if value, ok := point.Attributes.Value(by); ok {
					label = value.Emit()
				}
				all[label] += point.Value
			}
		}
	}
	return all
}

func TestALostHoldReportsItsReasonEverywhere(t *testing.T) {
	redistest.QuickRows(t, "(plain|multi),.*")
	t.Parallel()
	flush := func(f *lossFixture) { f.Exec("FLUSHALL") }
	losses := map[string]struct {
		option holdfast.AcquireOption
		cause  func(f *lossFixture)
		waits  bool // for the end of the hold; otherwise Unlock finds the loss
		reason tracing.LossReason
		detail string
	}{
		"fixed lease": {holdfast.WithLease(10 * time.Second), func(*lossFixture) {}, true,
			tracing.LossLeaseExpired, "its fixed lease of 10s expired"},
		"late Unlock": {holdfast.WithLease(10 * time.Second), func(*lossFixture) { time.Sleep(11 * time.Second) }, false,
			tracing.LossLeaseExpired, "its fixed lease of 10s expired"},
		"max hold": {holdfast.WithMaxHold(15 * time.Second), func(*lossFixture) {}, true,
			tracing.LossMaxHold, "it reached its maximum hold time"},
		"gone at a renewal": {holdfast.WithMaxHold(0), flush, true, tracing.LossKeyGone, "its key is gone"},
		"gone at Unlock":    {holdfast.WithLease(time.Minute), flush, false, tracing.LossKeyGone, "its key is gone"},
		"outage before the max hold": {holdfast.WithMaxHold(time.Hour), func(f *lossFixture) { f.refusal.Store(true) }, true,
			tracing.LossNotRenewed, "no renewal was confirmed in time (last error: LOADING"},
	}
	for kind, open := range fixture.Acquirers {
		for name, loss := range losses {
			if kind == "polling" {
				continue // it differs only in how it waits
			}
			redistest.RunVirtual(t, kind+", "+name, func(t *testing.T) {
				f := newLossFixture(t)
				h, err := open(f.client)(f.Ctx(), loss.option)
				if err != nil {
					t.Fatal(err)
				}
				if loss.cause(f); loss.waits {
					ctx := h.Context(context.Background())
					<-ctx.Done()
					if kind != "multi" && (context.Cause(ctx) != holdfast.ErrLost || h.Err() != holdfast.ErrLost) {
						t.Errorf("got the cause %#v and Err %#v, want ErrLost itself", context.Cause(ctx), h.Err())
					}
				}
				f.refusal.Store(false)
				err = h.Unlock(f.Ctx())
				if failure, ok := err.(*holdfast.LockError); !ok || kind != "multi" && failure.Err != holdfast.ErrLost {
					t.Errorf("Unlock: got %#v, want a *LockError with ErrLost itself", err)
				}
				f.wantReason(err, loss.reason, loss.detail)
			})
		}
	}
}

// The holder's own client needs no notification. Another client's reaches a hold that is old
// enough to have a subscription.
func TestAForceUnlockedHoldSaysSo(t *testing.T) {
	t.Parallel()
	for _, kind := range fixture.SingleKinds {
		for _, byOwnClient := range []bool{true, false} {
			redistest.RunVirtual(t, fmt.Sprint(kind.Name, ", own client: ", byOwnClient), func(t *testing.T) {
				f := newLossFixture(t)
				err := kind.Lock(f.client, "orders").Do(context.Background(), func(ctx context.Context) error {
					if byOwnClient {
						_, err := kind.Lock(f.client, "orders").ForceUnlock(f.Ctx())
						return err
					}
					time.Sleep(15 * time.Second)
					_, err := kind.Lock(f.Client, "orders").ForceUnlock(f.Ctx())
					<-ctx.Done()
					return err
				})
				f.wantReason(err, tracing.LossForceUnlocked, "it was force-unlocked")
			})
		}
	}
}

// The notification of a force-unlock also reaches the waiter that has taken over.
func TestTheForceUnlockOfAnEarlierHolderIsNotBlamed(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLossFixture(t)
		h := f.MustLock(f.client.RLock("orders"), holdfast.WithLease(time.Hour))
		time.Sleep(15 * time.Second)
		if n, err := f.RDB.Publish(f.Ctx(), keys.Channel("holdfast_freed"), "orders").Result(); n != 1 {
			t.Fatalf("PUBLISH: got %d receivers, %v, want the holder", n, err)
		}
		time.Sleep(time.Second)
		f.Exec("DEL", "orders")
		f.wantReason(h.Unlock(f.Ctx()), tracing.LossKeyGone, "its key is gone")
	})
}

func TestAnExtendedLeaseIsReportedWithItsNewLength(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		h := v.MustLock(v.NewLink(), holdfast.WithLease(time.Second))
		if err := h.Extend(v.Context(), time.Minute); err != nil {
			v.Fatal(err)
		}
		<-h.Done()
		const want = `extend "orders": holdfast: hold lost: its fixed lease of 1m0s expired`
		if err := h.Extend(v.Context(), time.Hour); err == nil || err.Error() != want {
			v.Errorf("got %v, want %s", err, want)
		}
	})
}

// This covers quorum locks, also within a multi lock.
func TestDoReportsWhyAHoldOnSeveralServersWasLost(t *testing.T) {
	fixture.ForEachKind(t, func(s *fixture.ThreeServers) {
		flush := func() {
			for _, server := range s.Servers {
				server.FlushAll()
			}
		}
		for _, c := range []struct {
			want string
			work func(ctx context.Context)
		}{
			{"its key is gone", func(context.Context) { flush() }},
			{"its key is gone", func(ctx context.Context) { flush(); <-ctx.Done() }},
			{"no renewal was confirmed", func(ctx context.Context) { s.DropScripts(true); <-ctx.Done() }},
		} {
			before := s.Logs.CountReported(s, "holdfast: hold lost")
			err := s.Lock.Do(context.Background(), func(ctx context.Context) error {
				time.Sleep(time.Second) // lets the last member of a quorum join
				c.work(ctx)
				return nil
			})
			if !errors.Is(err, holdfast.ErrLost) || !strings.Contains(err.Error(), c.want) {
				s.Errorf("got %v, want ErrLost with %q", err, c.want)
			}
			s.DropScripts(false)
			time.Sleep(time.Minute)
			if s.Logs.CountReported(s, "holdfast: hold lost") == before {
				s.Errorf("%s: got no log line, want one", c.want)
			}
		}
	})
}

// The notification overtakes the reply to the acquire. No renewal would notice this loss.
func TestAForceUnlockIsDetectedIfItOvertakesTheAcquiresReply(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		z.MustLock(z.Client.RLock("subscribes"))
		time.Sleep(5 * time.Second)
		z.InjectFault(faultproxy.DelayReply(3 * time.Millisecond))
		var forced sync.WaitGroup
		forced.Go(func() {
			time.Sleep(time.Millisecond)
			if freed, err := z.Other.ForceUnlock(z.Ctx()); !freed {
				z.Errorf("ForceUnlock: got false, %v, want true", err)
			}
		})
		h := z.MustLock(z.Lock, holdfast.WithLease(time.Hour))
		forced.Wait()
		time.Sleep(100 * time.Millisecond)
		if err := h.Extend(z.Ctx(), time.Hour); err == nil || !strings.Contains(err.Error(), "it was force-unlocked") {
			z.Errorf("got %v, want a loss by force-unlock", err)
		}
	})
}

// Close ends one member, which stops the renewals of the other. Both report the same
// reason, even if the second belongs to a client that is still open.
func TestMembersThatExpireAfterCloseReportTheTrueReason(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		option holdfast.AcquireOption
		detail string
	}{
		"renewed":     {holdfast.WithMaxHold(0), "client closed"},
		"fixed lease": {holdfast.WithLease(10 * time.Second), "its fixed lease of 10s expired"},
		"max hold":    {holdfast.WithMaxHold(time.Second), "it reached its maximum hold time"},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			for _, sameClient := range []bool{true, false} {
				closed, other := z.NewClient(z.RDB), z.Client
				if sameClient {
					other = closed
				}
				err := closed.MultiLock(closed.RLock("a"), other.RLock("b")).Do(t.Context(), func(context.Context) error {
					_ = closed.Close()
					time.Sleep(time.Minute)
					return nil
				}, c.option)
				if !errors.Is(err, holdfast.ErrLost) || strings.Count(err.Error(), c.detail) != 2 || strings.Contains(err.Error(), "reentry") {
					t.Errorf("same client %v: got %v, want ErrLost with %q for both members", sameClient, err, c.detail)
				}
			}
		})
	}
}
