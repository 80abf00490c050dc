package holds

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tracing"
)

// A lossFixture has clients of three servers that share a log and a metric reader.
type lossFixture struct {
	*fixture.Bubble
	links   [3]*fixture.Link
	clients [3]*holdfast.Client
	log     fixture.Log
	reader  *metric.ManualReader
}

func newLossFixture(v *fixture.Bubble) *lossFixture {
	f := &lossFixture{Bubble: v, reader: metric.NewManualReader()}
	provider := metric.NewMeterProvider(metric.WithReader(f.reader))
	for i := range f.clients {
		if i > 0 {
			v = &fixture.Bubble{T: v.T, Server: miniredis.NewMiniRedis()}
			v.Server.ClockTTL(true)
			v.Cleanup(v.Server.Close)
		}
		f.links[i] = v.NewLink(holdfast.WithLogger(f.log.Logger()), holdfast.WithMeterProvider(provider))
		f.clients[i] = f.links[i].Client
	}
	return f
}

// wantLosses checks holdfast.lost, and that the log reports a loss only if there is one.
func (f *lossFixture) wantLosses(when string, want int64) {
	f.Helper()
	data := fixture.Collect(f, f.reader)
	var got int64
	for _, m := range data.ScopeMetrics[0].Metrics {
		if m.Name == tracing.MetricLost {
			for _, point := range m.Data.(metricdata.Sum[int64]).DataPoints {
				got += point.Value
			}
		}
	}
	if lines := f.log.Lines(f, "holdfast: hold lost"); got != want || (len(lines) > 0) != (want > 0) {
		f.Errorf("%s: got %d losses in the metric and the log lines %v, want %d losses", when, got, lines, want)
	}
}

// withEachFixedLease runs test with a 10 s hold of each kind of lock and semaphore.
func withEachFixedLease(t *testing.T, test func(f *lossFixture, h holdfast.Hold)) {
	const lease = 10 * time.Second
	one := holdfast.WithInitialPermits(1)
	kinds := map[string]func(f *lossFixture) (holdfast.Hold, error){
		"semaphore": func(f *lossFixture) (holdfast.Hold, error) {
			return f.clients[0].Semaphore("gpus", one).TryAcquire(f.Context(), 1, 0, lease)
		},
		"permits": func(f *lossFixture) (holdfast.Hold, error) {
			return f.clients[0].PermitSemaphore("gpus", one).TryAcquire(f.Context(), 1, 0, lease)
		},
		"read": func(f *lossFixture) (holdfast.Hold, error) {
			return f.clients[0].ReadWriteLock("orders").ReadLock().TryLock(f.Context(), 0, lease)
		},
	}
	for kind, lock := range fixture.LockOfKind {
		kinds[kind] = func(f *lossFixture) (holdfast.Hold, error) { return lock(f.clients).TryLock(f.Context(), 0, lease) }
	}
	for kind, acquire := range kinds {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			fixture.InBubble(t, func(v *fixture.Bubble) {
				f := newLossFixture(v)
				h, err := acquire(f)
				if err != nil {
					v.Fatal(err)
				}
				test(f, h)
			})
		})
	}
}

// Another client releases permits with a fixed lease by their IDs. When that lease ends,
// the client that acquired them neither logs nor counts a loss.
func TestPermitsThatAnotherProcessReleasesAreNotReportedAsLost(t *testing.T) {
	t.Parallel()
	fixture.InBubble(t, func(v *fixture.Bubble) {
		f := newLossFixture(v)
		h, err := f.clients[0].PermitSemaphore("gpus", holdfast.WithInitialPermits(2)).
			Acquire(v.Context(), 2, holdfast.WithLease(time.Minute))
		if err != nil {
			v.Fatal(err)
		}
		fixture.WantError(v.T, "Release", v.NewLink().Client.PermitSemaphore("gpus").Release(v.Context(), h.Owner()), nil)
		time.Sleep(2 * time.Minute)
		f.wantLosses("after the lease", 0)
	})
}

