// Package locktest is the one suite of promises: what every lock kind must do on
// every backend that it can be on. A kind's own promises stand beside it in its own package.
//
// A single server runs in virtual time, where the suite also asserts durations.
// Clusters and Sentinel run in real time, where it asserts order and eventual state.
// In both, a [Ledger] fails the test if two owners trust one lock at the same time.
package locktest

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"regexp"
	"strings"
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

// A Kind is a lock kind under test.
type Kind struct {
	Name string
	New  func(clients []*holdfast.Client, names []string, opts ...holdfast.LockOption) holdfast.Lock // opts are of each member

	// Other makes a lock that excludes the kind's: of a lock that several may have at once. Each promise has one of the kind and, from
	// the second client on, these. nil: the kind excludes itself.
	Other func(clients []*holdfast.Client, names []string, opts ...holdfast.LockOption) holdfast.Lock

	Servers int                        // each with a client of its own; 0: one
	Group   string                     // "multi" or "red": the lock is one of several members
	Elects  bool                       // there is a quorum lock in it, if it is not one itself
	Names   func(name string) []string // of the members, or of one on all servers; nil: the name itself
	Title   func(name string) string   // what a lock calls itself; nil: the group and its names
	Lease   time.Duration              // of the watchdog, where a promise sees leases end; 0: the suite's
	Calm    time.Duration              // of the watchdog elsewhere: members have longer to answer then; 0: the same
	Channel string                     // on which a release is told; "": the plain lock's
	Stays   bool                       // its holds are neither kept after Unlock nor given away
	Queues  bool                       // its waiters stand in a queue in Redis, and are out of it within a second once they have left
}

// short is a lease that can just be held: several locks take several answers.
func (k Kind) short() time.Duration {
	if k.Group == "" {
		return 100 * time.Millisecond
	}
	return 500 * time.Millisecond
}

// quorum tells whether a majority is enough. Then those who meet may split the members
// among them, so that nobody has a lock that is free; and nobody waits in line.
func (k Kind) quorum() bool { return k.Group == "red" }

func (k Kind) names(name string) []string {
	if k.Names == nil {
		return []string{name}
	}
	return k.Names(name)
}

// title is what a lock calls itself.
func (k Kind) title(name string) string {
	if k.Title != nil {
		return k.Title(name)
	}
	if k.Group == "" {
		return name
	}
	names := k.names(name)
	for len(names) < k.Servers {
		names = append(names, names[0])
	}
	return k.Group + "(" + strings.Join(names, ", ") + ")"
}

// A Backend is where the suite runs: it dials a server that is there for one test.
type Backend struct {
	Name  string
	Start func(t *testing.T) (dial func() redis.UniversalClient)

	// Virtual runs each promise in virtual time, with its own servers.
	Virtual bool

	// Deploy starts servers of which one takes over from another; nil: they do not.
	Deploy func(t *testing.T) Deployment

	// Connect derives the Redis client for holdfast from a dialed one, which the suite
	// also uses to inspect keys. It may add a hook or log in as another user. Optional.
	Connect func(rdb redis.UniversalClient) redis.UniversalClient

	// Prepare is called with each new client. Optional.
	Prepare func(t *testing.T, c *holdfast.Client, rdb redis.UniversalClient)

	NamePrefix string // added by the name mapper
	KeyPrefix  string // added to keys, but not to channels, by the hook of Connect
	Sharded    bool   // there is a sharding proxy
	NoPubSub   bool   // SUBSCRIBE is not supported
	NoQueue    bool   // the commands of the advisory queue are forbidden
}

// Run runs every promise for one kind on one backend.
func Run(t *testing.T, kind Kind, backend Backend) { run(t, kind, backend, promises) }

