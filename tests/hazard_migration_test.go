package tests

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
)

// masters returns the master that serves name, and the other of the first two masters.
func (z *clustered) masters(name string) (owner, other *redistest.Server) {
	owner = z.cluster.MasterOf(name)
	return owner, z.cluster.Nodes[1-slices.Index(z.cluster.Nodes, owner)]
}

// An interruptionWatcher is a hook that closes seen when a migration interrupts a script.
type interruptionWatcher struct {
	*errorInjector // for the hooks that it does not need; injects nothing
	once           sync.Once
	seen           chan struct{}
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
	type scenario func(z *clustered, name string) (call func() error, moved []string)
	one := holdfast.WithInitialPermits(1)
	readerUnlocks := func(onTarget bool) scenario {
		return func(z *clustered, name string) (func() error, []string) {
			read := z.client.ReadWriteLock(name).ReadLock()
			own, other := z.mustLock(read), z.mustLock(read)
			lease := func(h holdfast.Hold) string { return "{" + name + "}:" + h.Owner() + ":rwlock_timeout:1" }
			unlock := func() error { return own.Unlock(z.ctx()) }
			if onTarget {
				return unlock, []string{name, lease(own)}
			}
			return unlock, []string{lease(other)}
		}
	}
	for name, prepare := range map[string]scenario{
		"reclaiming an expired permit": func(z *clustered, name string) (func() error, []string) {
			z.server = cluster.MasterOf(name)
			z.redis("SET", name, 0)
			z.redis("ZADD", "holdfast_permits:{"+name+"}", 1, "dead/1")
			return func() error {
				_, err := z.client.Semaphore(name).Acquire(z.ctx(), 1)
				return err
			}, nil
		},
		"the last Unlock with idle expiry": func(z *clustered, name string) (func() error, []string) {
			h, err := z.client.Semaphore(name, one, holdfast.WithIdleExpiry(time.Minute)).Acquire(z.ctx(), 1)
			if err != nil {
				z.Fatal(err)
			}
			return func() error { return h.Unlock(z.ctx()) }, nil
		},
		"a reader unlocks on the source": readerUnlocks(false),
		"a reader unlocks on the target": readerUnlocks(true),
	} {
		t.Run(name, func(t *testing.T) {
			z := &clustered{hazard: &hazard{T: t}, cluster: cluster}
			rdb, watcher := cluster.Client(t), &interruptionWatcher{errorInjector: new(errorInjector), seen: make(chan struct{})}
			rdb.AddHook(watcher)
			z.client = z.newClient(rdb)
			call, moved := prepare(z, name)
			from, to := z.masters(name)
			slot, result := keys.Slot(name), make(chan error, 1)
			z.want("BeginMove", errors.Join(cluster.BeginMove(z.ctx(), slot, from, to), cluster.MoveKeys(z.ctx(), from, to, moved...)), nil)
			go func() { result <- call() }()
			z.waitFor(patience, "the script is interrupted", watcher.seen)
			z.want("FinishMove", cluster.FinishMove(z.ctx(), slot, from, to), nil)
			z.want("the call", redistest.Await(t, patience, "the call returns", result), nil)
			redistest.Eventually(t, patience, "the masters agree", func() bool { return z.epoch(from) == z.epoch(to) })
		})
	}
}

