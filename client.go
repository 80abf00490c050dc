package holdfast

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/fairlock"
	"github.com/holdfast-go/holdfast/fencedlock"
	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/latch"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/multilock"
	"github.com/holdfast-go/holdfast/redlock"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/rwlock"
	"github.com/holdfast-go/holdfast/semaphore"
	"github.com/holdfast-go/holdfast/tracing"
)

// A Lock is a named lock in Redis, or several of them as one. It is stateless and cheap: it
// may be kept or made anew for each use, and shared between goroutines. Its methods are documented
// at [locking.Lock]: Lock, TryLock, Do, ForceUnlock, IsLocked, IsHeld, HoldCount,
// RemainingTTL.
type Lock = locking.Lock

// A Hold is one successful acquisition: the thing that is unlocked. Its methods are
// documented at [locking.Hold]: Name, Owner, Count, Context, Done, Err, Extend, Unlock.
type Hold = locking.Hold

// An AcquireOption changes one call of Lock or Do.
type AcquireOption = locking.AcquireOption

// A LockOption changes one lock. An option that the lock's kind cannot honour is an
// error of the lock's first call, which names both.
type LockOption = locking.LockOption

// A Client makes locks. One a process is enough for each Redis; all its methods may be
// called at once. It keeps, beside the connections of its Redis client's pool, one
// connection for messages to each server that it waits on.
type Client struct {
	engine *engine.Engine
	tracer *tracing.Tracer
	mapper func(string) string
	rdb    redis.UniversalClient
}

// New makes a client that sends through rdb and never closes it. It sends nothing
// yet: Check tells whether the server suits. rdb may be a *redis.Client (also from
// NewFailoverClient), a *redis.ClusterClient, or a type of your own around one of them. A *redis.Ring and a
// *redis.MultiDBClient are refused, also inside of another type: when a server is down they
// move keys to another one, where they are not locked.
//
// A cluster wants a cluster client. A plain one, as NewUniversalClient makes it of a single address, knows one
// node: a lock whose key is on another one is refused.
//
// An option that makes no sense is an error that names it.
func New(rdb redis.UniversalClient, opts ...Option) (*Client, error) {
	if rdb == nil || reflect.ValueOf(rdb).Kind() == reflect.Pointer && reflect.ValueOf(rdb).IsNil() {
		return nil, errors.New("holdfast: the Redis client is nil")
	}
	if name := backend.RebalancingClient(rdb); name != "" {
		return nil, fmt.Errorf("holdfast: a %s is not supported: it moves keys to another server when one is down, which breaks mutual exclusion", name)
	}
	o, err := newOptions(opts)
	if err != nil {
		return nil, err
	}
	tracer, err := tracing.New(o.tracer, o.meter)
	if err != nil {
		return nil, fmt.Errorf("holdfast: %w", err)
	}
	tracer = tracer.WithMetricNames(o.askMetricName())
	first := uint64(1)
	if o.idWasGiven {
		first += rand.Uint64N(1 << 52) // an earlier process with this id may have left a lock
	}
	return &Client{
		engine: engine.New(engine.Config{
			Redis:         rdb,
			Program:       program(),
			SenderOptions: o.sending,
			ID:            o.id,
			FirstOwner:    first,
			Watchdog:      o.watchdog,
			Retry:         o.retry,
			Tracer:        tracer,
			Logger:        o.logger,
			Key:           o.mapper,
			Name:          o.info,
			NoClientInfo:  o.hidden,
		}),
		tracer: tracer,
		mapper: o.mapper,
		rdb:    rdb,
	}, nil
}

// program has the scripts of all kinds. It is the same for every client, so it is made once.
var program = sync.OnceValue(func() *script.Program {
	return script.NewProgram(slices.Concat(rlock.Verbs(), fairlock.Verbs(), fencedlock.Verbs(), rwlock.Verbs(), semaphore.Verbs(), latch.Verbs())...)
})

// RLock returns the plain reentrant lock of that name (Redisson's RLock, not Go's
// read lock). It sends nothing. A name or an option that is not possible is an
// error of the lock's first call.
//
// The name is a key of its own in Redis, never that of the data it guards. Where data are under that key, nobody gets
// the lock; what is written there while it is held is deleted when its lease is over.
func (c *Client) RLock(name string, opts ...LockOption) Lock {
	if c == nil || c.engine == nil {
		return rlock.New(nil, name, name, opts...) // says so at its first call
	}
	return rlock.New(c.engine, name, c.mapper(name), opts...)
}

