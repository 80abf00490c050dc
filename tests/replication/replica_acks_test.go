package replication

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
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// While the replica is stalled, acquires of every lock type fail and leave the lock free,
// Extend fails, and Unlock succeeds. A waiter succeeds once the replica resumes.
func TestUnacknowledgedAcquiresAreRolledBack(t *testing.T) {
	t.Parallel()
	z := fixture.NewReplicated(t)
	holds := map[string]holdfast.Hold{}
	for name, open := range fixture.Acquirers {
		holds[name] = z.MustAcquire(open(z.ConnectTo(z.Server, fixture.WithAck, withPrefix("held "+name))))
	}
	resume := z.StallReplica(z.Replica)
	var all sync.WaitGroup
	for name, open := range fixture.Acquirers {
		c, other := z.ConnectTo(z.Server, fixture.WithAck, withPrefix(name)), z.ConnectTo(z.Server, withPrefix(name))
		all.Go(func() {
			_, err := open(c)(z.Ctx(), fixture.SingleAttempt)
			wantUnavailable(z.Env, name, err, "replicas", "acknowledged")
			// Without a rollback, this would take the whole lease.
			h, err := open(other)(z.Ctx(), holdfast.WithWait(20*time.Second))
			if z.WantError(name+": another client", err, nil); err == nil {
				z.WantError(name+": Unlock", h.Unlock(z.Ctx()), nil)
			}
		})
		all.Go(func() {
			ctx, cancel := context.WithTimeout(z.Ctx(), 1500*time.Millisecond)
			defer cancel()
			z.WantError(name+": Extend", holds[name].Extend(ctx, time.Minute), holdfast.ErrUnavailable)
			z.WantError(name+": Unlock", holds[name].Unlock(z.Ctx()), nil)
		})
	}
	all.Wait()
	w := fixture.StartWaiter(z.Ctx(), z.ConnectTo(z.Server, fixture.WithAck).RLock("orders"))
	resume()
	z.AwaitAndUnlock(fixture.Timeout, w)
}

// A multi lock passes on the error of a member, which already has its explanations. The
// call is canceled while it waits for a busy member, or while it renews the members' leases.
func TestACanceledMultiLockExplainsItsErrorOnce(t *testing.T) {
	t.Parallel()
	z := fixture.NewReplicated(t)
	for name, once := range map[string]string{"busy": "context canceled", "renewal": "waiting until enough replicas"} {
		ctx, cancel := context.WithCancel(z.Ctx())
		returned := make(chan struct{})
		var requests atomic.Int64
		rdb := z.Server.Client(t)
		rdb.AddHook(redistest.Hook{Pipeline: func(hookCtx context.Context, cmds []redis.Cmder, next redis.ProcessPipelineHook) error {
			if name == "renewal" && cmds[len(cmds)-1].Name() == "wait" && requests.Add(1) > 1 {
				cancel()
				<-returned
			}
			return next(hookCtx, cmds)
		}})
		client := z.NewClient(rdb, fixture.WithAck, withPrefix(name))
		other := z.ConnectTo(z.Server, withPrefix(name))
		if name == "busy" {
			z.MustLock(other.RLock("a"))
		}
		var err error
		go func() { // ends with ctx
			defer close(returned)
			_, err = client.MultiLock(client.RLock("a"), other.RLock("b")).Lock(ctx, holdfast.WithLease(time.Minute))
		}()
		if name == "busy" {
			redistest.Eventually(t, fixture.Timeout, "the call is in the member's queue", func() bool {
				return rdb.Exists(z.Ctx(), keys.AdvisoryQueue("busy:a")).Val() > 0
			})
			cancel()
		}
		z.Await(fixture.Timeout, "Lock returns", returned)
		cancel()
		z.WantError(name, err, context.Canceled)
		if got := strings.Count(fmt.Sprint(err), once); got != 1 {
			t.Errorf("%s: got %q %d times in %q, want it once", name, once, got, err)
		}
	}
}

// The primary executes the renewals, but the stalled replica does not acknowledge them,
// so the hold is lost when its trust window ends.
func TestUnacknowledgedRenewalsDoNotKeepAHold(t *testing.T) {
	t.Parallel()
	z := fixture.NewReplicated(t)
	h := z.MustLock(z.ConnectTo(z.Server, fixture.WithAck, holdfast.WithWatchdogTimeout(redistest.ShortLease)).RLock("orders"))
	z.StallReplica(z.Replica)
	z.Await(fixture.Timeout, "the hold is lost", h.Done())
	z.WantError("Err", h.Err(), holdfast.ErrLost)
}