func run(t *testing.T, kind Kind, backend Backend, promises []promise) {
	start := func(t *testing.T) (dials []func() redis.UniversalClient) {
		for range max(kind.Servers, 1) {
			dials = append(dials, backend.Start(t))
		}
		return dials
	}
	if backend.Virtual {
		for _, p := range promises {
			redistest.RunVirtual(t, p.name, func(t *testing.T) { p.test(newBed(t, kind, backend, start(t))) })
		}
		return
	}
	dials := start(t)
	for _, p := range promises {
		t.Run(p.name, func(t *testing.T) {
			t.Parallel()
			p.test(newBed(t, kind, backend, dials))
		})
	}
	if backend.Deploy == nil {
		return
	}
	t.Run("a hold goes on through a failover, and who waits waits on", func(t *testing.T) {
		redistest.Long(t)
		t.Parallel()
		d := backend.Deploy(t) // its own: the failover would be in the way of the other promises
		goesOn(newBed(t, kind, backend, []func() redis.UniversalClient{d.Dial}), d.Failover)
	})
}

type promise struct {
	name string
	test func(b *bed)
}

var promises = concat(exclusion, batching, holding, waiting, refusing, uses)

func concat(lists ...[]promise) (all []promise) {
	for _, l := range lists {
		all = append(all, l...)
	}
	return all
}

// A bed is the test bed of one promise.
type bed struct {
	*testing.T
	kind    Kind
	backend Backend
	dials   []func() redis.UniversalClient // one for each server

	ledger *Ledger         // of all its locks
	made   map[string]bool // whether there is a lock of that name already
}

func newBed(t *testing.T, kind Kind, backend Backend, dials []func() redis.UniversalClient) *bed {
	return &bed{T: t, kind: kind, backend: backend, dials: dials, ledger: NewLedger(t), made: map[string]bool{}}
}

// lease is what the watchdog of a bed's clients renews if the kind needs no longer one: short, so
// that renewals and losses show within a second.
const lease = 600 * time.Millisecond

func (b *bed) lease() time.Duration { return redistest.Lease(max(b.kind.Lease, lease)) }

// ends has the watchdog's lease be so short that the promise sees it end.
func (b *bed) ends() holdfast.Option { return holdfast.WithWatchdogTimeout(b.lease()) }

var names atomic.Int64

// lockName finds the result of [bed.name] in a lock's title.
var lockName = regexp.MustCompile(`lock-\d+`)

// name returns a lock name that no other promise uses.
func (b *bed) name() string {
	b.Helper()
	return "lock-" + itoa(names.Add(1))
}

func itoa(n int64) string {
	if n < 10 {
		return string(rune('0' + n))
	}
	return itoa(n/10) + itoa(n%10)
}

// alone skips a promise about callers of one lock that exclude each other, where they do not.
func (b *bed) alone() {
	if b.kind.Other != nil {
		b.Skip("several may have it")
	}
}

// oneServer tells whether all keys are on one server for sure.
func (b *bed) oneServer() bool {
	rdb := b.dials[0]()
	defer func() { _ = rdb.Close() }()
	_, cluster := rdb.(*redis.ClusterClient)
	return len(b.dials) == 1 && !cluster && !b.backend.Sharded
}

// key returns the key in Redis for a lock name.
func (b *bed) key(name string) string { return b.backend.KeyPrefix + b.backend.NamePrefix + name }

// needsPubSub skips a promise about how promptly waiters are woken.
func (b *bed) needsPubSub() {
	if b.backend.NoPubSub {
		b.Skip("without pub/sub, waiters are woken up to 5 s late")
	}
}

// A raw is the test's own look at a lock's keys, on all servers that have some of it.
type raw struct {
	b       *bed
	name    string
	servers []redis.UniversalClient
	names   []string
}

func (b *bed) raw(name string) *raw {
	r := &raw{b: b, name: name, names: b.kind.names(name)}
	for _, dial := range b.dials {
		rdb := dial()
		b.Cleanup(func() { _ = rdb.Close() })
		r.servers = append(r.servers, rdb)
	}
	return r
}

// keys counts the keys of the lock's members.
func (r *raw) keys(prefix string) (n int) {
	for _, rdb := range r.servers {
		for _, name := range r.names {
			exists, err := rdb.Exists(r.b.ctx(), r.b.key(prefix+name)).Result()
			if err != nil {
				r.b.Error(err)
			}
			n += int(exists)
		}
	}
	return n
}

// all is how many keys a lock that is held has.
func (r *raw) all() int { return len(r.servers) * len(r.names) }

