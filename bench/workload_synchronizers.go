package main

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
)

// A synchronizer is a lock or semaphore type whose uncontended pairs are compared with
// those of the plain lock.
type synchronizer struct {
	name, title string
	newMutex    func(c *holdfast.Client, name string) mutex
}

var synchronizers = []synchronizer{
	{"read", "read lock", func(c *holdfast.Client, name string) mutex {
		return &holdfastMutex{lock: c.ReadWriteLock(name).ReadLock()}
	}},
	{"write", "write lock", func(c *holdfast.Client, name string) mutex {
		return &holdfastMutex{lock: c.ReadWriteLock(name).WriteLock()}
	}},
	{"semaphore", "semaphore", func(c *holdfast.Client, name string) mutex {
		return &permitMutex{semaphore: c.Semaphore(name, holdfast.WithInitialPermits(1))}
	}},
	{"permits", "permit semaphore", func(c *holdfast.Client, name string) mutex {
		return &permitMutex{semaphore: c.PermitSemaphore(name, holdfast.WithInitialPermits(1))}
	}},
}

// A permitMutex is one permit of a semaphore.
type permitMutex struct {
	semaphore interface {
		Acquire(ctx context.Context, n int, opts ...holdfast.AcquireOption) (holdfast.Hold, error)
		TryAcquire(ctx context.Context, n int, wait, lease time.Duration) (holdfast.Hold, error)
	}
	hold holdfast.Hold
}

func (m *permitMutex) Lock(ctx context.Context) (err error) {
	m.hold, err = m.semaphore.Acquire(ctx, 1)
	return err
}

func (m *permitMutex) TryLock(ctx context.Context, wait, lease time.Duration) (err error) {
	m.hold, err = m.semaphore.TryAcquire(ctx, 1, wait, lease)
	return err
}

func (m *permitMutex) Unlock(ctx context.Context) error { return m.hold.Unlock(ctx) }

func (m *permitMutex) Held() bool { return m.hold != nil && m.hold.Err() == nil }

func (s synchronizer) figures(callers int) comparison {
	return newComparison(fmt.Sprintf("%s, %s", s.title, count(callers, "caller")), "a plain lock in its place", "pairs/s")
}

// pairs measures uncontended pairs of this type, in holdfast and in Redisson.
func (s synchronizer) pairs(callers int) workload {
	m := compareWithPlainLock(fmt.Sprintf("%s/%d", s.name, callers), s.figures(callers),
		func(l *holdfastLocker) []operation { return pairOperations(synchronizerLocker{l, s}, callers) },
		func(l *holdfastLocker) []operation { return pairOperations(l, callers) })
	runHoldfast := m.run
	m.fits = holdfastOrRedisson
	m.run = func(ctx context.Context, b *bench, p peer) ([]reading, error) {
		if isSubject(p) {
			return runHoldfast(ctx, b, p)
		}
		rate, err := b.redisson(s.name, callers)
		return []reading{{s.figures(callers).variant, rate}}, err
	}
	return m
}

func synchronizerPairs() (all []workload) {
	for _, s := range synchronizers {
		all = append(all, s.pairs(1), s.pairs(128))
	}
	return all
}

// A synchronizerLocker is a locker whose mutexes are synchronizers instead of plain
// locks.
type synchronizerLocker struct {
	*holdfastLocker
	synchronizer synchronizer
}

func (l synchronizerLocker) Named(name string) mutex { return l.synchronizer.newMutex(l.client, name) }