// An attempt on a held lock returns ErrNotAcquired, not ErrUnavailable, even if the
// replica is stalled.
func TestABusyLockNeedsNoAcknowledgement(t *testing.T) {
	t.Parallel()
	z := fixture.NewReplicated(t)
	c := z.ConnectTo(z.Server, fixture.WithAck)
	z.MustLock(c.RLock("orders"))
	z.StallReplica(z.Replica)
	_, err := c.RLock("orders").Lock(z.Ctx(), fixture.SingleAttempt)
	z.WantError("Lock", err, holdfast.ErrNotAcquired)
}

// WAIT blocks its connection. Even with 200 callers, at most half of the pool is in WAIT,
// so Unlock and the application's own commands still succeed.
func TestAStalledReplicaLeavesConnectionsForUnlockAndTheApplication(t *testing.T) {
	t.Parallel()
	z := fixture.NewReplicated(t)
	const poolSize = 4
	var waiting, started, excess atomic.Int64
	rdb := z.Server.Client(t, func(o *redis.Options) { o.PoolSize = poolSize })
	rdb.AddHook(redistest.Hook{Pipeline: func(ctx context.Context, cmds []redis.Cmder, next redis.ProcessPipelineHook) error {
		if cmds[len(cmds)-1].Name() != "wait" {
			return next(ctx, cmds)
		}
		if started.Add(1); waiting.Add(1) > poolSize/2 {
			excess.Add(1)
		}
		defer waiting.Add(-1)
		return next(ctx, cmds)
	}})
	c := z.NewClient(rdb, fixture.WithAck)
	holds := z.LockAll(c, fixture.NumberedNames("held:%d", 10))
	z.StallReplica(z.Replica)
	ctx, cancel := context.WithCancel(z.Ctx())
	var waiters []*fixture.Waiter
	for i := range 200 {
		waiters = append(waiters, fixture.StartWaiter(ctx, c.RLock(fmt.Sprint("orders:", i))))
	}
	before := started.Load()
	redistest.Eventually(t, fixture.Timeout, "a WAIT has timed out", func() bool { return started.Load() > before+poolSize/2 })
	z.UnlockAll(holds)
	z.WantError("PING", rdb.Ping(z.Ctx()).Err(), nil)
	cancel()
	for _, w := range waiters {
		if <-w.Done; w.Err == nil {
			t.Error("got a lock, want none")
		}
	}
	if n := excess.Load(); n > 0 {
		t.Errorf("got more than %d concurrent WAITs %d times, want never", poolSize/2, n)
	}
}

// The reentries cannot finish, because their WAIT gets no reply. Unlock of the outer hold
// must not wait for them. Once WAIT works again, each of them acquires as a new owner.
func TestUnlockInterruptsAReentryThatWaitsForReplicas(t *testing.T) {
	t.Parallel()
	z := fixture.NewReplicated(t)
	for name, open := range map[string]func(*holdfast.Client) holdfast.Lock{
		"plain": func(c *holdfast.Client) holdfast.Lock { return c.RLock("orders") },
		"multi": func(c *holdfast.Client) holdfast.Lock { return c.MultiLock(c.RLock("orders"), c.FairLock("users")) },
	} {
		proxy := faultproxy.New(t, z.Server.Addr(), 1)
		lock := open(z.NewClient(z.Dial(proxy.Addr(), func(o *redis.Options) { o.ReadTimeout = -1 }), fixture.WithAck, withPrefix(name)))
		h := z.MustLock(lock)
		proxy.Random("WAIT", faultproxy.Chance{P: 1, Decision: faultproxy.DropReply})
		var reentries []*fixture.Waiter
		for range 4 {
			reentries = append(reentries, fixture.StartWaiter(context.WithoutCancel(h.Context(z.Ctx())), lock, holdfast.WithWait(fixture.Timeout)))
		}
		redistest.Eventually(t, fixture.Timeout, "a reentry waits", func() bool { return len(proxy.Log()) > 0 })
		z.WantError(name+": Unlock", h.Unlock(z.Ctx()), nil)
		proxy.Random("WAIT")
		proxy.KillAll()
		var all sync.WaitGroup
		for _, w := range reentries { // they continue as new owners, one at a time
			all.Go(func() {
				if <-w.Done; w.Err == nil {
					_ = w.Hold.Unlock(z.Ctx())
				}
				z.WantError(name+": the former reentry", w.Err, nil)
			})
		}
		all.Wait()
	}
}

