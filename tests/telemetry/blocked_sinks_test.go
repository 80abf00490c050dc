package telemetry

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel/metric/noop"
	"go.opentelemetry.io/otel/sdk/metric"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tests/internal/hostfault"
	"github.com/holdfast-go/holdfast/tracing"
)

const (
	droppedMessage = "holdfast: telemetry was dropped because its sink was blocked"
	// overBacklog is more than the number of entries from which a queue of package relay
	// may drop.
	overBacklog = 1100
)

// newGate returns a gate that opens when the test's body ends, before its clients close.
func newGate(z *fixture.Env) *hostfault.Gate {
	gate := new(hostfault.Gate)
	context.AfterFunc(z.Context(), gate.Open)
	return gate
}

// dialWithOutage returns a Redis client whose commands fail while down is set.
func dialWithOutage(z *fixture.Env) (rdb *redis.Client, down *atomic.Bool) {
	rdb, down = z.Dial(z.Server.Addr()), new(atomic.Bool)
	rdb.AddHook(fixture.CommandHook(func(context.Context, redis.Cmder) error {
		if down.Load() {
			return redis.ErrPoolTimeout
		}
		return nil
	}))
	return rdb, down
}

// holdMany acquires n locks, and returns the contexts of the holds. It acquires them
// concurrently, so that the requests are batched.
func holdMany(z *fixture.Env, c *holdfast.Client, prefix string, n int, opts ...holdfast.AcquireOption) []context.Context {
	const workers = 100
	work := make([]context.Context, n)
	var running sync.WaitGroup
	for first := range workers {
		running.Go(func() {
			for i := first; i < n; i += workers {
				h, err := c.RLock(fmt.Sprint(prefix, ":", i)).Lock(context.Background(), opts...)
				if err != nil {
					z.Errorf("Lock: %v", err)
					return
				}
				work[i] = h.Context(context.Background())
			}
		})
	}
	if running.Wait(); z.Failed() {
		z.FailNow()
	}
	return work
}

// wantCauses checks the cause of each context. Unlike Hold.Err, that does not read the
// clock, which would hide a stalled watchdog.
func wantCauses(z *fixture.Env, when string, work []context.Context, want error) {
	z.Helper()
	for i, ctx := range work {
		if got := context.Cause(ctx); !errors.Is(got, want) {
			z.Fatalf("%s: got the cause %v for hold %d, want %v", when, got, i, want)
		}
	}
}

// wantSums checks the values of a metric by lock name.
func wantSums(z *fixture.Env, r fixture.Recorder, name string, want map[string]int64) {
	z.Helper()
	if got := sums(z.T, r, name, tracing.AttrName); !maps.Equal(got, want) {
		z.Errorf("%s: got %v, want %v", name, got, want)
	}
}

// These two tests are not parallel, because they count the goroutines of the process.
func TestBlockedSinksDoNotDelayAMassLoss(t *testing.T) {
	redistest.Virtual(t, func(t *testing.T) { loseTwoWaves(fixture.New(t), overBacklog, 100) })
}

func TestBlockedSinksDoNotDelayTheLossOf10000Holds(t *testing.T) {
	redistest.Long(t)
	redistest.Virtual(t, func(t *testing.T) { loseTwoWaves(fixture.New(t), 10_000, 2000) })
}

