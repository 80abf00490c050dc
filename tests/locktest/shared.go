package locktest

import (
	"context"
	"slices"
	"testing"

	"github.com/holdfast-go/holdfast"
)

// RunShared runs the scenarios that need no Kind: those of read locks, both semaphores,
// latches, rate limiters and the advisory queue.
func RunShared(t *testing.T, backend Backend) {
	backend.Deploy = nil // the failover scenario needs a Kind
	run(t, Kind{}, backend, slices.Concat(
		readers,
		latches,
		rateLimiters,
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

var readers = []scenario{
	{"a writer waits for the last reader", func(f *fixture) {
		name := f.name()
		writer := f.clients()[0].ReadWriteLock(name).WriteLock()
		var holds []holdfast.Hold
		for range 3 {
			holds = append(holds, f.mustLock(f.clients(f.withShortLease())[0].ReadWriteLock(name).ReadLock()))
		}
		f.outlastLease()
		for _, i := range []int{2, 0, 1} {
			f.wantBusy(writer)
			f.mustUnlock(holds[i])
		}
		f.wantFree(writer)
	}},
	{"a writer that downgrades keeps other writers out", func(f *fixture) {
		name := f.name()
		mine, theirs := f.clients()[0].ReadWriteLock(name), f.clients()[0].ReadWriteLock(name)
		write := f.mustLock(mine.WriteLock())
		read := f.mustLockWith(write.Context(f.ctx()), mine.ReadLock())
		f.wantBusy(theirs.ReadLock())
		f.mustUnlock(write)
		f.mustUnlock(f.mustLock(theirs.ReadLock()))
		f.wantBusy(theirs.WriteLock())
		f.mustUnlock(read)
		f.wantFree(theirs.WriteLock())
	}},
}

type semaphore interface {
	Acquire(ctx context.Context, n int, opts ...holdfast.AcquireOption) (holdfast.Hold, error)
	Permits(ctx context.Context) (free, held int, err error)
	AddPermits(ctx context.Context, n int) error
}

// permits returns the scenarios of a semaphore that starts with three permits.
func permits(kind string, open func(c *holdfast.Client, name string) semaphore) []scenario {
	acquire := func(f *fixture, s semaphore, n int, want error, opts ...holdfast.AcquireOption) holdfast.Hold {
		f.Helper()
		h, err := s.Acquire(f.ctx(), n, append(opts, holdfast.WithWait(0))...)
		if f.wantErr("Acquire", err, want); f.Failed() {
			f.FailNow()
		}
		return h
	}
	openAll := func(_ *fixture, clients []*holdfast.Client, name string) acquireFunc {
		return func(ctx context.Context, opts ...holdfast.AcquireOption) (holdfast.Hold, error) {
			return open(clients[0], name).Acquire(ctx, 3, opts...)
		}
	}
	return append(hostFaults("a "+kind+"'s permits", openAll), []scenario{
		{kind + "s that are used concurrently each keep their limit", func(f *fixture) {
			mine, theirs := f.clients(f.withShortLease())[0], f.clients()[0]
			names, holds := make([]string, 16), make([]holdfast.Hold, 16)
			f.concurrently(len(names), func(i int) (err error) {
				names[i] = f.name()
				holds[i], err = open(mine, names[i]).Acquire(f.ctx(), 2)
				return err
			})
			f.outlastLease()
			for _, name := range names {
				acquire(f, open(theirs, name), 2, holdfast.ErrNotAcquired)
				acquire(f, open(theirs, name), 1, nil)
			}
			f.concurrently(len(holds), func(i int) error { return holds[i].Unlock(f.ctx()) })
			for _, name := range names {
				if free, held, err := open(theirs, name).Permits(f.ctx()); free != 2 || held != 1 || err != nil {
					f.Errorf("Permits: got %d free, %d held, %v, want 2 and 1", free, held, err)
				}
			}
		}},
		{"a " + kind + " reclaims expired permits and can grow", func(f *fixture) {
			name := f.longName()
			mine, theirs := open(f.clients()[0], name), open(f.clients()[0], name)
			acquire(f, mine, 3, nil, holdfast.WithLease(f.lease()))
			f.wantErr("AddPermits", theirs.AddPermits(f.ctx(), 1), nil)
			f.outlastLease()
			acquire(f, theirs, 4, nil)
			acquire(f, mine, 1, holdfast.ErrNotAcquired)
		}},
		{"a release wakes the waiter of a " + kind, func(f *fixture) {
			f.needsPubSub()
			name := f.name()
			h := acquire(f, open(f.clients()[0], name), 3, nil)
			probe, clients := f.newWakeUpProbe()
			done := f.startWaiting(func() error {
				_, err := open(clients[0], name).Acquire(f.ctx(), 1)
				return err
			})
			probe.wantWoken(func() { f.mustUnlock(h) }, func() { f.wantPromptReturn(done) })
		}},
	}...)
}

var latches = []scenario{
	{"latches that are used concurrently each keep their count", func(f *fixture) {
		mine, theirs := f.clients()[0], f.clients()[0]
		names := make([]string, 16)
		f.concurrently(len(names), func(i int) error {
			names[i] = f.longName()
			_, err := mine.CountDownLatch(names[i]).TrySetCount(f.ctx(), 3)
			return err
		})
		for range 2 {
			f.concurrently(len(names), func(i int) error { return mine.CountDownLatch(names[i]).CountDownOnce(f.ctx(), "work") })
		}
		for _, name := range names {
			if n, err := theirs.CountDownLatch(name).Count(f.ctx()); n != 2 || err != nil {
				f.Errorf("Count: got %d, %v, want 2", n, err)
			}
		}
	}},
	{"the last count-down wakes the waiter of a latch", func(f *fixture) {
		f.needsPubSub()
		// A latch's span has no wake-up event. Instead, all rounds share one hang timeout,
		// which five fallback polls of at least 4.5 s each would exceed.
		ctx, mine, theirs := f.ctx(), f.clients()[0], f.clients()[0]
		for range 5 {
			name := f.name()
			_, err := mine.CountDownLatch(name).TrySetCount(ctx, 1)
			f.wantErr("TrySetCount", err, nil)
			done := f.startWaiting(func() error { return theirs.CountDownLatch(name).Wait(ctx) })
			f.wantErr("CountDown", mine.CountDownLatch(name).CountDown(ctx), nil)
			f.wantPromptReturn(done)
		}
	}},
}
