package replication

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// resumeLimit is how soon service resumes after a client has reached the new master.
const resumeLimit = 4 * time.Second

// A switchover is a planned failover behind a moving endpoint, in virtual time, where
// replication does not work. The successor gets a copy of the data instead. Package
// failover has the tests with real replicas.
type switchover struct {
	*fixture.Env
	successor *redistest.Server

	// These apply to idle holders.
	pool func(*redis.Options)
	info string // an ACL rule
}

// newSwitchover returns a switchover without a grace period, which would hide a fault in the
// protection that remains where it is inactive, or ignored as by Redisson.
func newSwitchover(t *testing.T) *switchover { return newSwitchoverWith(t, fixture.WithoutGrace) }

// newSwitchoverWith returns a switchover whose clients all have the given options.
func newSwitchoverWith(t *testing.T, opts ...holdfast.Option) *switchover {
	s := &switchover{Env: fixture.New(t, opts...), successor: redistest.Start(t), pool: pools["default pool"], info: "+info"}
	s.Defaults = opts
	return s
}

// copyScript dumps all keys atomically, as name, TTL and value.
const copyScript = `local all = {}
for _, key in ipairs(redis.call('KEYS', '*')) do
  all[#all + 1] = {key, math.max(redis.call('PTTL', key), 0), redis.call('DUMP', key)}
end
return all`

// promote makes the successor a former replica with the current data. Later writes are
// lost.
func (s *switchover) promote() {
	s.Helper()
	// Without a transaction, the server's PSYNC to itself could arrive after the promotion.
	// As the first replica's, it would erase the previous replication ID.
	host, port, _ := net.SplitHostPort(s.successor.Addr())
	tx := s.Dial(s.successor.Addr()).TxPipeline()
	tx.Do(s.Ctx(), "REPLICAOF", host, port)
	tx.Do(s.Ctx(), "REPLICAOF", "NO", "ONE")
	if _, err := tx.Exec(s.Ctx()); err != nil {
		s.Fatal(err)
	}
	s.copyData()
}

// copyData copies all keys from the current master to the successor.
func (s *switchover) copyData() {
	s.Helper()
	all, err := s.Server.Do(s.Ctx(), "EVAL", copyScript, 0).Slice()
	if err != nil {
		s.Fatal(err)
	}
	for _, key := range all {
		s.ExecOn(s.successor, append([]any{"RESTORE"}, key.([]any)...)...)
	}
}

// moveEndpoint redirects the endpoint, and lets the application of s.Client reach the new
// master with a command of its own.
func (s *switchover) moveEndpoint() {
	s.Helper()
	s.Proxy.Redirect(s.successor.Addr())
	s.Server = s.successor
	if err := s.RDB.Ping(s.Ctx()).Err(); err != nil {
		s.Fatal(err)
	}
}

// A movableDialer is like a DNS name: moving it affects only new connections.
type movableDialer struct {
	like *redis.Client // provides the dial function
	addr atomic.Pointer[string]
}

func newMovableDialer(like *redis.Client, addr string) *movableDialer {
	d := &movableDialer{like: like}
	d.moveTo(addr)
	return d
}

func (d *movableDialer) moveTo(addr string) { d.addr.Store(&addr) }

func (d *movableDialer) dial(ctx context.Context, network, _ string) (net.Conn, error) {
	return d.like.Options().Dialer(ctx, network, *d.addr.Load())
}

// newProcess returns a client of the endpoint that has its own connection pool.
func (s *switchover) newProcess() *holdfast.Client { return s.NewClient(s.Dial(s.Proxy.Addr())) }

// A switchoverKind is a lock type. While the result of hold is held, contend must wait.
type switchoverKind struct {
	name          string
	hold, contend func(context.Context, *holdfast.Client) (holdfast.Hold, error)
}

func switchoverKinds() []switchoverKind {
	type acquire = func(context.Context, *holdfast.Client) (holdfast.Hold, error)
	lock := func(of func(*holdfast.Client) holdfast.Lock) acquire {
		return func(ctx context.Context, c *holdfast.Client) (holdfast.Hold, error) { return of(c).Lock(ctx) }
	}
	same := func(name string, a acquire) switchoverKind { return switchoverKind{name, a, a} }
	read := lock(func(c *holdfast.Client) holdfast.Lock { return c.ReadWriteLock("orders").ReadLock() })
	write := lock(func(c *holdfast.Client) holdfast.Lock { return c.ReadWriteLock("orders").WriteLock() })
	return []switchoverKind{
		same("plain", lock(func(c *holdfast.Client) holdfast.Lock { return c.RLock("orders") })),
		same("fair", lock(func(c *holdfast.Client) holdfast.Lock { return c.FairLock("orders") })),
		same("fenced", lock(func(c *holdfast.Client) holdfast.Lock { return c.FencedLock("orders") })),
		same("write", write),
		{"read against write", read, write},
		same("multi", lock(func(c *holdfast.Client) holdfast.Lock {
			return c.MultiLock(c.RLock("orders"), c.FairLock("stock"))
		})),
		same("semaphore", func(ctx context.Context, c *holdfast.Client) (holdfast.Hold, error) {
			return c.Semaphore("orders", holdfast.WithInitialPermits(3)).Acquire(ctx, 2)
		}),
		same("permit semaphore", func(ctx context.Context, c *holdfast.Client) (holdfast.Hold, error) {
			return c.PermitSemaphore("orders", holdfast.WithInitialPermits(3)).Acquire(ctx, 2)
		}),
	}
}

func switchoverKindNamed(name string) switchoverKind {
	kinds := switchoverKinds()
	return kinds[slices.IndexFunc(kinds, func(k switchoverKind) bool { return k.name == name })]
}

// must returns h, and fails the test if err is not nil.
func (s *switchover) must(h holdfast.Hold, err error) holdfast.Hold {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
	return h
}

// wantResumed fails the test unless acquire succeeds within resumeLimit.
func (s *switchover) wantResumed(acquire func(context.Context, *holdfast.Client) (holdfast.Hold, error)) {
	s.Helper()
	began := time.Now()
	h := s.must(acquire(s.Ctx(), s.DirectClient()))
	if took := time.Since(began); took > resumeLimit {
		s.Errorf("acquired on the new master after %v, want at most %v", took, resumeLimit)
	}
	s.MustUnlock(h)
}