// loseTwoWaves blocks the logger, the exporter and the meter. The fixed leases of the
// first wave then expire, which fills the queues, and the second wave is lost in an
// outage.
func loseTwoWaves(z *fixture.Env, first, second int) {
	const lease, watchdogTimeout = 10 * time.Second, 9 * time.Second
	var log fixture.Log
	gate, r := newGate(z), fixture.NewRecorder()
	rdb, down := dialWithOutage(z)
	c := z.NewClient(rdb, gate.Logger(log.Logger().Handler()), gate.Exporter(r.Spans),
		gate.Meter(metric.NewMeterProvider(metric.WithReader(r.Reader))), holdfast.WithMetricNames(beforeColon),
		holdfast.WithWatchdogTimeout(watchdogTimeout), fixture.WithoutClientInfo)
	z.MustLock(c.RLock("kept"), holdfast.WithLease(time.Hour))
	renewed := holdMany(z, c, "renewed", second)
	fixed := holdMany(z, c, "fixed", first, holdfast.WithLease(lease))
	goroutines := runtime.NumGoroutine()
	wantBounded := func(when string) {
		z.Helper()
		if blocked, added := gate.Stopped.Load(), runtime.NumGoroutine()-goroutines; blocked != 3 || added > 50 {
			z.Errorf("%s: got %d blocked and %d new goroutines, want one for each sink and few others", when, blocked, added)
		}
	}

	gate.Block()
	time.Sleep(lease)
	wantCauses(z, "after the fixed leases", fixed, holdfast.ErrLost)
	wantBounded("after the first wave")
	time.Sleep(watchdogTimeout)
	wantCauses(z, "before the outage", renewed, nil)
	down.Store(true)
	time.Sleep(watchdogTimeout)
	wantCauses(z, "in the outage", renewed, holdfast.ErrLost)
	wantBounded("after the second wave")
	down.Store(false)
	gate.Open()

	if got := len(r.Ended(z, tracing.SpanHold)); got != first {
		z.Errorf("got %d spans of holds, want only the %d of the first wave", got, first)
	}
	// The meter has been blocked since the first renewal, so the first wave may overflow
	// too.
	dropped := map[any]int{}
	for _, line := range log.Lines(z, droppedMessage) {
		dropped[line["sink"]] += int(line["dropped"].(float64))
	}
	if dropped["spans"] != second || dropped["metrics"] < second || dropped["logs"] != 0 {
		z.Errorf("got the drops %v, want the %d spans and measurements of the second wave", dropped, second)
	}
	wantSums(z, r, tracing.MetricHeld, map[string]int64{"kept": 1, "fixed": 0, "renewed": 0})
	wantSums(z, r, tracing.MetricLost, map[string]int64{"kept": 0, "fixed": int64(first), "renewed": int64(second)})
}

// A spanHook is a span processor that calls onEnd with the name of each span.
type spanHook struct {
	sdktrace.SpanProcessor
	onEnd func(name string)
}

func (h spanHook) OnEnd(span sdktrace.ReadOnlySpan) {
	h.onEnd(span.Name())
	h.SpanProcessor.OnEnd(span)
}

// withSpanHook returns the option for a tracer that calls onEnd, and then reports to r.
func withSpanHook(r fixture.Recorder, onEnd func(name string)) holdfast.Option {
	return holdfast.WithTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spanHook{r.Spans, onEnd})))
}

// Close ends all holds at the same instant, and the exporter then takes its time for
// each.
func TestCloseWaitsForTheSpansOfAWorkingExporter(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		holds int
		delay time.Duration
	}{"healthy": {10, 0}, "slow": {overBacklog, 2 * time.Millisecond}} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			var log fixture.Log
			z, r := fixture.New(t), fixture.NewRecorder()
			c := z.DirectClient(holdfast.WithLogger(log.Logger()), fixture.WithoutClientInfo, withSpanHook(r, func(name string) {
				if name == tracing.SpanHold {
					time.Sleep(row.delay)
				}
			}))
			holdMany(z, c, "job", row.holds)
			time.Sleep(100 * time.Millisecond)
			closed := time.Now()
			z.WantError("Close", c.Close(), nil)
			z.WantWithin(time.Duration(row.holds)*row.delay, "Close", closed)

			// Recorder.Ended would wait for the spans itself.
			spans := slices.DeleteFunc(r.Spans.Ended(), func(s sdktrace.ReadOnlySpan) bool { return s.Name() != tracing.SpanHold })
			if len(spans) != row.holds {
				t.Errorf("got %d spans of holds after Close, want %d", len(spans), row.holds)
			}
			for _, span := range spans {
				if !span.EndTime().Equal(closed) {
					t.Fatalf("got a span that ends %v after its hold, want no delay", span.EndTime().Sub(closed))
				}
			}
			if lines := log.Lines(t, droppedMessage); len(lines) > 0 {
				t.Errorf("got %v, want no drops", lines)
			}
		})
	}
}

