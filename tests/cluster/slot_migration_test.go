package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// masters returns the master that serves name, and the other of the first two masters.
func masters(z *fixture.Cluster, name string) (owner, other *redistest.Server) {
	owner = z.Nodes.MasterOf(name)
	return owner, z.Nodes.Nodes[1-slices.Index(z.Nodes.Nodes, owner)]
}

// An interruptionWatcher is a hook that closes seen when a migration interrupts a script.
type interruptionWatcher struct {
	*fixture.ErrorInjector // for the hooks that it does not need; injects nothing
	once                   sync.Once
	seen                   chan struct{}
}

func (w *interruptionWatcher) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		err := next(ctx, cmd)
		if text := cmd.String(); strings.Contains(text, "non local key") || strings.Contains(text, "rehashing of the slot") {
			w.once.Do(func() { close(w.seen) })
		}
		return err
	}
}

// These scripts start on a node that has all their declared keys, and then access a key
// that it lacks. Each server has its own wording for that error.
func TestHazardSlotMigrationInterruptsAScript(t *testing.T) {
	t.Parallel()
	cluster := redistest.StartCluster(t, 2, 0)
	// A scenario returns the call to interrupt, and the keys that migrate before it.
	type scenario func(z *fixture.Cluster, name string) (call func() error, moved []string)
	one := holdfast.WithInitialPermits(1)
	readerUnlocks := func(onTarget bool) scenario {
		return func(z *fixture.Cluster, name string) (func() error, []string) {
			read := z.Client.ReadWriteLock(name).ReadLock()
			own, other := z.MustLock(read), z.MustLock(read)
			lease := func(h holdfast.Hold) string { return "{" + name + "}:" + h.Owner() + ":rwlock_timeout:1" }
			unlock := func() error { return own.Unlock(z.Ctx()) }
			if onTarget {
				return unlock, []string{name, lease(own)}
			}
			return unlock, []string{lease(other)}
		}
	}
	for name, prepare := range map[string]scenario{
		"reclaiming an expired permit": func(z *fixture.Cluster, name string) (func() error, []string) {
			z.Server = cluster.MasterOf(name)
			z.Exec("SET", name, 0)
			z.Exec("ZADD", "holdfast_permits:{"+name+"}", 1, "dead/1")
			return func() error {
				_, err := z.Client.Semaphore(name).Acquire(z.Ctx(), 1)
				return err
			}, nil
		},
		"the last Unlock with idle expiry": func(z *fixture.Cluster, name string) (func() error, []string) {
			h, err := z.Client.Semaphore(name, one, holdfast.WithIdleExpiry(time.Minute)).Acquire(z.Ctx(), 1)
			if err != nil {
				z.Fatal(err)
			}
			return func() error { return h.Unlock(z.Ctx()) }, nil
		},
		"a reader unlocks on the source": readerUnlocks(false),
		"a reader unlocks on the target": readerUnlocks(true),
	} {
		t.Run(name, func(t *testing.T) {
			z := &fixture.Cluster{Env: &fixture.Env{T: t}, Nodes: cluster}
			rdb, watcher := cluster.Client(t), &interruptionWatcher{ErrorInjector: new(fixture.ErrorInjector), seen: make(chan struct{})}
			rdb.AddHook(watcher)
			z.Client = z.NewClient(rdb)
			call, moved := prepare(z, name)
			from, to := masters(z, name)
			slot, result := keys.Slot(name), make(chan error, 1)
			z.WantError("BeginMove", errors.Join(cluster.BeginMove(z.Ctx(), slot, from, to), cluster.MoveKeys(z.Ctx(), from, to, moved...)), nil)
			go func() { result <- call() }()
			z.Await(fixture.Timeout, "the script is interrupted", watcher.seen)
			z.WantError("FinishMove", cluster.FinishMove(z.Ctx(), slot, from, to), nil)
			z.WantError("the call", redistest.Await(t, fixture.Timeout, "the call returns", result), nil)
			redistest.Eventually(t, fixture.Timeout, "the masters agree", func() bool { return z.Epoch(from) == z.Epoch(to) })
		})
	}
}

