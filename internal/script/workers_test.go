package script

import (
	"context"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
)

// All workers of a server are blocked, as by a frozen master, when its slots move.
func TestACallQueuedForAFormerServerIsLate(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		var master atomic.Pointer[redistest.Server]
		master.Store(redistest.Start(t))
		rdb := redistest.NewClusterClient(&redis.ClusterOptions{
			ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) {
				return []redis.ClusterSlot{{End: 16383, Nodes: []redis.ClusterNode{{Addr: master.Load().Addr()}}}}, nil
			},
			Dialer: func(ctx context.Context, network, _ string) (net.Conn, error) {
				return simnet.Dial(ctx, network, master.Load().Addr())
			},
		})
		t.Cleanup(func() { _ = rdb.Close() })
		s := newSender(t, rdb)
		awaitReplies(t, s.Start(op(add, "k", "first"))) // loads the slot map
		pool := s.poolFor("k")
		pool.mu.Lock()
		pool.active += maxWorkers
		pool.mu.Unlock()
		c := s.Start(op(add, "k", "queued"))
		defer c.Withdraw()
		if !c.OnSchedule(0) {
			t.Fatal("OnSchedule before the move: got false, want true")
		}
		master.Store(redistest.Start(t))
		s.Topology.ReloadSlots()
		time.Sleep(time.Second)
		if c.OnSchedule(0) {
			t.Error("OnSchedule after the move: got true, want false")
		}
	})
}

// A queued call can be withdrawn, even twice. It then drops its references, runs no
// OnDone callback and never reaches Redis, while a later call does. A finished call
// cannot be withdrawn.
func TestAWithdrawnCallIsNeverExecuted(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		s := newSender(t, server.Client(t))
		pool := s.poolFor("k")
		pool.mu.Lock() // pretend that all workers are busy
		pool.active = maxWorkers
		pool.mu.Unlock()
		c := s.Start(op(add, "k", "withdrawn"))
		if !c.OnSchedule(0) {
			t.Fatal("OnSchedule of a queued call: got false, want true")
		}
		c.OnDone(func(*Call) { t.Error("OnDone of a withdrawn call: got a callback, want none") })
		for range 2 {
			if !c.Withdraw() {
				t.Error("Withdraw of a queued call: got false, want true")
			}
		}
		if c.callbacks != nil || c.singleOp[0].Keys != nil {
			t.Error("a withdrawn call: got references to its operation or callbacks, want none")
		}
		stays := s.Start(op(add, "k", "stays"))
		pool.mu.Lock()
		pool.active = 0
		pool.wakeWorker()
		pool.mu.Unlock()
		if got := awaitReplies(t, stays); got[0].Err != nil || got[0].Values[0] != int64(1) {
			t.Errorf("got %v, want the first execution", got)
		}
		if stays.Withdraw() {
			t.Error("Withdraw of a finished call: got true, want false")
		}
		if n, _ := server.Do(t.Context(), "GET", "k").Text(); n != "1" {
			t.Errorf("executions: got %q, want 1", n)
		}
	})
}

// No second worker starts while one is starting. That worker takes calls up to a total
// cost of maxOps, and wakes other workers for the rest. Every call is executed once.
func TestAWorkerTakesTheQueueUpToTheBatchLimit(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSender(t, redistest.Start(t).Client(t))
		pool := s.poolFor("k")
		pool.mu.Lock()
		pool.active, pool.starting = 1, true // the test acts as the starting worker
		pool.checkScheduled = true           // and is never marked as stalled
		pool.mu.Unlock()
		calls := make([]*Call, 2*maxOps+10)
		const heavy, load = 20, 10 // the call at index heavy costs as much as ten others
		for i := range calls {
			o := op(add, "k"+strconv.Itoa(i), "")
			if i == heavy {
				o.Cost = load
			}
			calls[i] = s.Start(o)
		}
		const first = maxOps - load + 1
		pool.mu.Lock()
		if pool.active != 1 || len(pool.queue) != len(calls) {
			t.Errorf("while a worker is starting: got %d active workers and %d queued calls, want 1 and %d", pool.active, len(pool.queue), len(calls))
		}
		pool.mu.Unlock()
		var own roundTrip
		if !pool.beginTrip(&own) || len(own.batch) != first {
			t.Fatalf("got a batch of %d, want %d", len(own.batch), first)
		}
		for _, c := range calls[first:] {
			awaitReplies(t, c)
		}
		s.send(s.Topology.rdb, &own, time.Now())
		for pool.endTrip(&own) && pool.beginTrip(&own) {
			t.Error("the queue: got another batch, want none")
		}
		for _, c := range calls {
			if got := awaitReplies(t, c); got[0].Err != nil || got[0].Values[0] != int64(1) {
				t.Errorf("got %v, want the first execution", got)
			}
		}
	})
}

