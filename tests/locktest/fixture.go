package locktest

import (
	"context"
	"errors"
	"log/slog"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
)

// A fixture creates the clients and locks of one scenario, and checks their results.
type fixture struct {
	*testing.T
	kind    Kind
	backend Backend
	dials   []func() redis.UniversalClient // one for each server

	ledger  *Ledger         // records the holds of all its locks
	created map[string]bool // the names for which a lock was created

	inFlight *inFlight
}

func newFixture(t *testing.T, kind Kind, backend Backend, dials []func() redis.UniversalClient) *fixture {
	return &fixture{
		T: t, kind: kind, backend: backend, dials: dials, ledger: NewLedger(t), created: map[string]bool{},
		inFlight: &inFlight{done: map[chan struct{}]bool{}},
	}
}

// minLease is the lease in scenarios about expiry, unless the kind needs a longer one. It
// is short, so that renewals and losses occur within a second.
const minLease = 600 * time.Millisecond

// lease returns the lease for scenarios about expiry and renewal.
func (f *fixture) lease() time.Duration { return redistest.Lease(max(f.kind.ExpiryLease, minLease)) }

// withShortLease makes a client's watchdog use f.lease.
func (f *fixture) withShortLease() holdfast.Option { return holdfast.WithWatchdogTimeout(f.lease()) }

var names atomic.Int64

// lockName finds the result of [fixture.name] in a lock's title.
var lockName = regexp.MustCompile(`lock-\d+`)

// name returns a lock name that no other scenario uses.
func (f *fixture) name() string {
	f.Helper()
	return "lock-" + strconv.FormatInt(names.Add(1), 10)
}

// longName returns a name that leaves 16 of the permitted 4,096 bytes for a member's suffix.
func (f *fixture) longName() string {
	name := f.name()
	return name + strings.Repeat("x", 4080-len(f.backend.NamePrefix)-len(name))
}

// needsExclusiveKind skips the scenario if the kind is shared, as a read lock is.
func (f *fixture) needsExclusiveKind() {
	if f.kind.NewConflicting != nil {
		f.Skip("the lock is shared")
	}
}

// onOneServer reports whether all keys are certain to be on the same server.
func (f *fixture) onOneServer() bool {
	rdb := f.dials[0]()
	defer func() { _ = rdb.Close() }()
	_, cluster := rdb.(*redis.ClusterClient)
	return len(f.dials) == 1 && !cluster && !f.backend.Sharded
}

// key returns the key in Redis for a lock name.
func (f *fixture) key(name string) string { return f.backend.KeyPrefix + f.backend.NamePrefix + name }

// needsPubSub skips a scenario about how promptly waiters are woken.
func (f *fixture) needsPubSub() {
	if f.backend.NoPubSub {
		f.Skip("without pub/sub, waiters are woken up to 5 s late")
	}
}

// clients creates one client per server, with new connections, as another process would.
func (f *fixture) clients(opts ...holdfast.Option) (clients []*holdfast.Client) {
	f.Helper()
	timeout := 30 * time.Second
	if simnet.Virtual() {
		timeout = max(f.lease(), f.kind.WatchdogLease)
	}
	opts = append([]holdfast.Option{
		holdfast.WithWatchdogTimeout(timeout),
		holdfast.WithLogger(slog.New(slog.DiscardHandler)),
		holdfast.WithNameMapper(func(name string) string { return f.backend.NamePrefix + name }),
	}, opts...)
	for _, dial := range f.dials {
		rdb := dial()
		if f.backend.Connect != nil {
			dialed := rdb
			f.Cleanup(func() { _ = dialed.Close() })
			rdb = f.backend.Connect(dialed)
		}
		f.inFlight.watch(rdb)
		c, err := holdfast.New(rdb, opts...)
		if err != nil {
			f.Fatal(err)
		}
		f.Cleanup(func() {
			_ = c.Close()
			_ = rdb.Close()
		})
		if f.backend.Prepare != nil {
			f.backend.Prepare(f.T, c, rdb)
		}
		clients = append(clients, c)
	}
	return clients
}

// clientsWithHook is like clients, and adds hook as the last hook of each Redis client.
func (f *fixture) clientsWithHook(hook redis.Hook, opts ...holdfast.Option) []*holdfast.Client {
	f.Helper()
	hooked := *f
	hooked.backend.Connect = func(rdb redis.UniversalClient) redis.UniversalClient {
		if f.backend.Connect != nil {
			rdb = f.backend.Connect(rdb)
		}
		rdb.AddHook(hook)
		return rdb
	}
	return hooked.clients(opts...)
}

// lockOf creates a lock of the given clients, whose holds the ledger checks.
func (f *fixture) lockOf(clients []*holdfast.Client, name string, opts ...holdfast.LockOption) holdfast.Lock {
	return f.ledger.Watch(name, f.newUnwatchedLock(clients, name, opts...))
}

// newUnwatchedLock is lockOf without the ledger.
func (f *fixture) newUnwatchedLock(clients []*holdfast.Client, name string, opts ...holdfast.LockOption) holdfast.Lock {
	names := f.kind.names(name)
	if f.kind.NewConflicting != nil && f.created[name] {
		return f.kind.NewConflicting(clients, names, opts...)
	}
	f.created[name] = true
	return f.kind.New(clients, names, opts...)
}

// lock creates a lock with new clients. It conflicts with the earlier locks of that name.
func (f *fixture) lock(name string, opts ...holdfast.Option) holdfast.Lock {
	f.Helper()
	return f.lockOf(f.clients(opts...), name)
}

// sameKindLock is like lock, but uses the kind under test even if that is shared.
func (f *fixture) sameKindLock(name string) holdfast.Lock {
	f.Helper()
	return f.ledger.Watch(name, f.kind.New(f.clients(), f.kind.names(name)))
}

