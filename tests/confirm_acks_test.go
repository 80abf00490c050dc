package tests

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// withPrefix keeps the locks of concurrent subtests apart.
func withPrefix(prefix string) holdfast.Option {
	return holdfast.WithNameMapper(func(name string) string { return prefix + ":" + name })
}

func TestUnacknowledgedAcquiresAreRolledBack(t *testing.T) {
	t.Parallel()
	z := newReplicated(t)
	holds := map[string]holdfast.Hold{}
	for name, open := range acquirers {
		holds[name] = z.mustAcquire(open(z.connectTo(z.server, withAck, withPrefix("held "+name))))
	}
	resume := z.stall(z.replica)
	var all sync.WaitGroup
	for name, open := range acquirers {
		c, other := z.connectTo(z.server, withAck, withPrefix(name)), z.connectTo(z.server, withPrefix(name))
		all.Go(func() {
			_, err := open(c)(z.ctx(), singleAttempt)
			z.wantUnavailable(name, err, "replicas", "acknowledged")
			// Without a rollback, this would take the whole lease.
			h, err := open(other)(z.ctx(), holdfast.WithWait(20*time.Second))
			if z.want(name+": another client", err, nil); err == nil {
				z.want(name+": Unlock", h.Unlock(z.ctx()), nil)
			}
		})
		all.Go(func() {
			ctx, cancel := context.WithTimeout(z.ctx(), 1500*time.Millisecond)
			defer cancel()
			z.want(name+": Extend", holds[name].Extend(ctx, time.Minute), holdfast.ErrUnavailable)
			z.want(name+": Unlock", holds[name].Unlock(z.ctx()), nil)
		})
	}
	all.Wait()
	w := wait(z.ctx(), z.connectTo(z.server, withAck).RLock("orders"))
	resume()
	z.gets(patience, w)
}

func TestUnacknowledgedRenewalsDoNotKeepAHold(t *testing.T) {
	t.Parallel()
	z := newReplicated(t)
	h := z.mustLock(z.connectTo(z.server, withAck, holdfast.WithWatchdogTimeout(redistest.ShortLease)).RLock("orders"))
	z.stall(z.replica)
	z.waitFor(patience, "the hold is lost", h.Done())
	z.want("Err", h.Err(), holdfast.ErrLost)
}

func TestABusyLockNeedsNoAcknowledgement(t *testing.T) {
	t.Parallel()
	z := newReplicated(t)
	c := z.connectTo(z.server, withAck)
	z.mustLock(c.RLock("orders"))
	z.stall(z.replica)
	_, err := c.RLock("orders").Lock(z.ctx(), singleAttempt)
	z.want("Lock", err, holdfast.ErrNotAcquired)
}

// countingHook reports each pipeline before it is sent, and again when it has returned.
type countingHook struct {
	commandHook
	pipeline func(cmds []redis.Cmder) (done func())
}

func (h countingHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		defer h.pipeline(cmds)()
		return next(ctx, cmds)
	}
}

func TestAStalledReplicaLeavesConnectionsForUnlockAndTheApplication(t *testing.T) {
	t.Parallel()
	z := newReplicated(t)
	const poolSize = 4
	var waiting, started, excess atomic.Int64
	rdb := z.server.Client(t, func(o *redis.Options) { o.PoolSize = poolSize })
	rdb.AddHook(countingHook{func(context.Context, redis.Cmder) error { return nil }, func(cmds []redis.Cmder) func() {
		if cmds[len(cmds)-1].Name() != "wait" {
			return func() {}
		}
		if started.Add(1); waiting.Add(1) > poolSize/2 {
			excess.Add(1)
		}
		return func() { waiting.Add(-1) }
	}})
	c := z.newClient(rdb, withAck)
	holds := z.lockAll(c, numbered("held:%d", 10))
	z.stall(z.replica)
	ctx, cancel := context.WithCancel(z.ctx())
	var waiters []*waiter
	for i := range 200 {
		waiters = append(waiters, wait(ctx, c.RLock(fmt.Sprint("orders:", i))))
	}
	before := started.Load()
	redistest.Eventually(t, patience, "a WAIT has timed out", func() bool { return started.Load() > before+poolSize/2 })
	z.unlockAll(holds)
	z.want("PING", rdb.Ping(z.ctx()).Err(), nil)
	cancel()
	for _, w := range waiters {
		if <-w.done; w.err == nil {
			t.Error("got a lock, want none")
		}
	}
	if n := excess.Load(); n > 0 {
		t.Errorf("got more than %d concurrent WAITs %d times, want never", poolSize/2, n)
	}
}

