package telemetry

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/metric/noop"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tracing"
)

// The most by which a blocked sink may delay a call and a cancellation.
const maxCallDelay, maxCancelDelay = 100 * time.Millisecond, 2 * time.Millisecond

// A slowSinks is a healthy logger, exporter and meter. Each takes a little virtual time, so it
// finishes after any goroutine that does not wait for it. Reading it flushes nothing.
type slowSinks struct {
	mu       sync.Mutex
	recorded []string // log messages, and the names of spans and metrics
}

func (s *slowSinks) record(what string, takes time.Duration) {
	time.Sleep(takes)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recorded = append(s.recorded, what)
}

// want checks that each text is the start of a record.
func (s *slowSinks) want(t testing.TB, when string, texts ...string) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, text := range texts {
		if !slices.ContainsFunc(s.recorded, func(r string) bool { return strings.HasPrefix(r, text) }) {
			t.Errorf("%s: got %q, want %q too", when, s.recorded, text)
		}
	}
}

func (s *slowSinks) wantLoss(t testing.TB, op string, err error) {
	t.Helper()
	if !errors.Is(err, holdfast.ErrLost) {
		t.Errorf("%s: got %v, want ErrLost", op, err)
	}
	s.want(t, "after "+op, lostMessage, tracing.SpanHold, tracing.MetricLost)
}

func (s *slowSinks) options() []holdfast.Option {
	return []holdfast.Option{
		holdfast.WithLogger(slog.New(handlerFunc(func(_ context.Context, r slog.Record) {
			s.record(r.Message, maxCancelDelay/4)
		}))),
		withSpanHook(fixture.NewRecorder(), func(name string) {
			if name == tracing.SpanHold {
				s.record(name, maxCallDelay/4)
			}
		}),
		holdfast.WithMeterProvider(lossMeterProvider{sinks: s}),
	}
}

const lostMessage = "holdfast: hold lost"

// A handlerFunc is a slog.Handler that passes every record to a function.
type handlerFunc func(context.Context, slog.Record)

func (handlerFunc) Enabled(context.Context, slog.Level) bool          { return true }
func (f handlerFunc) Handle(ctx context.Context, r slog.Record) error { f(ctx, r); return nil }
func (f handlerFunc) WithAttrs([]slog.Attr) slog.Handler              { return f }
func (f handlerFunc) WithGroup(string) slog.Handler                   { return f }

// These types report each increase of holdfast.lost to sinks.
type (
	lossMeterProvider struct {
		noop.MeterProvider
		sinks *slowSinks
	}
	lossMeter struct {
		noop.Meter
		sinks *slowSinks
	}
	lossCounter struct {
		noop.Int64Counter
		sinks *slowSinks
	}
)

func (p lossMeterProvider) Meter(string, ...metric.MeterOption) metric.Meter {
	return lossMeter{sinks: p.sinks}
}

func (m lossMeter) Int64Counter(name string, _ ...metric.Int64CounterOption) (metric.Int64Counter, error) {
	if name != tracing.MetricLost {
		return noop.Int64Counter{}, nil
	}
	return lossCounter{sinks: m.sinks}, nil
}

func (c lossCounter) Add(_ context.Context, n int64, _ ...metric.AddOption) {
	if n > 0 {
		c.sinks.record(tracing.MetricLost, maxCallDelay/2)
	}
}

// everyType opens each type of hold. The client that creates a group traces it, and that of its
// first member logs for it, so those are different clients here.
func everyType() map[string]func(c []*holdfast.Client) fixture.AcquireFunc {
	quorum := func(c []*holdfast.Client) holdfast.Lock {
		return c[0].RedLock(c[1].RLock("a"), c[2].RLock("b"), c[3].RLock("c"))
	}
	types := map[string]func(c []*holdfast.Client) fixture.AcquireFunc{
		"quorum": func(c []*holdfast.Client) fixture.AcquireFunc { return quorum(c).Lock },
		"multi with a quorum": func(c []*holdfast.Client) fixture.AcquireFunc {
			return c[0].MultiLock(quorum(c), c[2].RLock("stock")).Lock
		},
	}
	for kind, open := range fixture.Acquirers {
		types[kind] = func(c []*holdfast.Client) fixture.AcquireFunc { return open(c[0]) }
	}
	delete(types, "polling") // it differs only in how it waits
	return types
}

