package holds

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tracing"
)

const unconfirmedReleaseWarning = "holdfast: release not confirmed; retrying in the background"

type (
	workFunc = func(context.Context) error
	doFunc   = func(context.Context, workFunc, ...holdfast.AcquireOption) error
)

// doKinds has the Do method of every type that has one. servers is the number of clients
// that it needs.
var doKinds = map[string]struct {
	servers int
	do      func(c []*holdfast.Client) doFunc
}{
	"plain":  {1, func(c []*holdfast.Client) doFunc { return c[0].RLock("orders").Do }},
	"fair":   {1, func(c []*holdfast.Client) doFunc { return c[0].FairLock("orders").Do }},
	"fenced": {1, func(c []*holdfast.Client) doFunc { return c[0].FencedLock("orders").Do }},
	"read":   {1, func(c []*holdfast.Client) doFunc { return c[0].ReadWriteLock("orders").ReadLock().Do }},
	"write":  {1, func(c []*holdfast.Client) doFunc { return c[0].ReadWriteLock("orders").WriteLock().Do }},
	"multi": {2, func(c []*holdfast.Client) doFunc {
		return c[0].MultiLock(c[0].RLock("orders"), c[1].RLock("stock")).Do
	}},
	"quorum": {3, func(c []*holdfast.Client) doFunc { return ordersQuorum(c).Do }},
	"multi with a quorum": {3, func(c []*holdfast.Client) doFunc {
		return c[0].MultiLock(c[0].RLock("stock"), ordersQuorum(c)).Do
	}},
	"semaphore": {1, func(c []*holdfast.Client) doFunc {
		return func(ctx context.Context, fn workFunc, opts ...holdfast.AcquireOption) error {
			return c[0].Semaphore("gpus", holdfast.WithInitialPermits(1)).Do(ctx, 1, fn, opts...)
		}
	}},
	"permit semaphore": {1, func(c []*holdfast.Client) doFunc {
		return func(ctx context.Context, fn workFunc, opts ...holdfast.AcquireOption) error {
			return c[0].PermitSemaphore("gpus", holdfast.WithInitialPermits(1)).Do(ctx, 1, fn, opts...)
		}
	}},
}

// A doFixture has one client for each of its servers. They share a log and metrics.
type doFixture struct {
	*testing.T
	servers []*fixture.Env
	clients []*holdfast.Client
	log     fixture.Log
	metrics *metric.ManualReader
}

func newDoFixture(t *testing.T, servers int) *doFixture {
	f := &doFixture{T: t, metrics: metric.NewManualReader()}
	provider := metric.NewMeterProvider(metric.WithReader(f.metrics))
	for range servers {
		z := fixture.New(t, holdfast.WithLogger(f.log.Logger()), holdfast.WithMeterProvider(provider))
		f.servers, f.clients = append(f.servers, z), append(f.clients, z.Client)
	}
	return f
}

// dropTraffic makes every server unresponsive, or responsive again.
func (f *doFixture) dropTraffic(on bool) {
	for _, z := range f.servers {
		z.Proxy.BlackHole(on)
	}
}

// denyScripts makes every server refuse scripts with NOPERM, or accept them again.
func (f *doFixture) denyScripts(on bool) {
	for _, z := range f.servers {
		z.Exec("ACL", "SETUSER", "default", map[bool]string{true: "-@scripting", false: "+@scripting"}[on])
	}
}

func (f *doFixture) unconfirmedReleases() int64 {
	data := fixture.Collect(f, f.metrics)
	for _, m := range data.ScopeMetrics[0].Metrics {
		if m.Name == tracing.MetricUnconfirmedReleases {
			return m.Data.(metricdata.Sum[int64]).DataPoints[0].Value
		}
	}
	f.Fatalf("got no metric %s, want it from the start", tracing.MetricUnconfirmedReleases)
	return 0
}

// wantOnlyLost fails the test unless err matches ErrLost and nothing that invites a retry.
func wantOnlyLost(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, holdfast.ErrLost) || errors.Is(err, holdfast.ErrUnavailable) || errors.Is(err, holdfast.ErrClosed) {
		t.Errorf("Do: got %v, want an error that matches only ErrLost", err)
	}
}