func TestCloseWaitsThreeSecondsForBlockedSinks(t *testing.T) {
	t.Parallel()
	for name, sinks := range map[string][]int{"logger": {0}, "exporter": {1}, "meter": {2}, "all": {0, 1, 2}} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			gate := newGate(z)
			all := []holdfast.Option{gate.Logger(slog.DiscardHandler), gate.Exporter(), gate.Meter(noop.NewMeterProvider())}
			var opts []holdfast.Option
			for _, i := range sinks {
				opts = append(opts, all[i])
			}
			c := z.DirectClient(opts...)
			z.MustLock(c.RLock("orders")) // Close logs it, ends its span and records its duration
			gate.Block()
			start, closed := time.Now(), make(chan error, 1)
			go func() { closed <- c.Close() }()
			z.WantError("Close", redistest.Await(t, time.Minute, "Close returns", closed), nil)
			if got := time.Since(start); got != 3*time.Second {
				t.Errorf("got a Close of %v, want 3s", got)
			}
		})
	}
}

func TestABlockedLoggerDoesNotProlongAWaitInAnOutage(t *testing.T) {
	t.Parallel()
	const wait = 15 * time.Second
	for _, kind := range []string{"plain", "multi"} {
		redistest.RunVirtual(t, kind, func(t *testing.T) {
			z := fixture.New(t)
			gate := newGate(z)
			rdb, down := dialWithOutage(z)
			acquire := fixture.Acquirers[kind](z.NewClient(rdb, gate.Logger(slog.DiscardHandler)))
			gate.Block()
			down.Store(true)
			w := z.StartAcquire(acquire, holdfast.WithWait(wait))
			z.Await(wait, "the call returns", w.Done)
			z.WantError("acquire", w.Err, holdfast.ErrUnavailable)
			wantBlocked(z, gate, 1)
		})
	}
}

// wantBlocked checks that n sinks have blocked, without which a test would prove nothing.
func wantBlocked(z *fixture.Env, gate *hostfault.Gate, n int64) {
	z.Helper()
	if got := gate.Stopped.Load(); got != n {
		z.Errorf("got %d blocked goroutines, want %d", got, n)
	}
}

// The exporter is slow for the two spans that Unlock ends. A waiter of the same client
// gets the lock meanwhile, and a second Unlock of the hold returns.
func TestASlowExporterDelaysOnlyTheCallThatEndsTheSpan(t *testing.T) {
	t.Parallel()
	const delay = 5 * time.Second
	for _, kind := range []string{"plain", "fair", "semaphore", "multi"} {
		redistest.RunVirtual(t, kind, func(t *testing.T) {
			z := fixture.New(t)
			acquire := fixture.Acquirers[kind](z.DirectClient(withSpanHook(fixture.NewRecorder(), func(name string) {
				if name != tracing.SpanAcquire {
					time.Sleep(delay)
				}
			})))
			h, w := holdWithWaiter(z, z.Ctx(), acquire)
			start, unlocked := time.Now(), make(chan error, 1)
			go func() { unlocked <- h.Unlock(context.Background()) }()
			z.Await(0, "the waiter has the lock", w.Done)
			if w.Err != nil {
				t.Fatalf("the waiter: %v", w.Err)
			}
			if kind == "plain" && w.Hold.Owner() != h.Owner() {
				t.Errorf("got the owner %s, want a handoff from %s", w.Hold.Owner(), h.Owner())
			}
			z.MustUnlock(h)
			z.WantWithin(0, "the second Unlock", start)
			z.WantError("Unlock", <-unlocked, nil)
			if got := time.Since(start); got < 2*delay {
				t.Errorf("got an Unlock of %v, want it to wait for its two spans", got)
			}
			z.MustUnlock(w.Hold)
		})
	}
}