func TestALossIsRecordedBeforeTheProgramCanReact(t *testing.T) {
	t.Parallel()
	type reaction func(z *fixture.Env, s *slowSinks, h holdfast.Hold)
	const lease = 3 * time.Second
	reactions := map[string]struct {
		option holdfast.AcquireOption
		react  reaction
	}{
		"Unlock finds it": {holdfast.WithLease(lease), func(z *fixture.Env, s *slowSinks, h holdfast.Hold) {
			z.Exec("FLUSHALL")
			s.wantLoss(z, "Unlock", h.Unlock(z.Ctx()))
		}},
		"Extend finds it": {holdfast.WithLease(lease), func(z *fixture.Env, s *slowSinks, h holdfast.Hold) {
			z.Exec("FLUSHALL")
			s.wantLoss(z, "Extend", h.Extend(z.Ctx(), lease))
		}},
		"Unlock is late": {holdfast.WithLease(lease), func(z *fixture.Env, s *slowSinks, h holdfast.Hold) {
			time.Sleep(2 * lease)
			s.wantLoss(z, "Unlock", h.Unlock(z.Ctx()))
		}},
		"the context is requested late": {holdfast.WithLease(lease), func(z *fixture.Env, s *slowSinks, h holdfast.Hold) {
			time.Sleep(2 * lease)
			<-h.Context(context.Background()).Done()
			s.want(z, "after the cancellation", lostMessage)
		}},
		"a renewal finds it": {holdfast.WithMaxHold(0), func(z *fixture.Env, s *slowSinks, h holdfast.Hold) {
			z.Exec("FLUSHALL")
			<-h.Context(context.Background()).Done()
			s.want(z, "after the cancellation", lostMessage)
			s.wantLoss(z, "Unlock", h.Unlock(z.Ctx()))
		}},
		"Done is closed": {holdfast.WithLease(lease), func(z *fixture.Env, s *slowSinks, h holdfast.Hold) {
			<-h.Done()
			s.want(z, "after Done", lostMessage)
			s.wantLoss(z, "Extend", h.Extend(z.Ctx(), lease))
		}},
		"another goroutine polls Err": {holdfast.WithLease(lease), func(z *fixture.Env, s *slowSinks, h holdfast.Hold) {
			work := h.Context(context.Background())
			time.Sleep(lease * 98 / 100)
			var polling sync.WaitGroup
			defer polling.Wait()
			polling.Go(func() {
				for h.Err() == nil {
					time.Sleep(maxCancelDelay / 20)
				}
			})
			<-work.Done()
			s.want(z, "after the cancellation", lostMessage)
		}},
	}
	for kind, open := range everyType() {
		redistest.RunVirtual(t, kind, func(t *testing.T) {
			z := fixture.New(t)
			for name, row := range reactions {
				s, failed := new(slowSinks), z.Failed()
				clients := z.Clients(4, s.options()...)
				h := z.MustAcquire(open(clients), row.option)
				time.Sleep(10 * time.Millisecond) // until the last member is acquired
				if row.react(z, s, h); z.Failed() && !failed {
					z.Logf("that was the case %q", name)
				}
				for _, c := range clients {
					_ = c.Close()
				}
				z.Exec("FLUSHALL")
			}
		})
	}
}

func TestDoHasRecordedWhatItReportsOrHides(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"plain", "multi"} {
		redistest.RunVirtual(t, kind, func(t *testing.T) {
			z, s := fixture.New(t), new(slowSinks)
			rdb, down := dialWithOutage(z)
			lock := fixture.ExclusiveLocks[kind](z.NewClient(rdb, s.options()...), "orders")
			s.wantLoss(z, "Do", lock.Do(z.Ctx(), func(context.Context) error { z.Exec("FLUSHALL"); return nil }))

			z.WantError("Do", lock.Do(z.Ctx(), func(context.Context) error { down.Store(true); return nil }), nil)
			s.want(z, "after a failed release", "holdfast: release not confirmed")
			down.Store(false)
		})
	}
}