// If the release fails after the work, Do reports only the result of the work. The
// failure is logged and counted, and the lock is released long before its lease of 30 s
// expires.
func TestDoDoesNotReturnAFailedRelease(t *testing.T) {
	t.Parallel()
	errDeclined := errors.New("card declined")
	for name, kind := range doKinds {
		for _, c := range []struct {
			fault  string
			inject func(*doFixture, bool)
			result error
		}{
			{"no reply", (*doFixture).dropTraffic, nil},
			{"refused", (*doFixture).denyScripts, nil},
			{"no reply after failed work", (*doFixture).dropTraffic, errDeclined},
		} {
			redistest.RunVirtual(t, name+"/"+c.fault, func(t *testing.T) {
				f := newDoFixture(t, kind.servers)
				do := kind.do(f.clients)
				err := do(t.Context(), func(context.Context) error {
					time.Sleep(100 * time.Millisecond) // all members of a quorum have replied
					c.inject(f, true)
					return c.result
				})
				if err != c.result {
					t.Errorf("Do: got %v, want %v", err, c.result)
				}
				if lines := f.log.Lines(t, unconfirmedReleaseWarning); len(lines) != 1 || lines[0]["lock"] == nil || lines[0]["error"] == nil {
					t.Errorf("got warnings %v, want one with the lock and the error", lines)
				}
				if n := f.unconfirmedReleases(); n != 1 {
					t.Errorf("got %d unconfirmed releases, want 1", n)
				}

				c.inject(f, false)
				var direct []*holdfast.Client
				for _, z := range f.servers {
					direct = append(direct, z.DirectClient())
				}
				next := kind.do(direct)
				if name == "read" {
					next = doKinds["write"].do(direct)
				}
				if err := next(t.Context(), func(context.Context) error { return nil }, holdfast.WithWait(15*time.Second)); err != nil {
					t.Errorf("another client after the fault: got %v, want nil", err)
				}
			})
		}
	}
}

// The hold was valid for as long as the work ran, so its expiry during the release is not
// a loss.
func TestDoSucceedsIfTheLeaseExpiresDuringTheRelease(t *testing.T) {
	t.Parallel()
	for name, kind := range doKinds {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			f := newDoFixture(t, kind.servers)
			err := kind.do(f.clients)(t.Context(), func(context.Context) error {
				time.Sleep(9 * time.Second)
				f.dropTraffic(true)
				return nil
			}, holdfast.WithLease(10*time.Second))
			if err != nil {
				t.Errorf("Do: got %v, want nil", err)
			}
		})
	}
}

// Work that outlasts its trust window during an outage is reported as a loss, although no
// reply from Redis shows it. That also applies if Close has already ended the hold with
// ErrClosed.
func TestDoReportsWorkThatOutlastsTheTrustWindowAsLost(t *testing.T) {
	t.Parallel()
	for name, kind := range doKinds {
		for state, closed := range map[string]bool{"open client": false, "closed client": true} {
			redistest.RunVirtual(t, name+"/"+state, func(t *testing.T) {
				f := newDoFixture(t, kind.servers)
				wantOnlyLost(t, kind.do(f.clients)(t.Context(), func(context.Context) error {
					time.Sleep(100 * time.Millisecond)
					for _, client := range f.clients {
						if closed {
							_ = client.Close()
						}
					}
					f.dropTraffic(true)
					time.Sleep(31 * time.Second)
					return nil
				}))
			})
		}
	}
}

// The release of a multi lock finds one member gone and gets no reply for the other. The
// error must not match ErrUnavailable, which would invite the caller to repeat the work.
func TestDoReportsALostMemberAsOnlyALoss(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newDoFixture(t, 2)
		err := doKinds["multi"].do(f.clients)(t.Context(), func(context.Context) error {
			f.servers[0].Exec("DEL", "orders")
			f.servers[1].Proxy.BlackHole(true)
			return nil
		})
		wantOnlyLost(t, err)
		var lockErr *holdfast.LockError
		if !errors.As(err, &lockErr) || !strings.Contains(err.Error(), `member "orders"`) {
			t.Errorf("got %v, want a LockError that names the lost member", err)
		}
		if lines, n := f.log.Lines(t, unconfirmedReleaseWarning), f.unconfirmedReleases(); len(lines) != 1 || n != 1 {
			t.Errorf("got warnings %v and a count of %d, want one of each", lines, n)
		}
	})
}

// Unlike Do, Unlock returns the error of a failed release. The failure is therefore
// counted, but not logged.
func TestUnlockReturnsAFailedRelease(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newDoFixture(t, 1)
		z := f.servers[0]
		hold := z.MustLock(z.Lock)
		f.dropTraffic(true)
		z.WantError("Unlock", hold.Unlock(t.Context()), holdfast.ErrUnavailable)
		if lines, n := f.log.Lines(t, unconfirmedReleaseWarning), f.unconfirmedReleases(); len(lines) != 0 || n != 1 {
			t.Errorf("got warnings %v and a count of %d, want none and 1", lines, n)
		}
	})
}

// An outage during many calls logs one warning immediately and summarizes the others.
func TestFailedReleasesDoNotFloodTheLog(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newDoFixture(t, 1)
		const depth = 50
		var nest func(ctx context.Context, name string) error
		nest = func(ctx context.Context, name string) error {
			if len(name) > depth {
				f.denyScripts(true)
				return nil
			}
			return f.clients[0].RLock(name).Do(ctx, func(ctx context.Context) error { return nest(ctx, name+"x") })
		}
		if err := nest(t.Context(), "x"); err != nil {
			t.Errorf("Do: got %v, want nil", err)
		}
		f.denyScripts(false)
		_ = f.clients[0].Close() // logs the summary
		lines, reported := f.log.Lines(t, unconfirmedReleaseWarning), f.log.CountReported(t, unconfirmedReleaseWarning)
		if len(lines) != 2 || reported != depth {
			t.Errorf("got %d lines for %d releases, want 2 lines for %d", len(lines), reported, depth)
		}
	})
}
