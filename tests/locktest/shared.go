package locktest

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// RunShared runs the promises of what several owners use together: read locks, both
// semaphores, latches and the advisory queue.
func RunShared(t *testing.T, backend Backend) {
	backend.Deploy = nil // the failover promise needs a Kind
	run(t, Kind{}, backend, concat(
		readers,
		latches,
		lockQueues,
		semaphoreQueues,
		permits("semaphore", func(c *holdfast.Client, name string) semaphore {
			return c.Semaphore(name, holdfast.WithInitialPermits(3))
		}),
		permits("permit semaphore", func(c *holdfast.Client, name string) semaphore {
			return c.PermitSemaphore(name, holdfast.WithInitialPermits(3))
		}),
	))
}

var readers = []promise{
	{"a writer waits for the last reader", func(b *bed) {
		name := b.name()
		writer := b.clients()[0].ReadWriteLock(name).WriteLock()
		var holds []holdfast.Hold
		for range 3 {
			holds = append(holds, b.mustLock(b.clients(b.ends())[0].ReadWriteLock(name).ReadLock()))
		}
		b.outlastLease()
		for _, i := range []int{2, 0, 1} {
			b.busy(writer)
			b.mustUnlock(holds[i])
		}
		b.free(writer)
	}},
	{"a writer that downgrades keeps other writers out", func(b *bed) {
		name := b.name()
		mine, theirs := b.clients()[0].ReadWriteLock(name), b.clients()[0].ReadWriteLock(name)
		write := b.mustLock(mine.WriteLock())
		read := b.mustLockIn(write.Context(b.ctx()), mine.ReadLock())
		b.busy(theirs.ReadLock())
		b.mustUnlock(write)
		b.mustUnlock(b.mustLock(theirs.ReadLock()))
		b.busy(theirs.WriteLock())
		b.mustUnlock(read)
		b.free(theirs.WriteLock())
	}},
}

type semaphore interface {
	Acquire(ctx context.Context, n int, opts ...holdfast.AcquireOption) (holdfast.Hold, error)
	Permits(ctx context.Context) (free, held int, err error)
	AddPermits(ctx context.Context, n int) error
}

// permits returns the promises of a semaphore that starts with three permits.
func permits(kind string, open func(c *holdfast.Client, name string) semaphore) []promise {
	acquire := func(b *bed, s semaphore, n int, want error, opts ...holdfast.AcquireOption) holdfast.Hold {
		b.Helper()
		h, err := s.Acquire(b.ctx(), n, append(opts, holdfast.WithWait(0))...)
		if b.want("Acquire", err, want); b.Failed() {
			b.FailNow()
		}
		return h
	}
	return []promise{
		{kind + "s that are used concurrently each keep their limit", func(b *bed) {
			mine, theirs := b.clients(b.ends())[0], b.clients()[0]
			names, holds := make([]string, 16), make([]holdfast.Hold, 16)
			b.concurrently(len(names), func(i int) (err error) {
				names[i] = b.name()
				holds[i], err = open(mine, names[i]).Acquire(b.ctx(), 2)
				return err
			})
			b.outlastLease()
			for _, name := range names {
				acquire(b, open(theirs, name), 2, holdfast.ErrNotAcquired)
				acquire(b, open(theirs, name), 1, nil)
			}
			b.concurrently(len(holds), func(i int) error { return holds[i].Unlock(b.ctx()) })
			for _, name := range names {
				if free, held, err := open(theirs, name).Permits(b.ctx()); free != 2 || held != 1 || err != nil {
					b.Errorf("Permits: got %d free, %d held, %v, want 2 and 1", free, held, err)
				}
			}
		}},
		{"a " + kind + " reclaims expired permits and can grow", func(b *bed) {
			name := b.name()
			mine, theirs := open(b.clients()[0], name), open(b.clients()[0], name)
			acquire(b, mine, 3, nil, holdfast.WithLease(b.lease()))
			b.want("AddPermits", theirs.AddPermits(b.ctx(), 1), nil)
			b.outlastLease()
			acquire(b, theirs, 4, nil)
			acquire(b, mine, 1, holdfast.ErrNotAcquired)
		}},
		{"a release wakes the waiter of a " + kind, func(b *bed) {
			b.needsPubSub()
			name := b.name()
			mine, theirs := open(b.clients()[0], name), open(b.clients()[0], name)
			h := acquire(b, mine, 3, nil)
			b.wakes(func() error { return h.Unlock(b.ctx()) }, func() error {
				_, err := theirs.Acquire(b.ctx(), 1)
				return err
			})
		}},
	}
}

var latches = []promise{
	{"latches that are used concurrently each keep their count", func(b *bed) {
		mine, theirs := b.clients()[0], b.clients()[0]
		names := make([]string, 16)
		b.concurrently(len(names), func(i int) error {
			names[i] = b.name()
			_, err := mine.CountDownLatch(names[i]).TrySetCount(b.ctx(), 3)
			return err
		})
		for range 2 {
			b.concurrently(len(names), func(i int) error { return mine.CountDownLatch(names[i]).CountDownOnce(b.ctx(), "work") })
		}
		for _, name := range names {
			if n, err := theirs.CountDownLatch(name).Count(b.ctx()); n != 2 || err != nil {
				b.Errorf("Count: got %d, %v, want 2", n, err)
			}
		}
	}},
	{"the last count-down wakes the waiter of a latch", func(b *bed) {
		b.needsPubSub()
		name := b.name()
		mine, theirs := b.clients()[0].CountDownLatch(name), b.clients()[0].CountDownLatch(name)
		_, err := mine.TrySetCount(b.ctx(), 1)
		b.want("TrySetCount", err, nil)
		b.wakes(func() error { return mine.CountDown(b.ctx()) }, func() error { return theirs.Wait(b.ctx()) })
	}},
}

// wakes checks that wait blocks until release is called, and returns promptly then.
func (b *bed) wakes(release, wait func() error) {
	b.Helper()
	done := make(chan error, 1)
	go func() { done <- wait() }()
	select {
	case err := <-done:
		b.Fatalf("got %v, want the call to wait", err)
	case <-time.After(time.Second):
	}
	b.want("release", release(), nil)
	b.want("the waiter", redistest.Await(b, 100*time.Millisecond, "the waiter", done), nil)
}