// countingLock is like lock, and also returns a function that counts its waiting calls.
func (f *fixture) countingLock(name string) (l holdfast.Lock, waiters func() int64) {
	reader := metric.NewManualReader()
	provider := metric.NewMeterProvider(metric.WithReader(reader))
	l = f.lock(name, holdfast.WithMeterProvider(provider))
	return l, func() (n int64) {
		var data metricdata.ResourceMetrics
		if err := reader.Collect(context.Background(), &data); err != nil {
			f.Fatal(err)
		}
		for _, scope := range data.ScopeMetrics {
			for _, m := range scope.Metrics {
				if sum, ok := m.Data.(metricdata.Sum[int64]); ok && m.Name == "holdfast.waiting" {
					for _, point := range sum.DataPoints {
						n += point.Value
					}
				}
			}
		}
		return n
	}
}

// ctx returns a context whose timeout only catches a hang.
func (f *fixture) ctx() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), redistest.HangTimeout)
	f.Cleanup(cancel)
	return ctx
}

// mustLock acquires or fails the test.
func (f *fixture) mustLock(l holdfast.Lock, opts ...holdfast.AcquireOption) holdfast.Hold {
	f.Helper()
	return f.mustLockWith(f.ctx(), l, opts...)
}

// mustLockWith acquires l with ctx, which reenters if ctx belongs to a hold of l.
func (f *fixture) mustLockWith(ctx context.Context, l holdfast.Lock, opts ...holdfast.AcquireOption) holdfast.Hold {
	f.Helper()
	h, err := l.Lock(ctx, opts...)
	if err != nil {
		f.Fatalf("Lock: %v", err)
	}
	f.awaitReplies()
	return h
}

func (f *fixture) mustUnlock(h holdfast.Hold) {
	f.Helper()
	if err := h.Unlock(f.ctx()); err != nil {
		f.Fatalf("Unlock: %v", err)
	}
}

// wantErr checks that err is or wraps target. A nil target requires a nil error.
func (f *fixture) wantErr(op string, err, target error) {
	f.Helper()
	if !errors.Is(err, target) {
		f.Errorf("%s: got error %v, want %v", op, err, target)
	}
}

// wantBusy checks that a single attempt returns ErrNotAcquired.
func (f *fixture) wantBusy(l holdfast.Lock) {
	f.Helper()
	h, err := l.TryLock(f.ctx(), 0, 0)
	f.wantErr("TryLock of a lock that is held", err, holdfast.ErrNotAcquired)
	if h != nil {
		f.mustUnlock(h)
	}
}

// awaitCleanup waits until the lock's members and their queues are gone from Redis.
func (f *fixture) awaitCleanup(name string) {
	f.Helper()
	r := f.inspect(name)
	for _, rdb := range r.servers {
		for _, member := range r.names {
			for _, key := range []string{f.key(member), f.backend.KeyPrefix + keys.Queue(f.backend.NamePrefix+member)} {
				// EXISTS, because a proxy does not search all its servers for KEYS.
				redistest.Eventually(f.T, 5*time.Second, key+" is removed", func() bool {
					n, err := rdb.Exists(f.ctx(), key).Result()
					return n == 0 && err == nil
				})
			}
		}
	}
}

// wantFree checks that a single attempt succeeds once background releases have finished.
func (f *fixture) wantFree(l holdfast.Lock) {
	f.Helper()
	if f.kind.HasFairQueue || f.kind.Group != "" || !simnet.Virtual() {
		f.awaitCleanup(lockName.FindString(l.Name()))
	}
	h, err := l.TryLock(f.ctx(), 0, 0)
	if err != nil {
		f.Errorf("TryLock of a free lock: %v", err)
		return
	}
	f.mustUnlock(h)
}

// await waits for a signal. The bound d applies only in virtual time.
func (f *fixture) await(d time.Duration, what string, signal <-chan struct{}) {
	f.Helper()
	redistest.Await(f, d, what, signal)
}

// A lockCall is a call of Lock in a goroutine. Its result is valid once done is closed.
type lockCall struct {
	done chan struct{}
	hold holdfast.Hold
	err  error
	at   time.Time
}

// lockAsync calls Lock in a goroutine.
func (f *fixture) lockAsync(ctx context.Context, l holdfast.Lock, opts ...holdfast.AcquireOption) *lockCall {
	r := &lockCall{done: make(chan struct{})}
	go func() {
		defer close(r.done)
		r.hold, r.err = l.Lock(ctx, opts...)
		r.at = time.Now()
	}()
	return r
}

// concurrently runs n tasks and stops the test if one fails.
func (f *fixture) concurrently(n int, task func(i int) error) {
	f.Helper()
	var all sync.WaitGroup
	errs := make([]error, n)
	for i := range n {
		all.Go(func() { errs[i] = task(i) })
	}
	all.Wait()
	if err := errors.Join(errs...); err != nil {
		f.Fatal(err)
	}
}

// outlastLease sleeps until a hold with the short lease has had to be renewed.
func (f *fixture) outlastLease() { time.Sleep(f.lease() + f.lease()/10) }

// errAny stands for any error. See anyError.
var errAny = errors.New("any error")

// anyError maps every error to errAny, so that wantErr can require some error.
func anyError(err error) error {
	if err != nil {
		return errAny
	}
	return nil
}

// unlockInGoroutine is mustUnlock for goroutines, which must not call Fatal.
func (f *fixture) unlockInGoroutine(h holdfast.Hold) {
	if err := h.Unlock(f.ctx()); err != nil {
		f.Errorf("Unlock: %v", err)
	}
}
