package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// While Valkey moves a slot atomically, every lock type keeps its holds, stays exclusive
// and makes progress, and a waiter resubscribes on the new node.
func TestLocksSurviveAnAtomicSlotMigration(t *testing.T) {
	redistest.NeedAtomicMigration(t)
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	release := holdWithWaiters(z)
	awaitProgress, stop := contend(z, ":contended:")
	awaitProgress()
	from, to := ownerAndOther(z, migrationTag)
	for range 3 {
		z.Nodes.MoveSlotAtomically(t, keys.Slot(migrationTag), from, to)
		awaitSubscription(z, heldChannel, to)
		awaitProgress()
		from, to = to, from
	}
	stop()
	release()
}

// A slot moves atomically, and the replica of its new master is then promoted, with or
// without a crash. Every lock type keeps its holds, stays exclusive and makes progress. A
// waiter is subscribed on the new shard, and all waiters acquire after the releases.
func TestLocksSurviveAFailoverAfterAnAtomicSlotMigration(t *testing.T) {
	redistest.NeedAtomicMigration(t)
	t.Parallel()
	for _, crash := range []bool{false, true} {
		t.Run(fmt.Sprint("crash=", crash), func(t *testing.T) {
			t.Parallel()
			z := newManualFailoverCluster(t)
			release := holdWithWaiters(z)
			awaitProgress, stop := contend(z, ":contended:")
			awaitProgress()
			from, to := ownerAndOther(z, migrationTag)
			z.Server = z.Nodes.ReplicasOf(to)[0]
			z.Nodes.MoveSlotAtomically(t, keys.Slot(migrationTag), from, to)
			awaitProgress()
			if crash {
				// A crash loses the writes that are not replicated yet.
				stop()
				awaitReplica(z, to)
				to.Kill()
				z.Exec("CLUSTER", "FAILOVER", "TAKEOVER")
			} else {
				z.Exec("CLUSTER", "FAILOVER")
			}
			z.Nodes.AwaitOwner(t, keys.Slot(migrationTag), z.Server)
			awaitSubscription(z, heldChannel, z.Server, to) // a demoted master still gets the messages
			if crash {
				// The crash may have undone background releases of the earlier names.
				awaitProgress, stop = contend(z, ":after:")
			}
			awaitProgress()
			stop()
			release()
		})
	}
}

// An acquireFunc acquires one particular lock or permit through a client.
type acquireFunc func(context.Context, *holdfast.Client) (holdfast.Hold, error)

// A conflict is two acquires that exclude each other.
type conflict struct{ first, second acquireFunc }

// conflicts returns one conflict for each lock type, on names that start with prefix.
func conflicts(prefix string) map[string]conflict {
	locks := func(lock func(*holdfast.Client) holdfast.Lock) acquireFunc {
		return func(ctx context.Context, c *holdfast.Client) (holdfast.Hold, error) { return lock(c).Lock(ctx) }
	}
	read := func(name string) acquireFunc {
		return locks(func(c *holdfast.Client) holdfast.Lock { return c.ReadWriteLock(prefix + name).ReadLock() })
	}
	write := func(name string) acquireFunc {
		return locks(func(c *holdfast.Client) holdfast.Lock { return c.ReadWriteLock(prefix + name).WriteLock() })
	}
	all := map[string]conflict{
		"reader, then writer": {read("read"), write("read")},
		"writer, then reader": {write("write"), read("write")},
	}
	two := holdfast.WithInitialPermits(2)
	for name, acquire := range map[string]acquireFunc{
		"plain":  locks(func(c *holdfast.Client) holdfast.Lock { return c.RLock(prefix + "plain") }),
		"fair":   locks(func(c *holdfast.Client) holdfast.Lock { return c.FairLock(prefix + "fair") }),
		"fenced": locks(func(c *holdfast.Client) holdfast.Lock { return c.FencedLock(prefix + "fenced") }),
		"semaphore": func(ctx context.Context, c *holdfast.Client) (holdfast.Hold, error) {
			return c.Semaphore(prefix+"semaphore", two, holdfast.WithIdleExpiry(time.Minute)).Acquire(ctx, 2)
		},
		"permit semaphore": func(ctx context.Context, c *holdfast.Client) (holdfast.Hold, error) {
			return c.PermitSemaphore(prefix+"permits", two).Acquire(ctx, 2)
		},
	} {
		all[name] = conflict{acquire, acquire}
	}
	return all
}

// holdWithWaiters acquires a lock of each type, and makes another client wait for it.
// release verifies that the holds have lasted, and that each waiter then acquires.
func holdWithWaiters(z *fixture.Cluster) (release func()) {
	holder, waiter := z.Connect(), z.Connect()
	var releases []func()
	for name, pair := range conflicts(migrationTag + ":held:") {
		h, err := pair.first(z.Ctx(), holder)
		if err != nil {
			z.Fatalf("%s: %v", name, err)
		}
		w := z.StartAcquire(func(ctx context.Context, _ ...holdfast.AcquireOption) (holdfast.Hold, error) {
			return pair.second(ctx, waiter)
		})
		releases = append(releases, func() {
			z.WantError(name+": Extend", h.Extend(z.Ctx(), time.Minute), nil)
			select {
			case <-w.Done:
				z.Fatalf("%s: the waiter returned %v while the lock was held", name, w.Err)
			default:
			}
			z.WantError(name+": Unlock", h.Unlock(z.Ctx()), nil)
			z.AwaitAndUnlock(fixture.Timeout, w)
		})
	}
	return func() {
		for _, release := range releases {
			release()
		}
	}
}

// heldChannel is the channel of the plain lock of holdWithWaiters. Unless its waiter
// resubscribes on the slot's new shard, it notices a release only by polling.
var heldChannel = keys.Channel(migrationTag + ":held:plain")

// contend makes two clients compete for a lock of each type until stop is called.
// awaitProgress waits until each lock has been acquired several more times.
func contend(z *fixture.Cluster, prefix string) (awaitProgress, stop func()) {
	var stopped atomic.Bool
	var workers sync.WaitGroup
	clients, counters := []*holdfast.Client{z.Connect(), z.Connect()}, map[string]*fixture.OverlapCounter{}
	ctx, cancel := context.WithCancel(context.Background())
	for name, pair := range conflicts(migrationTag + prefix) {
		inside := new(fixture.OverlapCounter)
		counters[name] = inside
		for i, acquire := range []acquireFunc{pair.first, pair.second} {
			workers.Go(func() {
				for !stopped.Load() {
					h, err := acquire(ctx, clients[i])
					if err == nil {
						inside.Enter()
						time.Sleep(5 * time.Millisecond)
						inside.Leave()
						// An Unlock that times out continues in the background.
						if err = h.Unlock(ctx); errors.Is(err, holdfast.ErrUnavailable) {
							err = nil
						}
					}
					if err != nil && !errors.Is(err, context.Canceled) {
						z.Errorf("%s: %v", name, err)
						return
					}
				}
			})
		}
	}
	stop = sync.OnceFunc(func() {
		stopped.Store(true)
		cancel()
		workers.Wait()
		for name, inside := range counters {
			if n := inside.Overlaps.Load(); n > 0 {
				z.Errorf("%s: got %d overlaps, want none", name, n)
			}
		}
	})
	z.Cleanup(stop)
	return func() {
		z.Helper()
		for name, inside := range counters {
			before := inside.Turns.Load()
			redistest.Eventually(z, fixture.Timeout, name+" is acquired", func() bool { return inside.Turns.Load() > before+2 })
		}
	}, stop
}
