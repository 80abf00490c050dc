package interop

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

// A goClient is a holdfast client in the test's own process.
type goClient struct {
	rdb         redis.UniversalClient
	client      *holdfast.Client
	waiterLease time.Duration
	lockOptions []holdfast.LockOption // for locks that are not members of a group
	clientID    string
	members     []*goClient // if not empty, the client of each member of a group

	newClient    func() *holdfast.Client // creates another client on the same connections
	mu           sync.Mutex
	extraClients []*holdfast.Client
}

func openGo(rdb redis.UniversalClient, with settings) (*goClient, error) {
	options := []holdfast.Option{
		holdfast.WithLogger(slog.New(slog.NewTextHandler(io.Discard, nil))),
	}
	if with.watchdog > 0 {
		options = append(options, holdfast.WithWatchdogTimeout(with.watchdog))
	}
	if with.prefix != "" {
		options = append(options, holdfast.WithNameMapper(func(name string) string { return with.prefix + name }))
	}
	client, err := holdfast.New(rdb, options...)
	if err != nil {
		return nil, err
	}
	newClient := func() *holdfast.Client {
		client, err := holdfast.New(rdb, options...)
		if err != nil {
			panic(err) // New has already accepted these options
		}
		return client
	}
	p := &goClient{rdb: rdb, client: client, waiterLease: with.waiterLease, newClient: newClient}
	if with.value != "" {
		p.lockOptions = []holdfast.LockOption{holdfast.WithValue(with.value)}
	}
	return p, nil
}

func (p *goClient) side() string { return "Go" }
func (p *goClient) id() string   { return p.clientID }

func (p *goClient) close() {
	_ = p.client.Close()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, client := range p.extraClients {
		_ = client.Close()
	}
	_ = p.rdb.Close()
}

func (p *goClient) actor() actor { return &goActor{client: p, holds: map[string][]holdfast.Hold{}} }

// lock returns the lock that s identifies.
func (p *goClient) lock(s spec) holdfast.Lock {
	if make := goKinds[s.kind]; make != nil {
		return make(p, s.names)
	}
	panic("no such kind: " + s.kind)
}

// goKinds has the constructor of each kind of lock.
var goKinds = map[string]func(p *goClient, names []string) holdfast.Lock{
	"lock": func(p *goClient, names []string) holdfast.Lock { return p.client.RLock(names[0], p.lockOptions...) },
	"fair": func(p *goClient, names []string) holdfast.Lock {
		if p.waiterLease > 0 {
			return p.client.FairLock(names[0], append(slices.Clip(p.lockOptions), holdfast.WithWaiterLease(p.waiterLease))...)
		}
		return p.client.FairLock(names[0], p.lockOptions...)
	},
	"fenced": func(p *goClient, names []string) holdfast.Lock {
		return p.client.FencedLock(names[0], p.lockOptions...)
	},
	"read": func(p *goClient, names []string) holdfast.Lock { return p.client.ReadWriteLock(names[0]).ReadLock() },
	"write": func(p *goClient, names []string) holdfast.Lock {
		return p.client.ReadWriteLock(names[0], p.lockOptions...).WriteLock()
	},
	"multi": func(p *goClient, names []string) holdfast.Lock {
		return p.client.MultiLock(p.memberLocks(names)...)
	},
	"fairMulti": func(p *goClient, names []string) holdfast.Lock {
		var members []holdfast.Lock
		for _, name := range names {
			members = append(members, p.client.FairLock(name))
		}
		return p.client.MultiLock(members...)
	},
	"red": func(p *goClient, names []string) holdfast.Lock {
		return p.client.RedLock(p.redMembers(names)...)
	},
}