// Another client releases one of two permits, and the failover probe finds it gone. The hold
// ends, but the other permit may be in use elsewhere, and must last until its lease ends.
// The loss is reported only if the acquiring program uses the hold.
func TestAPermitThatAnotherProcessReleasesLeavesTheOthersHeld(t *testing.T) {
	t.Parallel()
	fixture.InBubble(t, func(v *fixture.Bubble) {
		f := newLossFixture(v)
		h, err := f.clients[0].PermitSemaphore("gpus", holdfast.WithInitialPermits(2)).
			Acquire(v.Context(), 2, holdfast.WithLease(time.Minute))
		if err != nil {
			v.Fatal(err)
		}
		other, ids := v.NewLink().Client.PermitSemaphore("gpus"), strings.Split(h.Owner(), ",")
		fixture.WantError(v.T, "Release of the first permit", other.Release(v.Context(), ids[0]), nil)
		time.Sleep(30 * time.Second)
		fixture.WantError(v.T, "Release of the second permit", other.Release(v.Context(), ids[1]), nil)
		f.wantLosses("before Unlock", 0)
		if err := h.Unlock(v.Context()); !errors.Is(err, holdfast.ErrLost) || !strings.Contains(err.Error(), "no longer lists") {
			v.Errorf("Unlock: got %v, want ErrLost because the owner is no longer listed", err)
		}
		f.wantLosses("after Unlock", 1)
	})
}

// As above, but Extend finds the permit gone before any probe does.
func TestExtendAfterAnotherProcessReleasedAPermitLeavesTheOthersHeld(t *testing.T) {
	t.Parallel()
	fixture.InBubble(t, func(v *fixture.Bubble) {
		f := newLossFixture(v)
		gpus := f.clients[0].PermitSemaphore("gpus", holdfast.WithInitialPermits(2))
		h, err := gpus.Acquire(v.Context(), 2, holdfast.WithLease(time.Minute))
		fixture.WantError(v.T, "Acquire", err, nil)
		first, second, _ := strings.Cut(h.Owner(), ",")
		other := v.NewLink().Client.PermitSemaphore("gpus")
		fixture.WantError(v.T, "Release of the first permit", other.Release(v.Context(), first), nil)
		fixture.WantError(v.T, "Extend", h.Extend(v.Context(), time.Minute), holdfast.ErrLost)
		time.Sleep(30 * time.Second)
		fixture.WantError(v.T, "Release of the second permit", other.Release(v.Context(), second), nil)
		f.wantLosses("after Extend", 1)
	})
}

// Letting a fixed lease expire is a normal use, so it is neither logged nor counted as a
// loss. A later Unlock or Extend shows that the caller still relied on the hold. That
// call returns ErrLost, and the loss is then reported once.
func TestALeaseThatIsLeftToExpireIsReportedOnlyIfTheHoldIsUsedLater(t *testing.T) {
	t.Parallel()
	for name, use := range map[string]func(h holdfast.Hold) error{
		"Unlock": func(h holdfast.Hold) error { return h.Unlock(context.Background()) },
		"Extend": func(h holdfast.Hold) error { return h.Extend(context.Background(), time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			withEachFixedLease(t, func(f *lossFixture, h holdfast.Hold) {
				time.Sleep(time.Minute)
				fixture.WantError(f.T, "Err", h.Err(), holdfast.ErrLost)
				f.wantLosses("after the lease", 0)
				fixture.WantError(f.T, name, use(h), holdfast.ErrLost)
				f.wantLosses("after "+name, 1)
				_ = h.Unlock(f.Context())
				f.wantLosses("after a further call", 1)
			})
		})
	}
}

// A caller that uses Done or Context relies on the hold, so the expiry of its fixed lease
// is logged and counted as a loss, once.
func TestTheExpiryOfAWatchedHoldIsReportedImmediately(t *testing.T) {
	t.Parallel()
	for name, watch := range map[string]func(h holdfast.Hold) <-chan struct{}{
		"Done":    holdfast.Hold.Done,
		"Context": func(h holdfast.Hold) <-chan struct{} { return h.Context(context.Background()).Done() },
	} {
		t.Run(name, func(t *testing.T) {
			withEachFixedLease(t, func(f *lossFixture, h holdfast.Hold) {
				<-watch(h)
				time.Sleep(time.Millisecond)
				f.wantLosses("after the lease", 1)
				fixture.WantError(f.T, "Unlock", h.Unlock(f.Context()), holdfast.ErrLost)
				f.wantLosses("after Unlock", 1)
			})
		})
	}
}

// These holds end earlier than the caller requested, because their renewals get no reply.
// That is reported as a loss even if the caller never looks at the hold.
func TestAnUnwatchedHoldThatEndsEarlyIsReported(t *testing.T) {
	t.Parallel()
	for name, lease := range map[string]time.Duration{"renewed": 0, "long read lease": time.Hour} {
		t.Run(name, func(t *testing.T) {
			fixture.InBubble(t, func(v *fixture.Bubble) {
				f := newLossFixture(v)
				_, err := f.clients[0].ReadWriteLock("orders").ReadLock().TryLock(v.Context(), 0, lease)
				fixture.WantError(v.T, "TryLock", err, nil)
				f.links[0].DropScripts.Store(true)
				time.Sleep(time.Minute)
				f.wantLosses("after the trust window", 1)
			})
		})
	}
}