// lose deletes as little as makes the lock lost: a member of several, half of a quorum's. All have to be there
// before, and a quorum's last ones may be on their way.
func (r *raw) lose() {
	r.b.Helper()
	redistest.Eventually(r.b.T, 2*time.Second, "all keys are there", func() bool { return r.keys("") == r.all() })
	r.b.ledger.free(r.name)
	for _, rdb := range r.servers[:len(r.servers)/2+1] {
		if err := rdb.Del(r.b.ctx(), r.b.key(r.names[len(r.names)-1])).Err(); err != nil {
			r.b.Fatal(err)
		}
	}
}

// gone waits until no key is left: at once for one lock, a little later for the members of
// a group that are released because another one is lost.
func (r *raw) gone() {
	r.b.Helper()
	if r.b.kind.Group == "" && simnet.Virtual() {
		if r.keys("") != 0 {
			r.b.Error("the key is left")
		}
		return
	}
	r.b.awaitCleanup(r.name)
}

// clients makes clients with connections of their own, as another process would: one for
// each server.
func (b *bed) clients(opts ...holdfast.Option) (clients []*holdfast.Client) {
	b.Helper()
	timeout := 30 * time.Second
	if simnet.Virtual() {
		timeout = max(b.lease(), b.kind.Calm)
	}
	opts = append([]holdfast.Option{
		holdfast.WithWatchdogTimeout(timeout),
		holdfast.WithLogger(slog.New(slog.DiscardHandler)),
		holdfast.WithNameMapper(func(name string) string { return b.backend.NamePrefix + name }),
	}, opts...)
	for _, dial := range b.dials {
		rdb := dial()
		if b.backend.Connect != nil {
			dialed := rdb
			b.Cleanup(func() { _ = dialed.Close() })
			rdb = b.backend.Connect(dialed)
		}
		c, err := holdfast.New(rdb, opts...)
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() {
			_ = c.Close()
			_ = rdb.Close()
		})
		if b.backend.Prepare != nil {
			b.backend.Prepare(b.T, c, rdb)
		}
		clients = append(clients, c)
	}
	return clients
}

// of makes a lock of the kind in these clients.
func (b *bed) of(clients []*holdfast.Client, name string, opts ...holdfast.LockOption) holdfast.Lock {
	return b.ledger.Watch(name, b.make(clients, name, opts...))
}

// make is of for a lock whose holds are not written down.
func (b *bed) make(clients []*holdfast.Client, name string, opts ...holdfast.LockOption) holdfast.Lock {
	names := b.kind.names(name)
	if b.kind.Other != nil && b.made[name] {
		return b.kind.Other(clients, names, opts...)
	}
	b.made[name] = true
	return b.kind.New(clients, names, opts...)
}

// lock makes a lock of the kind in clients of its own.
func (b *bed) lock(name string, opts ...holdfast.Option) holdfast.Lock {
	b.Helper()
	return b.of(b.clients(opts...), name)
}

// same makes a lock of the kind itself in clients of its own, also where others exclude it.
func (b *bed) same(name string) holdfast.Lock {
	b.Helper()
	return b.ledger.Watch(name, b.kind.New(b.clients(), b.kind.names(name)))
}

// countingLock is a lock whose client tells how many of its callers wait.
func (b *bed) countingLock(name string) (l holdfast.Lock, waiters func() int64) {
	reader := metric.NewManualReader()
	provider := metric.NewMeterProvider(metric.WithReader(reader))
	l = b.lock(name, holdfast.WithMeterProvider(provider))
	return l, func() (n int64) {
		var data metricdata.ResourceMetrics
		if err := reader.Collect(context.Background(), &data); err != nil {
			b.Fatal(err)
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

// ctx ends before the test's patience does.
func (b *bed) ctx() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), redistest.HangTimeout)
	b.Cleanup(cancel)
	return ctx
}

// mustLock acquires or fails the test.
func (b *bed) mustLock(l holdfast.Lock, opts ...holdfast.AcquireOption) holdfast.Hold {
	b.Helper()
	return b.mustLockIn(b.ctx(), l, opts...)
}