// The reentries never return by themselves, because their WAIT is never answered.
func TestUnlockInterruptsAReentryThatWaitsForReplicas(t *testing.T) {
	t.Parallel()
	z := newReplicated(t)
	for name, open := range map[string]func(*holdfast.Client) holdfast.Lock{
		"plain": func(c *holdfast.Client) holdfast.Lock { return c.RLock("orders") },
		"multi": func(c *holdfast.Client) holdfast.Lock { return c.MultiLock(c.RLock("orders"), c.FairLock("users")) },
	} {
		proxy := faultproxy.New(t, z.server.Addr(), 1)
		lock := open(z.newClient(z.dial(proxy.Addr(), func(o *redis.Options) { o.ReadTimeout = -1 }), withAck, withPrefix(name)))
		h := z.mustLock(lock)
		proxy.Random("WAIT", faultproxy.Chance{P: 1, Decision: faultproxy.DropReply})
		var reentries []*waiter
		for range 4 {
			reentries = append(reentries, wait(context.WithoutCancel(h.Context(z.ctx())), lock, holdfast.WithWait(patience)))
		}
		redistest.Eventually(t, patience, "a reentry waits", func() bool { return len(proxy.Log()) > 0 })
		z.want(name+": Unlock", h.Unlock(z.ctx()), nil)
		proxy.Random("WAIT")
		proxy.KillAll()
		var all sync.WaitGroup
		for _, w := range reentries { // they continue as new owners, one at a time
			all.Go(func() {
				if <-w.done; w.err == nil {
					_ = w.hold.Unlock(z.ctx())
				}
				z.want(name+": the former reentry", w.err, nil)
			})
		}
		all.Wait()
	}
}

func TestADeadConnectionDoesNotBlockTheOnlyConfirmingWorker(t *testing.T) {
	t.Parallel()
	z := newReplicated(t)
	proxy := faultproxy.New(t, z.server.Addr(), 1)
	rdb := z.dial(proxy.Addr(), func(o *redis.Options) { o.PoolSize, o.ReadTimeout = 3, -1 })
	lock := z.newClient(rdb, withAck).RLock("orders")
	z.mustUnlock(z.mustLock(lock))
	proxy.OnNext("EVALSHA", faultproxy.DropRequest)
	z.mustUnlock(z.mustLock(lock))
	proxy.KillAll()
}

func TestOneWaitServesABatch(t *testing.T) {
	t.Parallel()
	z := newReplicated(t)
	var waits atomic.Int64
	proceed := make(chan struct{})
	rdb := z.server.Client(t)
	rdb.AddHook(commandHook(func(_ context.Context, cmd redis.Cmder) error {
		if cmd.Name() == "wait" && cmd.Args()[1] == 1 {
			waits.Add(1)
			<-proceed // the other callers queue up meanwhile
		}
		return nil
	}))
	c := z.newClient(rdb, withAck)
	var locks []holdfast.Lock
	for _, name := range numbered("orders:%d", 100) {
		locks = append(locks, c.RLock(name))
	}
	var waiters []*waiter
	for _, l := range locks {
		waiters = append(waiters, wait(z.ctx(), l))
	}
	redistest.Eventually(t, patience, "all workers are busy", func() bool { return waits.Load() >= 3 })
	close(proceed)
	for _, w := range waiters {
		z.gets(patience, w)
	}
	if n := waits.Load(); n >= 50 {
		t.Errorf("got %d WAITs for 100 acquires, want far fewer", n)
	}
}

// A hiddenClient is a wrapper that does not expose the options of its client.
type hiddenClient struct{ universalClient }

type universalClient = redis.UniversalClient

// go-redis applies its ReadTimeout to WAIT, and retries what times out.
func TestWaitFitsIntoTheReadTimeout(t *testing.T) {
	t.Parallel()
	z := newReplicated(t)
	var timeout atomic.Value
	rdb := z.server.Client(t, func(o *redis.Options) { o.ReadTimeout = 900 * time.Millisecond })
	rdb.AddHook(commandHook(func(_ context.Context, cmd redis.Cmder) error {
		if cmd.Name() == "wait" && cmd.NoRetry() {
			timeout.Store(fmt.Sprint(cmd.Args()[2]))
		}
		return nil
	}))
	z.mustLock(z.newClient(hiddenClient{rdb}, withAck).RLock("orders"))
	if got := timeout.Load(); got != "450" {
		t.Errorf("got a WAIT without retries for %v ms, want 450", got)
	}
}