// A release empties the set of holders with its first permit, and must not fail on the
// second, which is already gone. A retry could not tell that the first is still uncounted.
func TestHazardSlotMigrationLeaksNoPermit(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	s := z.Client.PermitSemaphore("orders", holdfast.WithInitialPermits(2))
	h, err := s.Acquire(z.Ctx(), 2)
	if err != nil {
		t.Fatal(err)
	}
	z.WantError("Release", s.Release(z.Ctx(), strings.Split(h.Owner(), ",")[1]), nil)
	from, to := masters(z, "orders")
	z.WantError("BeginMove", z.Nodes.BeginMove(z.Ctx(), keys.Slot("orders"), from, to), nil)
	z.WantError("Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
	z.WantError("FinishMove", z.Nodes.FinishMove(z.Ctx(), keys.Slot("orders"), from, to), nil)
	if free, held, err := s.Permits(z.Ctx()); free != 2 || held != 0 || err != nil {
		t.Errorf("got %d free and %d held permits, %v, want 2 and 0", free, held, err)
	}
}

// migrationTag puts all locks of the tests below in one slot.
const migrationTag = "{orders}"

// A contestant acquires one particular lock or permit through a client.
type contestant func(context.Context, *holdfast.Client) (holdfast.Hold, error)

// A rivalry is two contestants that exclude each other.
type rivalry struct{ first, second contestant }

// rivalries returns one rivalry for each lock type, on names that start with prefix.
func rivalries(prefix string) map[string]rivalry {
	locks := func(lock func(*holdfast.Client) holdfast.Lock) contestant {
		return func(ctx context.Context, c *holdfast.Client) (holdfast.Hold, error) { return lock(c).Lock(ctx) }
	}
	read := func(name string) contestant {
		return locks(func(c *holdfast.Client) holdfast.Lock { return c.ReadWriteLock(prefix + name).ReadLock() })
	}
	write := func(name string) contestant {
		return locks(func(c *holdfast.Client) holdfast.Lock { return c.ReadWriteLock(prefix + name).WriteLock() })
	}
	all := map[string]rivalry{
		"reader, then writer": {read("read"), write("read")},
		"writer, then reader": {write("write"), read("write")},
	}
	two := holdfast.WithInitialPermits(2)
	for name, acquire := range map[string]contestant{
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
		all[name] = rivalry{acquire, acquire}
	}
	return all
}

// holdWithWaiters acquires a lock of each type, and makes another client wait for it.
// release verifies that the holds have lasted, and that each waiter succeeds them.
func holdWithWaiters(z *fixture.Cluster) (release func()) {
	holder, rival := z.Connect(), z.Connect()
	var releases []func()
	for name, r := range rivalries(migrationTag + ":held:") {
		h, err := r.first(z.Ctx(), holder)
		if err != nil {
			z.Fatalf("%s: %v", name, err)
		}
		w := &fixture.Waiter{Done: make(chan struct{})}
		go func() {
			defer close(w.Done)
			w.Hold, w.Err = r.second(z.Context(), rival)
		}()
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

// awaitSubscription waits until the waiter for the plain lock of holdWithWaiters has
// followed the slot to a node of shard. Otherwise it would notice a release only by polling.
func awaitSubscription(z *fixture.Cluster, shard ...*redistest.Server) {
	z.Helper()
	redistest.Eventually(z, fixture.Timeout, "the waiter is subscribed on the slot's new shard", func() bool {
		return slices.ContainsFunc(shard, func(node *redistest.Server) bool {
			reply, err := node.Do(z.Ctx(), "PUBSUB", "SHARDNUMSUB", keys.Channel(migrationTag+":held:plain")).Slice()
			return err == nil && reply[1] != int64(0)
		})
	})
}

// contend makes two clients compete for a lock of each type until stop is called.
// awaitProgress waits until each lock has been acquired several more times.
func contend(z *fixture.Cluster, prefix string) (awaitProgress, stop func()) {
	var stopped atomic.Bool
	var workers sync.WaitGroup
	clients, registers := []*holdfast.Client{z.Connect(), z.Connect()}, map[string]*fixture.OverlapCounter{}
	ctx, cancel := context.WithCancel(context.Background())
	for name, r := range rivalries(migrationTag + prefix) {
		inside := new(fixture.OverlapCounter)
		registers[name] = inside
		for i, acquire := range []contestant{r.first, r.second} {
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
		for name, inside := range registers {
			if n := inside.Overlaps.Load(); n > 0 {
				z.Errorf("%s: got %d overlaps, want none", name, n)
			}
		}
	})
	z.Cleanup(stop)
	return func() {
		z.Helper()
		for name, inside := range registers {
			before := inside.Turns.Load()
			redistest.Eventually(z, fixture.Timeout, name+" is acquired", func() bool { return inside.Turns.Load() > before+2 })
		}
	}, stop
}

func TestHazardSlotMigratesAtomically(t *testing.T) {
	redistest.NeedAtomicMigration(t)
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	release := holdWithWaiters(z)
	awaitProgress, stop := contend(z, ":contended:")
	awaitProgress()
	from, to := masters(z, migrationTag)
	for range 3 {
		z.Nodes.MoveSlotAtomically(t, keys.Slot(migrationTag), from, to)
		awaitSubscription(z, to)
		awaitProgress()
		from, to = to, from
	}
	stop()
	release()
}

// The replica of a migration's target receives the slot's keys from that target, so it
// must have every lock when it is promoted.
func TestHazardSlotMigratesAtomicallyBeforeAFailover(t *testing.T) {
	redistest.NeedAtomicMigration(t)
	t.Parallel()
	for _, crash := range []bool{false, true} {
		t.Run(fmt.Sprint("crash=", crash), func(t *testing.T) {
			t.Parallel()
			// The test starts each failover itself, so a slow node must not cause another.
			z := &fixture.Cluster{Env: &fixture.Env{T: t}, Nodes: redistest.StartCluster(t, 2, 1, "--cluster-node-timeout", "4000")}
			release := holdWithWaiters(z)
			awaitProgress, stop := contend(z, ":contended:")
			awaitProgress()
			from, to := masters(z, migrationTag)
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
			awaitSubscription(z, z.Server, to) // a demoted master still gets the messages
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

// awaitReplica waits until a replica has everything that master has written so far.
func awaitReplica(z *fixture.Cluster, master *redistest.Server) {
	z.Helper()
	conn := master.Client(z, func(o *redis.Options) { o.ReadTimeout = fixture.Timeout }).Conn()
	defer conn.Close()
	z.WantError("SET", conn.Set(z.Ctx(), migrationTag+":barrier", 1, 0).Err(), nil)
	if n, err := conn.Wait(z.Ctx(), 1, fixture.Timeout).Result(); n != 1 {
		z.Fatalf("WAIT: got %d, %v, want 1", n, err)
	}
}