// With a pool of three, only one batch worker may send WAIT. Its request is dropped and
// it has no read timeout. Lock still succeeds, because another worker sends a duplicate.
func TestADeadConnectionDoesNotBlockTheOnlyConfirmingWorker(t *testing.T) {
	t.Parallel()
	z := fixture.NewReplicated(t)
	proxy := faultproxy.New(t, z.Server.Addr(), 1)
	rdb := z.Dial(proxy.Addr(), func(o *redis.Options) { o.PoolSize, o.ReadTimeout = 3, -1 })
	lock := z.NewClient(rdb, fixture.WithAck).RLock("orders")
	z.MustUnlock(z.MustLock(lock))
	proxy.OnNext("EVALSHA", faultproxy.DropRequest)
	z.MustUnlock(z.MustLock(lock))
	proxy.KillAll()
}

// Concurrent acquires share a pipeline with a single WAIT. All 100 acquires succeed with
// fewer than 50 WAIT commands.
func TestOneWaitServesABatch(t *testing.T) {
	t.Parallel()
	z := fixture.NewReplicated(t)
	var waits atomic.Int64
	proceed := make(chan struct{})
	rdb := z.Server.Client(t)
	rdb.AddHook(fixture.CommandHook(func(_ context.Context, cmd redis.Cmder) error {
		if cmd.Name() == "wait" && cmd.Args()[1] == 1 {
			waits.Add(1)
			<-proceed // the other callers queue up meanwhile
		}
		return nil
	}))
	c := z.NewClient(rdb, fixture.WithAck)
	var locks []holdfast.Lock
	for _, name := range fixture.NumberedNames("orders:%d", 100) {
		locks = append(locks, c.RLock(name))
	}
	var waiters []*fixture.Waiter
	for _, l := range locks {
		waiters = append(waiters, fixture.StartWaiter(z.Ctx(), l))
	}
	redistest.Eventually(t, fixture.Timeout, "all workers are busy", func() bool { return waits.Load() >= 3 })
	close(proceed)
	for _, w := range waiters {
		z.AwaitAndUnlock(fixture.Timeout, w)
	}
	if n := waits.Load(); n >= 50 {
		t.Errorf("got %d WAITs for 100 acquires, want far fewer", n)
	}
}

// A hiddenClient is a wrapper that does not expose the options of its client.
type hiddenClient struct{ universalClient }

type universalClient = redis.UniversalClient

// go-redis applies its ReadTimeout to WAIT, and retries what times out. WAIT is therefore
// sent with half that timeout and without retries, also through a wrapper.
func TestWaitFitsIntoTheReadTimeout(t *testing.T) {
	t.Parallel()
	z := fixture.NewReplicated(t)
	var timeout atomic.Value
	rdb := z.Server.Client(t, func(o *redis.Options) { o.ReadTimeout = 900 * time.Millisecond })
	rdb.AddHook(fixture.CommandHook(func(_ context.Context, cmd redis.Cmder) error {
		if cmd.Name() == "wait" && cmd.NoRetry() && cmd.Args()[1] != 0 { // not the preflight
			timeout.Store(fmt.Sprint(cmd.Args()[2]))
		}
		return nil
	}))
	z.MustLock(z.NewClient(hiddenClient{rdb}, fixture.WithAck).RLock("orders"))
	if got := timeout.Load(); got != "450" {
		t.Errorf("got a WAIT without retries for %v ms, want 450", got)
	}
}

// Extend finds a longer TTL from an earlier, unacknowledged write, and so changes
// nothing. WAIT covers only its own connection's writes, but Extend must still keep
// retrying until its deadline.
func TestAnExtendThatWritesNothingStillWaitsForReplicas(t *testing.T) {
	t.Parallel()
	z := fixture.NewReplicated(t)
	rdb := z.Server.Client(t, func(o *redis.Options) { o.ConnMaxLifetime = time.Nanosecond }) // always a new connection
	h := z.MustLock(z.NewClient(rdb, fixture.WithAck).RLock("orders"))
	z.StallReplica(z.Replica)
	z.Exec("PEXPIRE", "orders", time.Hour.Milliseconds()) // an unacknowledged Extend
	ctx, cancel := context.WithTimeout(z.Ctx(), 1500*time.Millisecond)
	defer cancel()
	z.WantError("Extend", h.Extend(ctx, time.Minute), context.DeadlineExceeded)
}