// The transfer counts as the hold's first Unlock.
func TestAnUnlockAfterAFailedTransferHasRecordedTheLoss(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		s := new(slowSinks)
		h := z.MustLock(z.DirectClient(s.options()...).RLock("orders"))
		z.Exec("FLUSHALL")
		_, err := holdfast.GiveAway(z.Ctx(), h, 0)
		z.MustUnlock(h)
		s.wantLoss(z, "GiveAway and Unlock", err)
	})
}

func TestALeaderHasLoggedWhyItsTermEnded(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		s := new(slowSinks)
		ctx, stop := context.WithCancel(z.Context())
		defer stop()
		lock := z.DirectClient(s.options()...).RLock("orders")
		z.WantError("Lead", holdfast.Lead(ctx, lock, func(term context.Context, _ holdfast.Hold) error {
			z.Exec("FLUSHALL")
			<-term.Done()
			s.want(z, "after the cancellation", lostMessage)
			stop()
			return nil
		}), nil)
		s.want(z, "after Lead", "holdfast: leader election or leader function failed", tracing.SpanHold, tracing.MetricLost)
	})
}

// timeLosses acquires a hold with each function, all at the same instant and with a fixed
// lease. It returns the holds, and for each the time until its context was canceled.
func timeLosses(z *fixture.Env, acquires []fixture.AcquireFunc, lease time.Duration) ([]holdfast.Hold, []time.Duration) {
	holds, canceled := make([]holdfast.Hold, len(acquires)), make([]time.Duration, len(acquires))
	var calls sync.WaitGroup
	for i, acquire := range acquires {
		calls.Go(func() {
			h, err := acquire(context.Background(), holdfast.WithLease(lease))
			if err != nil {
				z.Errorf("acquire: %v", err)
				return
			}
			trustedUntil := h.(interface{ TrustedUntil() time.Time }).TrustedUntil()
			<-h.Context(context.Background()).Done()
			holds[i], canceled[i] = h, time.Since(trustedUntil)
		})
	}
	if calls.Wait(); z.Failed() {
		z.FailNow()
	}
	return holds, canceled
}

func TestABlockedLoggerDelaysACancellationByAtMostHalfOfTheMargin(t *testing.T) {
	t.Parallel()
	for lease, want := range map[time.Duration]time.Duration{
		time.Minute: maxCancelDelay, 8 * time.Millisecond: time.Millisecond,
	} {
		for _, kind := range []string{"plain", "quorum"} {
			redistest.RunVirtual(t, fmt.Sprint(kind, ", ", lease), func(t *testing.T) {
				z := fixture.New(t)
				gate := newGate(z)
				acquire := everyType()[kind](z.Clients(4, gate.Logger(slog.DiscardHandler)))
				z.MustUnlock(z.MustAcquire(acquire)) // connects
				time.Sleep(time.Second)
				gate.Block()
				if _, delays := timeLosses(z, []fixture.AcquireFunc{acquire}, lease); delays[0] != want {
					z.Errorf("got a delay of %v, want %v", delays[0], want)
				}
			})
		}
	}
}

func TestAMassLossDoesNotMultiplyTheDelaysOfABlockedLogger(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) { loseManyBehindBlockedLoggers(fixture.New(t), 100) })
}

func TestTheLossOf10000HoldsDoesNotMultiplyTheDelaysOfABlockedLogger(t *testing.T) {
	t.Parallel()
	redistest.Long(t)
	redistest.Virtual(t, func(t *testing.T) { loseManyBehindBlockedLoggers(fixture.New(t), 10_000) })
}

