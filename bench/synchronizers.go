package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast"
)

// A synchronizer is another kind than a lock, of which each caller has one of its own in the place of a plain lock.
type synchronizer struct {
	name, title string
	of          func(c *holdfast.Client, name string) mutex
}

var synchronizers = []synchronizer{
	{"read", "read lock", func(c *holdfast.Client, name string) mutex {
		return &holdfastMutex{lock: c.ReadWriteLock(name).ReadLock()}
	}},
	{"write", "write lock", func(c *holdfast.Client, name string) mutex {
		return &holdfastMutex{lock: c.ReadWriteLock(name).WriteLock()}
	}},
	{"semaphore", "semaphore", func(c *holdfast.Client, name string) mutex {
		return &permitMutex{of: c.Semaphore(name, holdfast.WithInitialPermits(1))}
	}},
	{"permits", "permit semaphore", func(c *holdfast.Client, name string) mutex {
		return &permitMutex{of: c.PermitSemaphore(name, holdfast.WithInitialPermits(1))}
	}},
}

// A permitMutex is one permit of a semaphore.
type permitMutex struct {
	of interface {
		Acquire(ctx context.Context, n int, opts ...holdfast.AcquireOption) (holdfast.Hold, error)
	}
	hold holdfast.Hold
}

func (m *permitMutex) Lock(ctx context.Context) (err error) {
	m.hold, err = m.of.Acquire(ctx, 1)
	return err
}

func (m *permitMutex) Unlock(ctx context.Context) error { return m.hold.Unlock(ctx) }

func (m *permitMutex) Held() bool { return m.hold != nil && m.hold.Err() == nil }

func (s synchronizer) figures(callers int) kind {
	return kindFigures(fmt.Sprintf("%s, %s", s.title, count(callers, "caller")), "a plain lock in its place", "pairs/s")
}

// pairs measures taking and giving back what nobody else wants.
func (s synchronizer) pairs(callers int) measurement {
	work := func(named func(l *holdfastLocker) locker) func(*holdfastLocker) []func(context.Context) error {
		return func(l *holdfastLocker) []func(context.Context) error {
			work := make([]func(context.Context) error, callers)
			for i := range work {
				work[i] = pairsOf(named(l), i)
			}
			return work
		}
	}
	m := beside(fmt.Sprintf("%s/%d", s.name, callers), s.figures(callers),
		work(func(l *holdfastLocker) locker { return ofKind{l, s} }),
		work(func(l *holdfastLocker) locker { return l }))
	ours := m.run
	m.fits = func(p peer) bool { return isSubject(p) || isRedisson(p) && hasRedisson() }
	m.run = func(ctx context.Context, b *bench, p peer) ([]reading, error) {
		if isSubject(p) {
			return ours(ctx, b, p)
		}
		rate, err := b.redisson(s.name, callers)
		return []reading{{s.figures(callers).kind, rate}}, err
	}
	return m
}

func synchronizerPairs() (all []measurement) {
	for _, s := range synchronizers {
		all = append(all, s.pairs(1), s.pairs(128))
	}
	return all
}

// ofKind names synchronizers where a holdfastLocker names plain locks.
type ofKind struct {
	*holdfastLocker
	synchronizer synchronizer
}

func (l ofKind) Named(name string) mutex { return l.synchronizer.of(l.client, name) }

var (
	readersIn    = figure{Name: "1,000 readers behind a writer: all in after its unlock", Unit: "ms", Better: lower}
	readersLeave = figure{Name: "readers among 1,000 leave one after the other: Redis CPU each", Unit: "us", Better: lower}
	readersGo    = figure{Name: "readers among 1,000 leave at once: Redis CPU each", Unit: "us", Better: lower}
)

// readersEach is how many readers of one client wait for a writer.
const readersEach = 1000

// manyReaders measures how soon all readers have a lock that somebody wrote under, and what it costs Redis when they leave it.
var manyReaders = measurement{name: "readers", rounds: everyRound, fits: isSubject, run: runManyReaders}

func runManyReaders(ctx context.Context, b *bench, _ peer) (_ []reading, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	writes, err := openHoldfast(b.redis.addr, lease)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, writes.Close()) }()
	reads, err := openHoldfast(b.redis.addr, lease)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, reads.Close()) }()
	writer, err := writes.(*holdfastLocker).client.ReadWriteLock(crowded).WriteLock().Lock(ctx)
	if err != nil {
		return nil, err
	}
	lock := reads.(*holdfastLocker).client.ReadWriteLock(crowded).ReadLock()
	holds, failures := make([]holdfast.Hold, readersEach), make([]error, readersEach)
	var readers sync.WaitGroup
	for i := range holds {
		readers.Go(func() { holds[i], failures[i] = lock.Lock(ctx) })
	}
	time.Sleep(b.settings.WaitersCome / 3)
	freed := time.Now()
	if err := writer.Unlock(ctx); err != nil {
		return nil, err
	}
	readers.Wait()
	took := time.Since(freed)
	if err := errors.Join(failures...); err != nil {
		return nil, err
	}
	watched, err := openStats(b.redis.addr)
	if err != nil {
		return nil, err
	}
	defer watched.close()
	// cost is what it takes Redis that a third of them leave, each.
	cost := func(leave func(i int)) float64 {
		before, first := watched.read()
		for i := range readersEach / 3 {
			leave(i)
		}
		readers.Wait()
		after, second := watched.read()
		err = errors.Join(err, first, second)
		return (after.scripts - before.scripts) / (readersEach / 3)
	}
	oneByOne := cost(func(i int) { failures[i] = holds[i].Unlock(ctx) })
	atOnce := cost(func(i int) {
		i += readersEach / 3
		readers.Go(func() { failures[i] = holds[i].Unlock(ctx) })
	})
	for _, hold := range holds[2*(readersEach/3):] {
		err = errors.Join(err, hold.Unlock(ctx))
	}
	return []reading{{readersIn, float64(took) / float64(time.Millisecond)}, {readersLeave, oneByOne}, {readersGo, atOnce}}, errors.Join(append(failures, err)...)
}