// Only the lock's node knows whether its replica has acknowledged. While that replica is
// stalled, locks on that node fail and locks on the other node succeed.
func TestWaitGoesToTheLocksClusterNode(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 1)
	primary := z.Nodes.MasterOf("{orders}")
	skipRecoveryDelay(z.Env, func() *holdfast.Client { return z.Connect(fixture.WithAck) })
	elsewhere := slices.DeleteFunc(fixture.NumberedNames("users:%d", 12), func(name string) bool { return z.Nodes.MasterOf(name) == primary })
	// Each client has its own batches. They load the slot map before a node is stopped.
	var locks []holdfast.Lock
	for range 12 {
		z.Client = z.Connect(fixture.WithAck)
		z.MustUnlock(z.MustLock(z.Client.RLock("{orders}:0")))
		z.MustUnlock(z.MustLock(z.Client.RLock(elsewhere[0])))
		locks = append(locks, z.Client.RLock(fmt.Sprint("{orders}:", len(locks))))
	}
	z.StallReplica(z.Nodes.ReplicasOf(primary)[0])
	var all sync.WaitGroup
	for _, l := range locks {
		all.Go(func() {
			_, err := l.Lock(z.Ctx(), fixture.SingleAttempt)
			z.WantError("Lock", err, holdfast.ErrUnavailable)
		})
	}
	all.Wait()
	for _, name := range elsewhere {
		z.MustUnlock(z.MustLock(z.Client.RLock(name)))
	}
}

// With both WithReplicaAcks and WithRecoveryDelay, Extend succeeds after an ASK or MOVED
// redirection, and while the node's recovery marker is migrating. A new lock in the
// migrating slot can be acquired too.
func TestConfirmedHoldsSurviveSlotMigration(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 1)
	connect := func() *holdfast.Client { return z.Connect(fixture.WithAck, fixture.WithDelay) }
	from, to := z.Nodes.MasterOf("{orders}"), z.Nodes.MasterOf("{users}")
	for i := 0; to == from; i++ {
		to = z.Nodes.MasterOf(strconv.Itoa(i))
	}
	skipRecoveryDelay(z.Env, connect, from, to)
	c := connect()
	h := z.MustLock(c.RLock("{orders}:1"))
	extend := func(when string) {
		t.Helper()
		z.WantError("Extend "+when, h.Extend(z.Ctx(), fixture.RecoveryDelay), nil)
	}

	markers, _ := from.Do(z.Ctx(), "KEYS", fixture.MarkerKey+"*").StringSlice()
	if len(markers) != 1 {
		t.Fatalf("got the markers %q on one node, want one", markers)
	}
	slot := keys.Slot("{orders}")
	z.WantError("BeginMove", z.Nodes.BeginMove(z.Ctx(), slot, from, to), nil)
	z.WantError("MoveKeys", z.Nodes.MoveKeys(z.Ctx(), from, to, "{orders}:1"), nil)
	extend("after ASK")
	z.MustUnlock(z.MustLock(c.RLock("{orders}:2"), fixture.SingleAttempt))

	name := "stays"
	for z.Nodes.MasterOf(name) != from {
		name += "+"
	}
	stays := z.MustLock(c.RLock(name))
	z.WantError("BeginMove", z.Nodes.BeginMove(z.Ctx(), keys.Slot(markers[0]), from, to), nil)
	z.WantError("MoveKeys", z.Nodes.MoveKeys(z.Ctx(), from, to, markers[0]), nil)
	z.WantError("Extend while the marker migrates", stays.Extend(z.Ctx(), fixture.RecoveryDelay), nil)

	z.WantError("FinishMove", z.Nodes.FinishMove(z.Ctx(), slot, from, to), nil)
	extend("after MOVED")
	z.MustUnlock(h)
}

// WAIT is denied or interrupted after the acquire has been executed. Lock fails with a
// permanent refusal or with ErrUnavailable, respectively. The lock must become free long
// before its lease expires.
func TestALockIsRolledBackIfWaitEndsWithAnError(t *testing.T) {
	t.Parallel()
	z := fixture.NewReplicated(t)
	c := z.ConnectTo(z.Server, fixture.WithAck)
	z.MustUnlock(z.MustLock(c.RLock("orders")))
	z.Exec("ACL", "SETUSER", "default", "-wait")
	wantRefused(z.Env, c.RLock("orders").Lock, "WAIT", "NOPERM")
	z.MustUnlock(z.MustLock(z.DirectClient().RLock("orders"), holdfast.WithWait(20*time.Second)))

	z.Exec("ACL", "SETUSER", "default", "+wait")
	z.StallReplica(z.Replica)
	w := fixture.StartWaiter(z.Ctx(), c.RLock("orders"), fixture.SingleAttempt)
	redistest.Eventually(t, fixture.Timeout, "the attempt has ended", func() bool {
		clients, _ := z.Server.Do(z.Ctx(), "CLIENT", "LIST").Text()
		for line := range strings.Lines(clients) {
			if id, _, _ := strings.Cut(strings.TrimPrefix(line, "id="), " "); strings.Contains(line, "flags=b") {
				z.Exec("CLIENT", "UNBLOCK", id, "ERROR") // like a demotion
			}
		}
		return isClosed(w.Done)
	})
	z.WantError("Lock", w.Err, holdfast.ErrUnavailable)
	z.MustUnlock(z.MustLock(z.DirectClient().RLock("orders"), holdfast.WithWait(20*time.Second)))
}