// holdWithWaiter returns a hold and a call with ctx that waits for it in the same client.
// Redis has just granted the hold after a wait, so Unlock hands a plain lock off.
func holdWithWaiter(z *fixture.Env, ctx context.Context, acquire fixture.AcquireFunc) (holdfast.Hold, *fixture.Waiter) {
	z.Helper()
	previous := z.MustAcquire(acquire)
	first := z.StartAcquire(acquire)
	time.Sleep(100 * time.Millisecond)
	second := z.StartAcquire(func(context.Context, ...holdfast.AcquireOption) (holdfast.Hold, error) { return acquire(ctx) })
	time.Sleep(100 * time.Millisecond)
	go func() { _ = previous.Unlock(context.Background()) }() // it may wait for the exporter
	if z.Await(0, "the first waiter has the lock", first.Done); first.Err != nil {
		z.Fatalf("the first waiter: %v", first.Err)
	}
	return first.Hold, second
}

// Unlock decides whether to hand the lock off without calling the waiter's context.
func TestAWaitersBlockedContextDoesNotDelayUnlock(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"plain", "fair", "semaphore", "multi"} {
		redistest.RunVirtual(t, kind, func(t *testing.T) {
			z := fixture.New(t)
			gate := newGate(z)
			h, w := holdWithWaiter(z, gate.Context(z.Ctx()), fixture.Acquirers[kind](z.Client))
			gate.Block()
			unlocked := make(chan error, 1)
			go func() { unlocked <- h.Unlock(context.Background()) }()
			z.WantError("Unlock", redistest.Await(t, fixture.Slack, "Unlock returns", unlocked), nil)
			gate.Open()
			z.AwaitAndUnlock(0, w)
		})
	}
}

// Both the watchdog and Lead log the end of each term.
func TestLeadIsElectedAgainWhileTheLoggerIsBlocked(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		const lease = 3 * time.Second
		gate := newGate(z)
		lock := z.DirectClient(gate.Logger(slog.DiscardHandler), holdfast.WithWatchdogTimeout(lease)).RLock("orders")
		gate.Block()
		ctx, cancel := context.WithCancel(z.Context())
		defer cancel()
		terms, returned := make(chan context.Context, 10), make(chan error, 1)
		go func() {
			returned <- holdfast.Lead(ctx, lock, func(term context.Context, _ holdfast.Hold) error {
				terms <- term
				<-term.Done()
				return errors.New("interrupted")
			})
		}()
		for range 3 {
			term := redistest.Await(z, 2*time.Second, "a term begins", terms)
			z.Exec("DEL", "orders")
			z.Await(lease/3, "the term's context is done", term.Done())
			z.WantError("its cause", context.Cause(term), holdfast.ErrLost)
		}
		cancel()
		z.WantError("Lead", redistest.Await(z, fixture.Slack, "Lead returns", returned), nil)
		wantBlocked(z, gate, 1)
	})
}

// The first server becomes unavailable. Its client also has a hold with a fixed lease,
// whose expiry shows that this watchdog still runs after it has reported the member's
// loss.
func TestAQuorumHoldThatLosesAMemberIsRenewedWhileSinksAreBlocked(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		const lease = 4 * time.Second
		gate := newGate(z)
		opts := []holdfast.Option{gate.Logger(slog.DiscardHandler), gate.Exporter(), holdfast.WithWatchdogTimeout(lease)}
		others := []*redistest.Server{redistest.Start(z.T), redistest.Start(z.T)}
		rdb, down := dialWithOutage(z)
		c := [3]*holdfast.Client{z.NewClient(rdb, opts...), z.ConnectTo(others[0], opts...), z.ConnectTo(others[1], opts...)}
		quorum := z.MustLock(fixture.LockOfKind["red"](c)).Context(z.Context())
		fixed := z.MustLock(c[0].RLock("stock"), holdfast.WithLease(3*lease)).Context(z.Context())
		time.Sleep(100 * time.Millisecond) // until the last member is acquired
		gate.Block()
		down.Store(true)
		z.Await(3*lease, "the fixed lease expires", fixed.Done())
		time.Sleep(lease)
		z.WantError("the quorum hold", context.Cause(quorum), nil)
		for i, server := range others {
			if n, err := server.Do(z.Ctx(), "EXISTS", "orders").Int(); n != 1 {
				z.Errorf("server %d: got no lock (error %v), want it renewed", i+1, err)
			}
		}
		wantBlocked(z, gate, 2)
	})
}