// The second Extend finds the TTL of the first, and so writes nothing itself.
func TestAnExtendThatWritesNothingStillWaitsForReplicas(t *testing.T) {
	t.Parallel()
	z := newReplicated(t)
	rdb := z.server.Client(t, func(o *redis.Options) { o.ConnMaxLifetime = time.Nanosecond }) // always a new connection
	h := z.mustLock(z.newClient(rdb, withAck).RLock("orders"))
	z.stall(z.replica)
	z.redis("PEXPIRE", "orders", time.Hour.Milliseconds()) // an unacknowledged Extend
	ctx, cancel := context.WithTimeout(z.ctx(), 1500*time.Millisecond)
	defer cancel()
	z.want("Extend", h.Extend(ctx, time.Minute), holdfast.ErrUnavailable)
}

// Only the node with the lock can say whether its replica has acknowledged.
func TestWaitGoesToTheLocksClusterNode(t *testing.T) {
	t.Parallel()
	redistest.Long(t)
	z := newClustered(t, 2, 1)
	primary := z.cluster.MasterOf("{orders}")
	z.settle(func() *holdfast.Client { return z.connect(withAck) })
	elsewhere := slices.DeleteFunc(numbered("users:%d", 12), func(name string) bool { return z.cluster.MasterOf(name) == primary })
	// Each client has its own batches. They load the slot map before a node is stopped.
	var locks []holdfast.Lock
	for range 12 {
		z.client = z.connect(withAck)
		z.mustUnlock(z.mustLock(z.client.RLock("{orders}:0")))
		z.mustUnlock(z.mustLock(z.client.RLock(elsewhere[0])))
		locks = append(locks, z.client.RLock(fmt.Sprint("{orders}:", len(locks))))
	}
	z.stall(z.cluster.ReplicasOf(primary)[0])
	var all sync.WaitGroup
	for _, l := range locks {
		all.Go(func() {
			_, err := l.Lock(z.ctx(), singleAttempt)
			z.want("Lock", err, holdfast.ErrUnavailable)
		})
	}
	all.Wait()
	for _, name := range elsewhere {
		z.mustUnlock(z.mustLock(z.client.RLock(name)))
	}
}

func TestConfirmedHoldsSurviveSlotMigration(t *testing.T) {
	t.Parallel()
	redistest.Long(t)
	z := newClustered(t, 2, 1)
	connect := func() *holdfast.Client { return z.connect(withAck, withDelay) }
	from, to := z.cluster.MasterOf("{orders}"), z.cluster.MasterOf("{users}")
	for i := 0; to == from; i++ {
		to = z.cluster.MasterOf(strconv.Itoa(i))
	}
	z.settle(connect, from, to)
	c := connect()
	h := z.mustLock(c.RLock("{orders}:1"))
	extend := func(when string) {
		t.Helper()
		z.want("Extend "+when, h.Extend(z.ctx(), recoveryDelay), nil)
	}

	markers, _ := from.Do(z.ctx(), "KEYS", markerKey+"*").StringSlice()
	if len(markers) != 1 {
		t.Fatalf("got the markers %q on one node, want one", markers)
	}
	slot := keys.Slot("{orders}")
	z.want("BeginMove", z.cluster.BeginMove(z.ctx(), slot, from, to), nil)
	z.want("MoveKeys", z.cluster.MoveKeys(z.ctx(), from, to, "{orders}:1"), nil)
	extend("after ASK")
	z.mustUnlock(z.mustLock(c.RLock("{orders}:2"), singleAttempt))

	name := "stays"
	for z.cluster.MasterOf(name) != from {
		name += "+"
	}
	stays := z.mustLock(c.RLock(name))
	z.want("BeginMove", z.cluster.BeginMove(z.ctx(), keys.Slot(markers[0]), from, to), nil)
	z.want("MoveKeys", z.cluster.MoveKeys(z.ctx(), from, to, markers[0]), nil)
	z.want("Extend while the marker migrates", stays.Extend(z.ctx(), recoveryDelay), nil)

	z.want("FinishMove", z.cluster.FinishMove(z.ctx(), slot, from, to), nil)
	extend("after MOVED")
	z.mustUnlock(h)
}