// redMembers returns the members of a RedLock. Unlike Redisson, holdfast requires a
// different client for each member, even if they all use one server.
func (p *goClient) redMembers(names []string) (locks []holdfast.Lock) {
	if len(p.members) > 0 {
		return p.memberLocks(names)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, name := range names {
		for len(p.extraClients) < i {
			p.extraClients = append(p.extraClients, p.newClient())
		}
		client := p.client
		if i > 0 {
			client = p.extraClients[i-1]
		}
		locks = append(locks, client.RLock(name))
	}
	return locks
}

// memberLocks returns the members of a group, each from its own client if p has members.
func (p *goClient) memberLocks(names []string) (locks []holdfast.Lock) {
	for i, name := range names {
		owner := p
		if len(p.members) > 0 {
			owner = p.members[i]
		}
		locks = append(locks, owner.client.RLock(name))
	}
	return slices.Clip(locks)
}

type goActor struct {
	client *goClient

	mu        sync.Mutex
	cancel    context.CancelFunc         // cancels the current call
	holds     map[string][]holdfast.Hold // by lock, the outermost first
	lastOwner string                     // the owner of the latest hold
}

func (g *goActor) owner() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.lastOwner
}

func (g *goActor) interrupt() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.cancel != nil {
		g.cancel()
	}
}

// context returns the context for a call. It carries the actor's innermost hold of the
// lock, so that an acquisition reenters. For a read/write lock it carries both sides.
func (g *goActor) context(lock spec) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(context.Background(), callLimit)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.cancel = cancel
	for _, kind := range []string{lock.kind, map[string]string{"read": "write", "write": "read"}[lock.kind]} {
		if holds := g.holds[fmt.Sprint(spec{kind, lock.names})]; len(holds) > 0 {
			ctx = holds[len(holds)-1].Context(ctx)
		}
	}
	return ctx, cancel
}

func (g *goActor) do(c call) (a result) {
	key := fmt.Sprint(c.lock)
	ctx, cancel := g.context(c.lock)
	defer cancel()
	lock := g.client.lock(c.lock)
	a.start = now()
	defer func() { a.end = now() }()
	switch c.op {
	case "lock", "lockInterruptibly":
		return g.acquired(key, a)(lock.Lock(ctx, holdfast.WithLease(c.lease)))
	case "tryLock":
		return g.acquired(key, a)(lock.TryLock(ctx, c.wait, c.lease))
	case "unlock":
		a.err = g.unlock(ctx, key)
	case "forceUnlock":
		a.ok, a.err = lock.ForceUnlock(ctx)
	case "isLocked":
		a.ok, a.err = lock.IsLocked(ctx)
	case "isHeld":
		a.ok, a.err = lock.IsHeld(ctx)
	case "holdCount":
		var count int
		count, a.err = lock.HoldCount(ctx)
		a.number = int64(count)
	case "token":
		a.number, _ = holdfast.FencingToken(ctx)
	case "ttl":
		var ttl time.Duration
		ttl, a.err = lock.RemainingTTL(ctx)
		a.number = ttl.Milliseconds()
		if errors.Is(a.err, holdfast.ErrNotHeld) {
			a.number, a.err = -2, nil
		}
	default:
		a.err = fmt.Errorf("no such op: %s", c.op)
	}
	return a
}

// acquired returns a function that records the outcome of an acquisition.
func (g *goActor) acquired(key string, a result) func(holdfast.Hold, error) result {
	return func(hold holdfast.Hold, err error) result {
		g.mu.Lock()
		defer g.mu.Unlock()
		switch {
		case errors.Is(err, holdfast.ErrNotAcquired):
		case err != nil:
			a.err = err
		default:
			a.ok = true
			g.holds[key] = append(g.holds[key], hold)
			g.lastOwner = hold.Owner()
		}
		return a
	}
}

func (g *goActor) unlock(ctx context.Context, key string) error {
	g.mu.Lock()
	holds := g.holds[key]
	if len(holds) == 0 {
		g.mu.Unlock()
		return errRefused // there is no hold to call Unlock on
	}
	hold := holds[len(holds)-1]
	g.holds[key] = holds[:len(holds)-1]
	g.mu.Unlock()
	err := hold.Unlock(ctx)
	if errors.Is(err, holdfast.ErrLost) {
		return fmt.Errorf("%w: %w", errRefused, err)
	}
	return err
}

// hold returns the actor's innermost hold of the lock.
func (g *goActor) hold(s spec) holdfast.Hold {
	g.mu.Lock()
	defer g.mu.Unlock()
	holds := g.holds[fmt.Sprint(s)]
	return holds[len(holds)-1]
}