// FairLock returns the fair lock of that name (Redisson's FairLock): whoever asked first
// gets it first, in whichever process, Go or Java. It re-enters, renews and ends like
// an RLock. Do not use one name for a fair and for a plain lock: they exclude each
// other, but a plain lock's release wakes nobody in the queue. It sends nothing. A name
// or an option that is not possible is an error of the lock's first call; WithPolling is
// one of them. The name is a key of its own in Redis, as RLock says.
func (c *Client) FairLock(name string, opts ...LockOption) Lock {
	if c == nil || c.engine == nil {
		return fairlock.New(nil, name, name, opts...) // says so at its first call
	}
	return fairlock.New(c.engine, name, c.mapper(name), opts...)
}

// A FencedLock is a plain lock that gives each hold a fencing token: a number that is larger than
// that of every hold before it. The resource that the lock guards keeps the largest one it has seen and
// refuses smaller ones, and so a holder that was paused cannot write after the next one. It is
// Redisson's RFencedLock. It has all methods of a Lock, and is one.
//
// Its methods are documented at [fencedlock.Lock]: those of a Lock, Token, LastToken.
type FencedLock = fencedlock.Lock

// FencedLock makes the fenced lock of that name. It sends nothing. It honours WithPolling, WithRenewedLease, WithoutReentry and
// WithTokenRetention. A name or an option that is not possible is an error of the lock's first call. The name is a key of its own in
// Redis, as RLock says.
func (c *Client) FencedLock(name string, opts ...LockOption) *FencedLock {
	if c == nil || c.engine == nil {
		return fencedlock.New(nil, name, name, opts...) // says so at its first call
	}
	return fencedlock.New(c.engine, name, c.mapper(name), opts...)
}

// FencingToken tells the fencing token that ctx carries, for code that writes to a guarded resource
// and does not know the lock. ok is false if ctx carries a hold of no fenced lock, and also
// if it carries holds of several: which one guards the resource only FencedLock.Token can tell.
// Nor can this function tell whether the only one guards it: where callers may hold a fenced lock for
// something else, ask FencedLock.Token.
func FencingToken(ctx context.Context) (token int64, ok bool) { return fencedlock.Token(ctx) }

// A ReadWriteLock is a pair of locks of one name: many may hold the read lock at once, or one
// owner the write lock. It is Redisson's RReadWriteLock. Stateless and cheap, as a Lock is.
// Its methods are documented at [rwlock.Lock]: ReadLock, WriteLock. Each gives a Lock.
//
// A plain lock of that name excludes both sides, and the other way round, among Go's clients. But they do not wake
// each other: who waits for the other kind asks again after 5 seconds at the latest. Java's
// read/write lock does not heed a plain lock that is held: do not mix the kinds of one name there.
type ReadWriteLock = rwlock.Lock

// ReadWriteLock makes the pair of locks of that name. It sends nothing. It honours WithPolling, WithRenewedLease and WithoutReentry. A
// name or an option that is not possible is an error of the first call of either. The name is a key of its own in Redis, as RLock says.
func (c *Client) ReadWriteLock(name string, opts ...LockOption) *ReadWriteLock {
	if c == nil || c.engine == nil {
		return rwlock.New(nil, name, name, opts...) // says so at its first call
	}
	return rwlock.New(c.engine, name, c.mapper(name), opts...)
}

// A Semaphore has a number of permits, which are held one or several at a time. It is Redisson's
// RSemaphore, and shares its permits with Java processes. Stateless and cheap, as a Lock is.
// Its methods are documented at [semaphore.Semaphore]: Acquire, TryAcquire, Do, Permits, TrySetPermits, AddPermits,
// DrainPermits.
//
// Permits are got as a Hold, like a lock, and given back by its Unlock. The watchdog keeps them, also
// where the hold was thrown away; those of a
// process that died come back once its lease is over and any process of this library acquires, waits or
// holds. A context of such a hold re-enters nothing: each Acquire takes permits of its own. So do not wait for permits while you hold
// some, or you may wait for yourself.
//
// Of a hold, Count is the number of its permits, and Owner what they are kept under in Redis.
//
// Do not use its name for a PermitSemaphore or a CountDownLatch: all three keep their number under it.
type Semaphore = semaphore.Semaphore