// All workers wait for replies that do not come. A further call is sent by a new worker,
// without waiting for their read timeout.
func TestStalledWorkersAreReplaced(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		proxy, _, rdb := startProxiedServer(t)
		s := newSender(t, rdb)
		awaitReplies(t, s.Start(op(add, "warm", "")))
		open := make(chan struct{})
		var mu sync.Mutex
		gated := 0
		proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			mu.Lock()
			defer mu.Unlock()
			if c.Name == "EVALSHA" && gated < maxWorkers {
				gated++
				return faultproxy.Gate(open)
			}
			return faultproxy.Pass
		})
		var hanging []*Call
		for n := range maxWorkers {
			hanging = append(hanging, s.Start(op(add, "k", "")))
			redistest.Eventually(t, 5*time.Second, "the next worker's reply is held back", func() bool { mu.Lock(); defer mu.Unlock(); return gated > n })
		}
		if got := awaitReplies(t, s.Start(op(add, "other", ""))); got[0].Err != nil {
			t.Errorf("a call while all workers are stalled: got %v, want success", got[0].Err)
		}
		for _, c := range hanging {
			select {
			case <-c.Done:
				t.Errorf("a stalled call: got %v before the further call finished, want it still waiting", c.Replies[0].Err)
			default:
			}
		}
		close(open)
		for _, c := range hanging {
			awaitReplies(t, c)
		}
	})
}

// All workers are blocked in OnDone callbacks. A further call is sent by a new worker.
func TestWorkersBlockedInCallbacksAreReplaced(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		proxy, _, rdb := startProxiedServer(t)
		s := newSender(t, rdb)
		awaitReplies(t, s.Start(op(add, "warm", "")))
		entered, proceed := make(chan struct{}, maxWorkers), make(chan struct{})
		defer close(proceed)
		for range maxWorkers {
			open := make(chan struct{})
			proxy.OnNext("EVALSHA", faultproxy.Gate(open))
			s.Start(op(add, "k", "")).OnDone(func(*Call) {
				entered <- struct{}{}
				<-proceed
			})
			close(open)
			<-entered // so that each call occupies its own worker
		}
		if got := awaitReplies(t, s.Start(op(add, "other", ""))); got[0].Err != nil {
			t.Errorf("a call while all workers are in callbacks: got %v, want success", got[0].Err)
		}
	})
}

// Each cluster node has its own worker pool, so calls to the other nodes finish while one
// node is frozen.
func TestAFrozenNodeDoesNotBlockCallsToOtherNodes(t *testing.T) {
	t.Parallel()
	cluster := redistest.StartCluster(t, 3, 0, "--cluster-require-full-coverage", "no")
	rdb := cluster.Client(t, func(o *redis.ClusterOptions) { o.ReadTimeout = time.Minute })
	s := newSender(t, rdb)
	awaitReplies(t, s.Start(op(add, "warm", "")))
	dead := cluster.MasterOf("a")
	var alive []string
	for _, key := range []string{"b", "c", "d", "e", "f", "g"} {
		if cluster.MasterOf(key) != dead {
			alive = append(alive, key)
		}
	}
	if err := dead.Pause(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = dead.Resume() }()
	var hanging []*Call
	for range 20 {
		hanging = append(hanging, s.Start(op(add, "a", "")))
	}
	for _, key := range alive {
		c := s.Start(op(add, key, ""))
		// Replacing stalled workers would let the call finish in a shared pool too.
		if c.pool == hanging[0].pool {
			t.Errorf("%s: got the worker pool of the frozen node, want another", key)
		}
		select {
		case <-c.Done:
		case <-time.After(redistest.HangTimeout / 2): // less than abandonAfter
			t.Errorf("%s: got no reply while another node is frozen, want one", key)
		}
	}
	if err := dead.Resume(); err != nil {
		t.Fatal(err)
	}
	for _, c := range hanging {
		awaitReplies(t, c)
	}
}

// Calls that need different kinds of connection alternate in the queue. A batch takes all
// of one kind, and the others keep their order.
func TestABatchSkipsCallsThatNeedAnotherConnection(t *testing.T) {
	var calls []*Call
	for i := range 6 {
		calls = append(calls, &Call{cost: 1, verify: i%2 == 1})
	}
	pool := &workerPool{queue: slices.Clone(calls)}
	for i := range 2 {
		if got, want := pool.takeBatch(nil), []*Call{calls[i], calls[i+2], calls[i+4]}; !slices.Equal(got, want) {
			t.Errorf("batch %d: got %v, want %v", i, got, want)
		}
	}
	if len(pool.queue) > 0 {
		t.Errorf("got %d queued calls, want none", len(pool.queue))
	}
}

// A pool has one worker, and every call fills a batch. Yielding calls get every second
// batch, except one whose time to yield has passed, which keeps its place.
func TestYieldingCallsAlternateWithOthers(t *testing.T) {
	pool := &workerPool{checkScheduled: true}
	for _, name := range []string{"overdue", "renewal", "renewal", "renewal", "acquire", "acquire"} {
		c := &Call{cost: maxOps, ops: []Op{{Keys: []string{name}}}, yields: name != "acquire"}
		if name == "renewal" {
			c.yieldsUntil = time.Now().Add(time.Hour)
		}
		pool.queue = append(pool.queue, c)
	}
	pool.lastYielding = true
	var got []string
	for trip := new(roundTrip); pool.beginTrip(trip); pool.endTrip(trip) {
		got = append(got, trip.key)
	}
	if want := []string{"overdue", "acquire", "renewal", "acquire", "renewal", "renewal"}; !slices.Equal(got, want) {
		t.Errorf("got batches %v, want %v", got, want)
	}
}
