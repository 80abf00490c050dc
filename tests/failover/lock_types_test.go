package failover

import (
	"context"
	"testing"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// Only the recovery delay protects against a flush, and only replica acknowledgements
// end the hold on a partitioned primary.
func runRepresentativeFaults(t *testing.T, newWorkload func(*trial) workload) {
	flushed.run(t, newWorkload, neither, both)
	partitioned.run(t, newWorkload, neither, both)
}

// Every lock type and semaphore has two holders after a fault without the options, and
// only one with both.
func TestBothOptionsPreserveExclusionForEveryLockType(t *testing.T) {
	t.Parallel()
	redistest.Long(t)
	for _, k := range []kind{
		{name: "fair lock", hold: lock(func(c *holdfast.Client, name string) holdfast.Lock { return c.FairLock(name) })},
		{name: "fenced lock", hold: lock(func(c *holdfast.Client, name string) holdfast.Lock { return c.FencedLock(name) })},
		{name: "reader against writers", hold: readLock, contend: writeLock},
		{name: "writer against readers", hold: writeLock, contend: readLock},
		{name: "semaphore", hold: acquireSemaphore},
		{name: "permit semaphore", hold: acquirePermit},
		{name: "multi lock", hold: lock(func(c *holdfast.Client, name string) holdfast.Lock {
			return c.MultiLock(c.RLock(name+":1"), c.RLock(name+":2"))
		})},
		{name: "mixed multi lock", hold: lock(func(c *holdfast.Client, name string) holdfast.Lock {
			return c.MultiLock(c.FairLock(name+":1"), c.ReadWriteLock(name+":2").WriteLock())
		})},
	} {
		t.Run(k.name, func(t *testing.T) {
			t.Parallel()
			runRepresentativeFaults(t, k.workload)
		})
	}
}

var plainLock = kind{hold: lock(func(c *holdfast.Client, name string) holdfast.Lock { return c.RLock(name) })}

var (
	readLock  = lock(func(c *holdfast.Client, name string) holdfast.Lock { return c.ReadWriteLock(name).ReadLock() })
	writeLock = lock(func(c *holdfast.Client, name string) holdfast.Lock { return c.ReadWriteLock(name).WriteLock() })
)

func lock(newLock func(*holdfast.Client, string) holdfast.Lock) acquireFunc {
	return func(ctx context.Context, p process, name string, opts ...holdfast.AcquireOption) (holdfast.Hold, error) {
		return newLock(p.clients[0], name).Lock(ctx, opts...)
	}
}

func acquireSemaphore(ctx context.Context, p process, name string, opts ...holdfast.AcquireOption) (holdfast.Hold, error) {
	return p.clients[0].Semaphore(name, holdfast.WithInitialPermits(1)).Acquire(ctx, 1, opts...)
}

func acquirePermit(ctx context.Context, p process, name string, opts ...holdfast.AcquireOption) (holdfast.Hold, error) {
	return p.clients[0].PermitSemaphore(name, holdfast.WithInitialPermits(1)).Acquire(ctx, 1, opts...)
}