// A release empties the set of holders with its first permit, and must not fail on the
// second, which is already gone. A retry could not tell that the first is still uncounted.
func TestHazardSlotMigrationLeaksNoPermit(t *testing.T) {
	t.Parallel()
	z := newClustered(t, 2, 0)
	s := z.client.PermitSemaphore("orders", holdfast.WithInitialPermits(2))
	h, err := s.Acquire(z.ctx(), 2)
	if err != nil {
		t.Fatal(err)
	}
	z.want("Release", s.Release(z.ctx(), strings.Split(h.Owner(), ",")[1]), nil)
	from, to := z.masters("orders")
	z.want("BeginMove", z.cluster.BeginMove(z.ctx(), keys.Slot("orders"), from, to), nil)
	z.want("Unlock", h.Unlock(z.ctx()), holdfast.ErrLost)
	z.want("FinishMove", z.cluster.FinishMove(z.ctx(), keys.Slot("orders"), from, to), nil)
	if free, held, err := s.Permits(z.ctx()); free != 2 || held != 0 || err != nil {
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
func (z *clustered) holdWithWaiters() (release func()) {
	holder, rival := z.connect(), z.connect()
	var releases []func()
	for name, r := range rivalries(migrationTag + ":held:") {
		h, err := r.first(z.ctx(), holder)
		if err != nil {
			z.Fatalf("%s: %v", name, err)
		}
		w := &waiter{done: make(chan struct{})}
		go func() {
			defer close(w.done)
			w.hold, w.err = r.second(z.Context(), rival)
		}()
		releases = append(releases, func() {
			z.want(name+": Extend", h.Extend(z.ctx(), time.Minute), nil)
			select {
			case <-w.done:
				z.Fatalf("%s: the waiter returned %v while the lock was held", name, w.err)
			default:
			}
			z.want(name+": Unlock", h.Unlock(z.ctx()), nil)
			z.gets(patience, w)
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
func (z *clustered) awaitSubscription(shard ...*redistest.Server) {
	z.Helper()
	redistest.Eventually(z, patience, "the waiter is subscribed on the slot's new shard", func() bool {
		return slices.ContainsFunc(shard, func(node *redistest.Server) bool {
			reply, err := node.Do(z.ctx(), "PUBSUB", "SHARDNUMSUB", keys.Channel(migrationTag+":held:plain")).Slice()
			return err == nil && reply[1] != int64(0)
		})
	})
}

// contend makes two clients compete for a lock of each type until stop is called.
// awaitProgress waits until each lock has been acquired several more times.
func (z *clustered) contend(prefix string) (awaitProgress, stop func()) {
	var stopped atomic.Bool
	var workers sync.WaitGroup
	clients, registers := []*holdfast.Client{z.connect(), z.connect()}, map[string]*register{}
	ctx, cancel := context.WithCancel(context.Background())
	for name, r := range rivalries(migrationTag + prefix) {
		inside := new(register)
		registers[name] = inside
		for i, acquire := range []contestant{r.first, r.second} {
			workers.Go(func() {
				for !stopped.Load() {
					h, err := acquire(ctx, clients[i])
					if err == nil {
						inside.enter()
						time.Sleep(5 * time.Millisecond)
						inside.leave()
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
			if n := inside.overlaps.Load(); n > 0 {
				z.Errorf("%s: got %d overlaps, want none", name, n)
			}
		}
	})
	z.Cleanup(stop)
	return func() {
		z.Helper()
		for name, inside := range registers {
			before := inside.turns.Load()
			redistest.Eventually(z, patience, name+" is acquired", func() bool { return inside.turns.Load() > before+2 })
		}
	}, stop
}

func TestHazardSlotMigratesAtomically(t *testing.T) {
	redistest.NeedAtomicMigration(t)
	t.Parallel()
	z := newClustered(t, 2, 0)
	release := z.holdWithWaiters()
	awaitProgress, stop := z.contend(":contended:")
	awaitProgress()
	from, to := z.masters(migrationTag)
	for range 3 {
		z.cluster.MoveSlotAtomically(t, keys.Slot(migrationTag), from, to)
		z.awaitSubscription(to)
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
			z := &clustered{hazard: &hazard{T: t}, cluster: redistest.StartCluster(t, 2, 1, "--cluster-node-timeout", "4000")}
			release := z.holdWithWaiters()
			awaitProgress, stop := z.contend(":contended:")
			awaitProgress()
			from, to := z.masters(migrationTag)
			z.server = z.cluster.ReplicasOf(to)[0]
			z.cluster.MoveSlotAtomically(t, keys.Slot(migrationTag), from, to)
			awaitProgress()
			if crash {
				// A crash loses the writes that are not replicated yet.
				stop()
				z.awaitReplica(to)
				to.Kill()
				z.redis("CLUSTER", "FAILOVER", "TAKEOVER")
			} else {
				z.redis("CLUSTER", "FAILOVER")
			}
			z.cluster.AwaitOwner(t, keys.Slot(migrationTag), z.server)
			z.awaitSubscription(z.server, to) // a demoted master still gets the messages
			if crash {
				// The crash may have undone background releases of the earlier names.
				awaitProgress, stop = z.contend(":after:")
			}
			awaitProgress()
			stop()
			release()
		})
	}
}

// awaitReplica waits until a replica has everything that master has written so far.
func (z *clustered) awaitReplica(master *redistest.Server) {
	z.Helper()
	conn := master.Client(z, func(o *redis.Options) { o.ReadTimeout = patience }).Conn()
	defer conn.Close()
	z.want("SET", conn.Set(z.ctx(), migrationTag+":barrier", 1, 0).Err(), nil)
	if n, err := conn.Wait(z.ctx(), 1, patience).Result(); n != 1 {
		z.Fatalf("WAIT: got %d, %v, want 1", n, err)
	}
}