// isClosed reports whether c is closed, without blocking.
func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// A primary is demoted and promoted again. It keeps its run ID and its marker, but may
// have lost a lock meanwhile, so the delay starts again. While it is a replica, acquires
// fail with READONLY.
func TestAServerThatIsPromotedAgainHasANewDelay(t *testing.T) {
	t.Parallel()
	z := fixture.NewReplicated(t)
	skipRecoveryDelay(z.Env, func() *holdfast.Client { return z.ConnectTo(z.Server, fixture.WithDelay) }, z.Server)
	z.AwaitReplica(z.Server)
	c := z.ConnectTo(z.Server, fixture.WithDelay)
	z.MustUnlock(z.MustLock(c.RLock("orders"), fixture.SingleAttempt))

	z.ExecOn(z.Replica, "REPLICAOF", "NO", "ONE")
	z.Replicate(z.Server, z.Replica)
	_, err := c.RLock("orders").Lock(z.Ctx(), fixture.SingleAttempt)
	wantUnavailable(z.Env, "on the replica", err, "READONLY")
	_, err = z.ConnectTo(z.Server, fixture.WithDelay, fixture.WithAck).RLock("orders").Lock(z.Ctx(), fixture.SingleAttempt)
	wantUnavailable(z.Env, "a new client on the replica", err, "READONLY")

	z.Exec("REPLICAOF", "NO", "ONE")
	_, err = c.RLock("orders").Lock(z.Ctx(), fixture.SingleAttempt)
	wantUnavailable(z.Env, "after the second promotion", err, "recovery delay")
}

// Until a replica follows the new primary, it may still acknowledge locks for the old
// one. With WithReplicaAcks, the delay must not start before then. Lock and Check report
// the server as unavailable and write no marker for that number of replicas. Once a
// replica follows, Lock reports a running delay.
func TestTheDelayStartsOnlyOnceReplicasAreOnline(t *testing.T) {
	t.Parallel()
	z := &fixture.Env{T: t, Server: fixture.StartPrimary(t)}
	// A client that needs no replicas must not start the delay for the others.
	z.WantError("Check", z.ConnectTo(z.Server, fixture.WithDelay).Check(z.Ctx()), nil)
	c := z.ConnectTo(z.Server, fixture.WithDelay, fixture.WithAck)
	_, err := c.RLock("orders").Lock(z.Ctx(), fixture.SingleAttempt)
	wantUnavailable(z, "Lock", err, "recovery delay cannot start", "1 replicas")
	if started, _ := z.Server.Do(z.Ctx(), "HEXISTS", fixture.MarkerKey, "1").Bool(); started {
		t.Error("got a marker without a replica, want none")
	}
	var findings holdfast.Findings
	if err := c.Check(z.Ctx()); !errors.As(err, &findings) || findings[0].Kind != holdfast.FindingUnavailable {
		t.Errorf("Check: got %v, want FindingUnavailable", err)
	}

	z.Replicate(fixture.StartPrimary(t), z.Server)
	_, err = c.RLock("orders").Lock(z.Ctx(), fixture.SingleAttempt)
	wantUnavailable(z, "with a replica", err, "recovery delay has")
}

// With WithReplicaAcks, confirming a longer lease writes to Redis. The watchdog's renewals
// and Extend must still succeed when Redis is out of memory.
func TestAHoldIsRenewedAtMaxmemory(t *testing.T) {
	t.Parallel()
	z := fixture.NewReplicated(t)
	h := z.MustLock(z.ConnectTo(z.Server, fixture.WithAck, holdfast.WithWatchdogTimeout(redistest.ShortLease)).RLock("orders"))
	z.Exec("CONFIG", "SET", "maxmemory", "1")
	if err := z.Server.Do(z.Ctx(), "SET", "other", "").Err(); !redis.HasErrorPrefix(err, "OOM") {
		t.Fatalf("SET: got %v, want OOM", err)
	}
	time.Sleep(redistest.ShortLease) // outlasts the trust window of every earlier renewal
	z.WantError("Err after a lease", h.Err(), nil)
	z.WantError("Extend", h.Extend(z.Ctx(), time.Minute), nil)
}