// Redis ends WAIT with an error reply, although the acquire has been executed.
func TestALockIsRolledBackIfWaitEndsWithAnError(t *testing.T) {
	t.Parallel()
	z := newReplicated(t)
	c := z.connectTo(z.server, withAck)
	z.mustUnlock(z.mustLock(c.RLock("orders")))
	z.redis("ACL", "SETUSER", "default", "-wait")
	z.wantRefused(c.RLock("orders").Lock, "WAIT", "NOPERM")
	z.mustUnlock(z.mustLock(z.direct().RLock("orders"), holdfast.WithWait(20*time.Second)))

	z.redis("ACL", "SETUSER", "default", "+wait")
	z.stall(z.replica)
	w := wait(z.ctx(), c.RLock("orders"), singleAttempt)
	redistest.Eventually(t, patience, "the attempt has ended", func() bool {
		clients, _ := z.server.Do(z.ctx(), "CLIENT", "LIST").Text()
		for line := range strings.Lines(clients) {
			if id, _, _ := strings.Cut(strings.TrimPrefix(line, "id="), " "); strings.Contains(line, "flags=b") {
				z.redis("CLIENT", "UNBLOCK", id, "ERROR") // like a demotion
			}
		}
		return isClosed(w.done)
	})
	z.want("Lock", w.err, holdfast.ErrUnavailable)
	z.mustUnlock(z.mustLock(z.direct().RLock("orders"), holdfast.WithWait(20*time.Second)))
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// The process keeps its run ID and its marker, but has lost a lock meanwhile.
func TestAServerThatIsPromotedAgainHasANewDelay(t *testing.T) {
	t.Parallel()
	z := newReplicated(t)
	z.settle(func() *holdfast.Client { return z.connectTo(z.server, withDelay) }, z.server)
	z.awaitReplica(z.server)
	c := z.connectTo(z.server, withDelay)
	z.mustUnlock(z.mustLock(c.RLock("orders"), singleAttempt))

	z.do(z.replica, "REPLICAOF", "NO", "ONE")
	z.follow(z.server, z.replica)
	_, err := c.RLock("orders").Lock(z.ctx(), singleAttempt)
	z.wantUnavailable("on the replica", err, "READONLY")
	_, err = z.connectTo(z.server, withDelay, withAck).RLock("orders").Lock(z.ctx(), singleAttempt)
	z.wantUnavailable("a new client on the replica", err, "READONLY")

	z.redis("REPLICAOF", "NO", "ONE")
	_, err = c.RLock("orders").Lock(z.ctx(), singleAttempt)
	z.wantUnavailable("after the second promotion", err, "recovery delay")
}

// Until the replica follows the new primary, it may acknowledge for the old one.
func TestTheDelayStartsOnlyOnceReplicasAreOnline(t *testing.T) {
	t.Parallel()
	z := &hazard{T: t, server: startPrimary(t)}
	// A client that needs no replicas must not start the delay for the others.
	z.want("Check", z.connectTo(z.server, withDelay).Check(z.ctx()), nil)
	c := z.connectTo(z.server, withDelay, withAck)
	_, err := c.RLock("orders").Lock(z.ctx(), singleAttempt)
	z.wantUnavailable("Lock", err, "recovery delay cannot start", "1 replicas")
	if started, _ := z.server.Do(z.ctx(), "HEXISTS", markerKey, "1").Bool(); started {
		t.Error("got a marker without a replica, want none")
	}
	var findings holdfast.Findings
	if err := c.Check(z.ctx()); !errors.As(err, &findings) || findings[0].Kind != holdfast.FindingUnavailable {
		t.Errorf("Check: got %v, want FindingUnavailable", err)
	}

	z.follow(startPrimary(t), z.server)
	_, err = c.RLock("orders").Lock(z.ctx(), singleAttempt)
	z.wantUnavailable("with a replica", err, "recovery delay has")
}

func TestAHoldIsRenewedAtMaxmemory(t *testing.T) {
	t.Parallel()
	z := newReplicated(t)
	h := z.mustLock(z.connectTo(z.server, withAck).RLock("orders"))
	z.redis("CONFIG", "SET", "maxmemory", "1")
	z.want("Extend", h.Extend(z.ctx(), time.Minute), nil)
}