// loseManyBehindBlockedLoggers loses n holds of one client. A few are multi locks for which
// other clients log, so that its watchdog meets several blocked loggers.
func loseManyBehindBlockedLoggers(z *fixture.Env, n int) {
	gate := newGate(z)
	clients := z.Clients(5, gate.Logger(slog.DiscardHandler))
	var acquires []fixture.AcquireFunc
	for i := range n {
		var lock holdfast.Lock = clients[0].RLock(fmt.Sprint("orders:", i))
		if 0 < i && i < len(clients) {
			lock = clients[0].MultiLock(clients[i].RLock(fmt.Sprint("stock:", i)), lock)
		}
		acquires = append(acquires, lock.Lock)
	}
	gate.Block()
	holds, delays := timeLosses(z, acquires, time.Minute)
	if got := slices.Max(delays); got != maxCancelDelay {
		z.Errorf("got cancellations up to %v late, want %v", got, maxCancelDelay)
	}
	time.Sleep(time.Minute / 100) // after the leases, Unlock sends nothing
	start := time.Now()
	for _, h := range holds {
		z.WantError("Unlock", h.Unlock(context.Background()), holdfast.ErrLost)
	}
	if got := time.Since(start); got > maxCallDelay {
		z.Errorf("got %v for all calls of Unlock, want at most %v", got, maxCallDelay)
	}
	wantBlocked(z, gate, int64(len(clients)))
}

func TestBlockedSinksDelayTheReportOfALossBy100ms(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		gate := newGate(z)
		c := z.DirectClient(gate.Logger(slog.DiscardHandler), gate.Exporter(), gate.Meter(noop.NewMeterProvider()))
		z.MustUnlock(z.MustLock(c.RLock("orders"))) // a later change of the pool would need a witness
		first, second := z.MustLock(c.RLock("orders")), z.MustLock(c.RLock("stock"))
		z.Exec("FLUSHALL")
		gate.Block()
		for i, h := range []holdfast.Hold{first, second} {
			start, want := time.Now(), redistest.RoundTrip
			if i == 0 {
				want += maxCallDelay
			}
			z.WantError("Extend", h.Extend(z.Ctx(), time.Minute), holdfast.ErrLost)
			if got := time.Since(start); got != want {
				z.Errorf("loss %d: got an Extend of %v, want %v", i+1, got, want)
			}
		}
	})
}

// The second warning is held back by the rate limit, and must keep its own trace.
func TestTheWarningAboutALossCarriesItsTrace(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"plain", "multi"} {
		redistest.RunVirtual(t, kind, func(t *testing.T) {
			type requestKey struct{}
			z, r := fixture.New(t), fixture.NewRecorder()
			var log fixture.Log
			var inContext []trace.SpanContext
			lock := fixture.ExclusiveLocks[kind](z.DirectClient(r.Options(holdfast.WithLogger(slog.New(handlerFunc(
				func(ctx context.Context, record slog.Record) {
					if ctx.Value(requestKey{}) != nil {
						z.Error("got the request's context in the logger, want only its span")
					}
					inContext = append(inContext, trace.SpanContextFromContext(ctx))
					_ = log.Logger().Handler().Handle(ctx, record)
				}))))...), "orders")
			for range 2 {
				request := context.WithValue(z.Ctx(), requestKey{}, true)
				z.WantError("Do", lock.Do(request, func(context.Context) error { z.Exec("FLUSHALL"); return nil }), holdfast.ErrLost)
			}
			time.Sleep(5 * time.Second)

			lines, spans := log.Lines(z, lostMessage), r.Ended(z, tracing.SpanHold)
			if len(lines) != 2 {
				z.Fatalf("got %v, want two warnings", lines)
			}
			for i, line := range lines {
				want := spans[i].SpanContext()
				if line["trace"] != want.TraceID().String() || !inContext[i].Equal(want) {
					z.Errorf("got %v with the span %v, want the span %v", line, inContext[i], want)
				}
			}
		})
	}
}

func TestTheWarningAboutAnUntracedLossHasNoTrace(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		var log fixture.Log
		lock := z.DirectClient(holdfast.WithLogger(log.Logger()), holdfast.WithMeterProvider(noop.NewMeterProvider())).RLock("orders")
		z.WantError("Do", lock.Do(z.Ctx(), func(context.Context) error { z.Exec("FLUSHALL"); return nil }), holdfast.ErrLost)
		if lines := log.Lines(z, lostMessage); len(lines) != 1 || lines[0]["trace"] != nil {
			z.Errorf("got %v, want one warning without a trace", lines)
		}
	})
}