// mustLockIn acquires with a context, of a hold maybe.
func (b *bed) mustLockIn(ctx context.Context, l holdfast.Lock, opts ...holdfast.AcquireOption) holdfast.Hold {
	b.Helper()
	h, err := l.Lock(ctx, opts...)
	if err != nil {
		b.Fatalf("Lock: %v", err)
	}
	return h
}

func (b *bed) mustUnlock(h holdfast.Hold) {
	b.Helper()
	if err := h.Unlock(b.ctx()); err != nil {
		b.Fatalf("Unlock: %v", err)
	}
}

// want fails the test unless err is, or wraps, target; nil wants no error.
func (b *bed) want(deed string, err, target error) {
	b.Helper()
	if !errors.Is(err, target) {
		b.Errorf("%s: got error %v, want %v", deed, err, target)
	}
}

// busy checks that a lock cannot be had without waiting.
func (b *bed) busy(l holdfast.Lock) {
	b.Helper()
	h, err := l.TryLock(b.ctx(), 0, 0)
	b.want("TryLock of a lock that is held", err, holdfast.ErrNotAcquired)
	if h != nil {
		b.mustUnlock(h)
	}
}

// awaitCleanup waits until the lock's members and their queues are gone from Redis.
func (b *bed) awaitCleanup(name string) {
	b.Helper()
	r := b.raw(name)
	for _, rdb := range r.servers {
		for _, member := range r.names {
			for _, key := range []string{b.key(member), b.backend.KeyPrefix + keys.Queue(b.backend.NamePrefix+member)} {
				// EXISTS, because a proxy does not search all its servers for KEYS.
				redistest.Eventually(b.T, 5*time.Second, key+" is removed", func() bool {
					n, err := rdb.Exists(b.ctx(), key).Result()
					return n == 0 && err == nil
				})
			}
		}
	}
}

// free checks that a lock can be had without waiting.
func (b *bed) free(l holdfast.Lock) {
	b.Helper()
	if b.kind.Queues || b.kind.Group != "" || !simnet.Virtual() {
		b.awaitCleanup(lockName.FindString(l.Name()))
	}
	h, err := l.TryLock(b.ctx(), 0, 0)
	if err != nil {
		b.Errorf("TryLock of a free lock: %v", err)
		return
	}
	b.mustUnlock(h)
}

// within waits for a signal.
func (b *bed) within(d time.Duration, what string, signal <-chan struct{}) {
	b.Helper()
	redistest.Await(b, d, what, signal)
}

// held is an acquisition that runs beside the test.
type held struct {
	done chan struct{}
	hold holdfast.Hold
	err  error
	at   time.Time
}

// start acquires beside the test.
func (b *bed) start(ctx context.Context, l holdfast.Lock, opts ...holdfast.AcquireOption) *held {
	r := &held{done: make(chan struct{})}
	go func() {
		defer close(r.done)
		r.hold, r.err = l.Lock(ctx, opts...)
		r.at = time.Now()
	}()
	return r
}

// waits blocks until a lock has a waiter whose subscription the server has.
func (r *raw) waits() {
	r.b.Helper()
	r.b.needsPubSub()
	redistest.Eventually(r.b.T, 10*time.Second, "a waiter subscribes", func() bool { return r.subscribers() > 0 })
}

// subscribers counts the channels of a lock that somebody listens to: one for all waiters
// of a client, or one for each.
func (r *raw) subscribers() (n int) {
	for _, rdb := range r.servers {
		for _, name := range r.names {
			n += subscribers(r.b, rdb, cmp.Or(r.b.kind.Channel, "redisson_lock__channel")+":{"+r.b.backend.NamePrefix+name+"}")
		}
	}
	return n
}

func subscribers(b *bed, rdb redis.UniversalClient, channel string) (n int) {
	ctx := b.ctx()
	if cluster, ok := rdb.(*redis.ClusterClient); ok && cluster.Options().ClusterSlots == nil {
		node, err := cluster.MasterForKey(ctx, channel)
		if err != nil {
			b.Fatal(err)
		}
		return len(node.PubSubShardChannels(ctx, channel+"*").Val()) + len(node.PubSubChannels(ctx, channel+"*").Val())
	}
	return len(rdb.PubSubChannels(ctx, channel+"*").Val())
}