// Semaphore makes the semaphore of that name. It sends nothing. It honours WithInitialPermits, WithPolling and WithRenewedLease.
// The name is a key of its own in Redis, never that of data.
func (c *Client) Semaphore(name string, opts ...LockOption) *Semaphore {
	if c == nil || c.engine == nil {
		return semaphore.New(nil, name, name, opts...) // says so at its first call
	}
	return semaphore.New(c.engine, name, c.mapper(name), opts...)
}

// A PermitSemaphore is a semaphore each of whose permits has an id and a lease that every process
// sees. It is Redisson's RPermitExpirableSemaphore. Take it where Java processes use that one, where one
// process is to give back what another one took, or where the size is to be set while it is in use;
// otherwise a Semaphore.
// Its methods are documented at [semaphore.PermitSemaphore]: Acquire, TryAcquire, Do, Release, Permits, TrySetPermits,
// SetPermits, AddPermits.
//
// Permits are got as a Hold, as those of a Semaphore. Without WithLease the watchdog renews
// them, so they neither run out under work that goes on nor stay taken by a process that died. Permits
// that are left to another process need WithLease, and no Unlock here.
//
// Of a hold, Count is the number of its permits. Owner has their ids as Redisson shows them, 32
// hexadecimal digits each, with commas between several.
//
// Do not use its name for a Semaphore or a CountDownLatch: all three keep their number under it.
type PermitSemaphore = semaphore.PermitSemaphore

// PermitSemaphore makes the semaphore of that name. It sends nothing. It honours WithInitialPermits, WithPolling and
// WithRenewedLease. The name is a key of its own in Redis, never that of data.
func (c *Client) PermitSemaphore(name string, opts ...LockOption) *PermitSemaphore {
	if c == nil || c.engine == nil {
		return semaphore.NewPermits(nil, name, name, opts...) // says so at its first call
	}
	return semaphore.NewPermits(c.engine, name, c.mapper(name), opts...)
}

// A CountDownLatch lets those who wait go on once it has been counted down to 0. It is Redisson's
// RCountDownLatch. Stateless and cheap, as a Lock is.
// Its methods are documented at [latch.Latch]: TrySetCount, CountDown, CountDownOnce, Count, Wait, Delete.
//
// A latch that has not been set is at 0, and so is one that was deleted, or that Redis has lost: nobody waits for it.
// So set it before anybody can wait, and give each run a latch of its own name. Do not use that name for a
// semaphore: both keep their number under it.
type CountDownLatch = latch.Latch

// CountDownLatch makes the latch of that name. It sends nothing. It honours WithPolling. The name is a key of its own in
// Redis, never that of data.
func (c *Client) CountDownLatch(name string, opts ...LockOption) *CountDownLatch {
	if c == nil || c.engine == nil {
		return latch.New(nil, name, name, opts...) // says so at its first call
	}
	return latch.New(c.engine, name, c.mapper(name), opts...)
}

// MultiLock returns several locks as one, which is held if all of them are: locks of any kind,
// of this client or of others, on one server or on several. It
// is all or nothing, acquires in one order wherever it is used, and holds nothing while
// it waits. Members on one server, or in one slot of a cluster, are acquired and released
// in one script, except behind a sharding proxy. It sends nothing. Members that are not possible, none at all say, are an error
// of its first call that names which.
func (c *Client) MultiLock(locks ...Lock) Lock { return multilock.New(c.traces(), locks...) }

// RedLock returns a quorum lock: the same lock on an odd number of independent servers, at
// least 3, each with a client of its own; it is held if a majority of them is. It
// implements the published Redlock algorithm, and works as long as a majority of the servers
// does. Its members are RLocks. It sends nothing. Members that are not possible
// are an error of its first call that names which.
func (c *Client) RedLock(locks ...Lock) Lock { return redlock.New(c.traces(), locks...) }

func (c *Client) traces() *tracing.Tracer {
	if c == nil {
		return nil
	}
	return c.tracer
}

// Close wakes every waiter with ErrClosed and ends every open hold with ErrClosed:
// Done closes, contexts end with that cause. The keys of open holds stay in Redis
// until their leases run out, because the work that they guard may still be
// running; one warning in the log tells how many. Releases that are not confirmed yet get
// 3 seconds. The Redis client stays open, and Unlock of an open hold still releases;
// one that Redis does not answer is not continued in the background any more.
// A second call does nothing.
func (c *Client) Close() error {
	if c == nil || c.engine == nil {
		return nil
	}
	return c.engine.Close()
}
