package tests

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// An acquireFunc waits for a lock or a permit.
type acquireFunc func(context.Context, ...holdfast.AcquireOption) (holdfast.Hold, error)

// A contendedKind is a lock type that uses the advisory queue. open returns how the
// client with the given number acquires "orders". Client 0 needs all of it.
type contendedKind struct {
	name string
	open func(c *holdfast.Client, number int) acquireFunc
}

var contendedKinds = []contendedKind{
	{"plain", func(c *holdfast.Client, _ int) acquireFunc { return c.RLock("orders").Lock }},
	{"fenced", func(c *holdfast.Client, _ int) acquireFunc { return c.FencedLock("orders").Lock }},
	{"write", func(c *holdfast.Client, _ int) acquireFunc { return c.ReadWriteLock("orders").WriteLock().Lock }},
	{"read and write", func(c *holdfast.Client, number int) acquireFunc {
		if number%3 == 0 {
			return c.ReadWriteLock("orders").WriteLock().Lock
		}
		return c.ReadWriteLock("orders").ReadLock().Lock
	}},
	{"semaphore", func(c *holdfast.Client, number int) acquireFunc {
		return permitsOf(c.Semaphore("orders", holdfast.WithInitialPermits(3)).Acquire, 3-number%3)
	}},
	{"permit semaphore", func(c *holdfast.Client, number int) acquireFunc {
		return permitsOf(c.PermitSemaphore("orders", holdfast.WithInitialPermits(3)).Acquire, 3-number%3)
	}},
}

func permitsOf(acquire func(context.Context, int, ...holdfast.AcquireOption) (holdfast.Hold, error), n int) acquireFunc {
	return func(ctx context.Context, opts ...holdfast.AcquireOption) (holdfast.Hold, error) {
		return acquire(ctx, n, opts...)
	}
}

// forContendedKinds runs test in virtual time for each lock type.
func forContendedKinds(t *testing.T, test func(z *hazard, kind contendedKind)) {
	t.Parallel()
	for _, kind := range contendedKinds {
		redistest.RunVirtual(t, kind.name, func(t *testing.T) { test(newHazard(t), kind) })
	}
}

func (z *hazard) mustAcquire(acquire acquireFunc, opts ...holdfast.AcquireOption) holdfast.Hold {
	z.Helper()
	h, err := acquire(z.ctx(), opts...)
	if err != nil {
		z.Fatalf("acquire: %v", err)
	}
	return h
}

// queueLength returns the number of entries in the advisory queue of "orders".
func (z *hazard) queueLength() int {
	z.Helper()
	n, err := z.server.Do(z.ctx(), "ZCARD", keys.AdvisoryQueue("orders")).Int()
	if err != nil {
		z.Fatal(err)
	}
	return n
}

// enqueue starts a call that has to wait, and returns once it is in the advisory queue.
func (z *hazard) enqueue(ctx context.Context, acquire acquireFunc, opts ...holdfast.AcquireOption) *waiter {
	z.Helper()
	before := z.queueLength()
	w := &waiter{done: make(chan struct{})}
	go func() {
		defer close(w.done)
		w.hold, w.err = acquire(ctx, opts...)
		w.at = time.Now()
	}()
	redistest.Eventually(z, patience, "the waiter is queued", func() bool { return z.queueLength() > before })
	return w
}

// acquiresWithin fails the test unless w acquires at most d after start. It then unlocks.
func (z *hazard) acquiresWithin(d time.Duration, start time.Time, w *waiter) {
	z.Helper()
	z.gets(patience, w)
	if got := w.at.Sub(start); got > d {
		z.Errorf("acquired after %v, want at most %v", got, d)
	}
}

// loop acquires, works and unlocks until stop is called, and counts its turns.
func (z *hazard) loop(acquire acquireFunc, work time.Duration) (turns *atomic.Int64, stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	turns = new(atomic.Int64)
	var running sync.WaitGroup
	running.Go(func() {
		for {
			h, err := acquire(ctx)
			if err != nil {
				if ctx.Err() == nil {
					z.Errorf("acquire: %v", err)
				}
				return
			}
			turns.Add(1)
			time.Sleep(work)
			if err := h.Unlock(ctx); err != nil {
				z.Errorf("Unlock: %v", err)
			}
		}
	})
	stop = func() { cancel(); running.Wait() }
	z.Cleanup(stop)
	return turns, stop
}

// far returns a client whose commands reach Redis d later.
func (z *hazard) far(d time.Duration) *holdfast.Client {
	rdb := z.dial(z.server.Addr())
	rdb.AddHook(delayHook(d))
	return z.newClient(rdb)
}

// A delayHook delays every command and pipeline before it is sent.
type delayHook time.Duration

func (delayHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (d delayHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		time.Sleep(time.Duration(d))
		return next(ctx, cmd)
	}
}

func (d delayHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		time.Sleep(time.Duration(d))
		return next(ctx, cmds)
	}
}

// freezable returns a client and a function after which it neither sends nor receives,
// although its connections stay open.
func (z *hazard) freezable() (c *holdfast.Client, freeze func(bool)) {
	proxy := faultproxy.New(z, z.server.Addr(), 1)
	c = z.newClient(z.dial(proxy.Addr()))
	z.Cleanup(func() { proxy.BlackHole(false) })
	return c, proxy.BlackHole
}

var requestStats = regexp.MustCompile(`cmdstat_(?:eval|evalsha|restore|s?subscribe|s?unsubscribe):calls=(\d+)`)

// requestCount returns how many scripts, RESTOREs and (un)subscribes Redis has executed.
func (z *hazard) requestCount() (n int64) {
	z.Helper()
	stats, err := z.server.Do(z.ctx(), "INFO", "commandstats").Text()
	if err != nil {
		z.Fatal(err)
	}
	for _, match := range requestStats.FindAllStringSubmatch(stats, -1) {
		calls, _ := strconv.ParseInt(match[1], 10, 64)
		n += calls
	}
	return n
}

func TestContentionCostsFewRequestsAndGivesEvenShares(t *testing.T) {
	forContendedKinds(t, func(z *hazard, kind contendedKind) {
		const clients = 12
		var counters []*atomic.Int64
		for i := range clients {
			turns, _ := z.loop(kind.open(z.direct(), i), time.Millisecond)
			counters = append(counters, turns)
		}
		time.Sleep(30 * time.Millisecond)
		for _, turns := range counters {
			turns.Store(0)
		}
		before := z.requestCount()
		time.Sleep(100 * time.Millisecond)
		requests := z.requestCount() - before
		var shares []int64
		var total int64
		for _, turns := range counters {
			shares = append(shares, turns.Load())
			total += turns.Load()
		}
		if total < 50 || requests > 5*total {
			z.Errorf("got %d requests for %d turns, want at most 5 for each of at least 50", requests, total)
		}
		if 2*clients*slices.Min(shares) < total {
			z.Errorf("got turns %v, want at least half an even share each", shares)
		}
	})
}

// A client's next caller often takes the turn that was just offered to another client,
// which is then told that it is next. It must still act on the offer, because it gets no
// second one.
func TestABusyLockWithSeveralCallersPerClientIsNeverIdle(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		var counters []*atomic.Int64
		for range 4 {
			l := z.direct().RLock("orders")
			for range 8 {
				turns, _ := z.loop(l.Lock, time.Millisecond)
				counters = append(counters, turns)
			}
		}
		time.Sleep(150 * time.Millisecond)
		var total int64
		for _, turns := range counters {
			total += turns.Load()
		}
		if total < 90 { // a turn takes 1 ms and two round trips
			t.Errorf("got %d turns in 150 ms, want at least 90", total)
		}
	})
}

// Clients with different numbers of callers: the order is that of the calls.
func TestContendingCallersOfOneClientAreNotTreatedAsOne(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		var counters []*atomic.Int64
		for _, callers := range []int{8, 1, 1, 1, 1} {
			l := z.direct().RLock("orders")
			for range callers {
				turns, _ := z.loop(l.Lock, 2*time.Millisecond)
				counters = append(counters, turns)
			}
		}
		time.Sleep(200 * time.Millisecond)
		var shares []int64
		for _, turns := range counters {
			shares = append(shares, turns.Load())
		}
		if 2*slices.Min(shares) < slices.Max(shares) {
			t.Errorf("got turns %v, want about the same for every caller", shares)
		}
	})
}

func TestQueuedWaitersAcquireInOrderAndLeaveNothing(t *testing.T) {
	forContendedKinds(t, func(z *hazard, kind contendedKind) {
		h := z.mustAcquire(kind.open(z.direct(), 0))
		var waiters []*waiter
		for range 4 {
			waiters = append(waiters, z.enqueue(z.ctx(), kind.open(z.direct(), 0)))
		}
		time.Sleep(3 * time.Second) // several entry leases
		start := time.Now()
		z.mustUnlock(h)
		for _, w := range waiters {
			z.acquiresWithin(10*time.Millisecond, start, w)
		}
		if z.exists(keys.AdvisoryQueue("orders")) || z.exists(keys.AdvisoryTimeouts("orders")) {
			z.Error("the queue still exists")
		}
	})
}

// A following waiter checks its entry 600 ms after its last attempt. A turn that comes at
// about that time must be offered like any other.
func TestATurnIsOfferedJustBeforeAWaiterChecksItsEntry(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		first, second := z.direct().RLock("orders"), z.direct().RLock("orders")
		for delay := 585 * time.Millisecond; delay < 625*time.Millisecond; delay += time.Millisecond {
			h := z.mustLock(z.other)
			waiters := []*waiter{z.enqueue(z.ctx(), z.lock.Lock), z.enqueue(z.ctx(), first.Lock), z.enqueue(z.ctx(), second.Lock)}
			z.mustUnlock(h) // the others see the lock change hands, and stop resting
			time.Sleep(delay)
			start := time.Now()
			for _, w := range waiters {
				z.acquiresWithin(10*redistest.RoundTrip, start, w)
			}
		}
	})
}

// A client that never loses a race must still learn that another one is waiting.
func TestAFarClientIsNotStarved(t *testing.T) {
	forContendedKinds(t, func(z *hazard, kind contendedKind) {
		for number := range 2 { // a writer or large request, then a reader or smaller one
			far := kind.open(z.far(5*time.Millisecond), number)
			near := z.direct()
			turns, stop := z.loop(kind.open(near, 2*(1-number)), 30*time.Millisecond)
			time.Sleep(15 * time.Millisecond)
			_, stopSecond := z.loop(kind.open(near, 2*(1-number)), 30*time.Millisecond)
			turns.Store(0)
			h := z.mustAcquire(far, holdfast.WithWait(time.Second))
			if got := turns.Load(); got > 3 {
				z.Errorf("overtaken %d times by one caller, want at most 3", got)
			}
			z.mustUnlock(h)
			stop()
			stopSecond()
		}
	})
}

func TestALoneLoopingCallerYieldsToAFarClient(t *testing.T) {
	forContendedKinds(t, func(z *hazard, kind contendedKind) {
		turns, _ := z.loop(kind.open(z.direct(), 0), 100*time.Millisecond)
		time.Sleep(10 * time.Millisecond)
		z.mustUnlock(z.mustAcquire(kind.open(z.far(5*time.Millisecond), 0), holdfast.WithWait(time.Second)))
		if got := turns.Load(); got > 2 {
			z.Errorf("the near caller had %d turns, want at most 2", got)
		}
	})
}

// A classic PUBLISH counts only the subscribers of one node, so a release cannot tell that
// another client is waiting.
func TestAClusterWithoutShardedChannelsRespectsTheQueue(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := &hazard{T: t, server: redistest.StartClusterNode(t)}
		if major, _ := z.server.Version(); major >= 7 {
			z.redis("ACL", "SETUSER", "default", "-pubsub|shardnumsub", "-spublish", "-ssubscribe")
		}
		rdb := redistest.NewClusterClient(&redis.ClusterOptions{Addrs: []string{z.server.Addr()}})
		t.Cleanup(func() { _ = rdb.Close() })
		l := z.newClient(rdb).RLock("orders")
		z.mustUnlock(z.mustLock(l))
		// This waiter is subscribed on another node.
		z.redis("ZADD", keys.AdvisoryQueue("orders"), 1, "4294967296/1/"+keys.TurnChannel("orders", "other", ""))
		z.redis("ZADD", keys.AdvisoryTimeouts("orders"), time.Now().Add(time.Second).UnixMilli(), "4294967296/1/"+keys.TurnChannel("orders", "other", ""))
		_, err := l.TryLock(z.ctx(), 100*time.Millisecond, 0)
		z.want("a later call", err, holdfast.ErrNotAcquired)
	})
}

func TestAWaiterDoesNotStarveBehindAMultiLockOfItsClient(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		for range 3 {
			z.loop(z.direct().RLock("orders").Lock, 20*time.Millisecond)
		}
		c := z.far(5 * time.Millisecond)
		z.loop(c.MultiLock(c.RLock("orders"), c.RLock("stock")).Lock, time.Millisecond)
		time.Sleep(200 * time.Millisecond)
		z.mustUnlock(z.mustLock(c.RLock("orders"), holdfast.WithWait(200*time.Millisecond)))
	})
}

// More waiters fit than are offered a turn at once. If newcomers had to queue behind
// them, a busy queue would never drain.
func TestALongQueueDoesNotHoldUpRequestsThatFit(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		for i := range 20 {
			entry := fmt.Sprintf("1/%d/slow", i)
			z.redis("ZADD", keys.AdvisoryQueue("orders"), i, entry)
			z.redis("ZADD", keys.AdvisoryTimeouts("orders"), time.Now().Add(time.Second).UnixMilli(), entry)
		}
		s := z.client.Semaphore("orders")
		if _, err := s.TrySetPermits(z.ctx(), 100); err != nil {
			t.Fatal(err)
		}
		z.mustUnlock(z.mustAcquire(permitsOf(s.Acquire, 1), holdfast.WithWait(20*time.Millisecond)))
	})
}

// A head has a long lease, and keeps it if an older waiter displaces it.
func TestDeadFormerHeadsExpireTogether(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		h := z.mustLock(z.other)
		for i := range 8 {
			entry := fmt.Sprintf("4294967296/%d/dead", i)
			z.redis("ZADD", keys.AdvisoryQueue("orders"), i, entry)
			z.redis("ZADD", keys.AdvisoryTimeouts("orders"), time.Now().Add(6*time.Second).UnixMilli(), entry)
		}
		live := z.enqueue(z.ctx(), z.lock.Lock)
		start := time.Now()
		z.mustUnlock(h)
		z.acquiresWithin(1300*time.Millisecond, start, live)
	})
}

// After the server's clock steps back, an ordinary lease looks like a former head's.
func TestAWaiterWhoseLeaseIsShortenedIsNotified(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		h := z.mustLock(z.other)
		var waiters []*waiter
		for range 3 {
			waiters = append(waiters, z.enqueue(z.ctx(), z.direct().RLock("orders").Lock))
		}
		time.Sleep(10 * time.Millisecond)
		last := z.server.Do(z.ctx(), "ZRANGE", keys.AdvisoryQueue("orders"), 2, 2).Val().([]any)[0]
		z.redis("ZINCRBY", keys.AdvisoryTimeouts("orders"), 500, last)
		start := time.Now()
		z.mustUnlock(h)
		for _, w := range waiters {
			z.acquiresWithin(10*time.Millisecond, start, w)
		}
	})
}

func TestAllReadersOfAClientEnterWhenAReservationPauses(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const readers = 50
		z := newRW(t)
		outer := z.mustLock(z.otherRead)
		writer := z.enqueue(z.ctx(), z.direct().ReadWriteLock("orders").WriteLock().Lock)
		time.Sleep(4 * time.Second)
		var waiters []*waiter
		for range readers {
			waiters = append(waiters, wait(z.ctx(), z.read))
		}
		time.Sleep(900 * time.Millisecond)
		before := z.requestCount()
		for _, w := range waiters {
			<-w.done
		}
		if got := z.requestCount() - before; got > readers+5 {
			t.Errorf("got %d requests, want at most one for each of %d readers", got, readers)
		}
		for _, w := range waiters {
			z.gets(0, w)
		}
		z.mustUnlock(outer)
		z.gets(time.Second, writer)
	})
}

func TestTheQueueOfDeadWaitersExpires(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		h := z.mustLock(z.other)
		for range 2 {
			c, crash := z.crashable()
			z.enqueue(z.ctx(), c.RLock("orders").Lock)
			crash()
		}
		z.mustUnlock(h)
		z.mustUnlock(z.mustLock(z.lock, holdfast.WithWait(0))) // a single attempt ignores the queue
		time.Sleep(advisory.RestLease + 100*time.Millisecond)
		if left := z.server.Do(z.ctx(), "KEYS", "*orders*").Val(); len(left.([]any)) > 0 {
			t.Errorf("got keys %v, want none", left)
		}
	})
}

func TestAWaiterThatGivesUpLeavesTheQueueAtOnce(t *testing.T) {
	forContendedKinds(t, func(z *hazard, kind contendedKind) {
		h := z.mustAcquire(kind.open(z.direct(), 0))
		ctx, cancel := context.WithCancel(z.ctx())
		first := z.enqueue(ctx, kind.open(z.direct(), 0))
		second := z.enqueue(z.ctx(), kind.open(z.direct(), 0))
		cancel()
		if <-first.done; z.queueLength() != 1 {
			z.Errorf("got %d entries when the call returned, want 1", z.queueLength())
		}
		start := time.Now()
		z.mustUnlock(h) // publishes only on the shared channel
		z.acquiresWithin(60*time.Millisecond, start, second)
	})
}

func TestANewHeadLearnsWhenTheLeaseEnds(t *testing.T) {
	forContendedKinds(t, func(z *hazard, kind contendedKind) {
		const lease = 200 * time.Millisecond
		h := z.mustAcquire(kind.open(z.direct(), 0))
		abandoning := z.enqueue(z.ctx(), kind.open(z.direct(), 0), holdfast.WithLease(lease))
		next := z.enqueue(z.ctx(), kind.open(z.direct(), 0))
		z.mustUnlock(h)
		<-abandoning.done
		z.acquiresWithin(lease+15*time.Millisecond, abandoning.at, next)
	})
}

// Redisson and older clients listen only on the shared channel.
func TestEveryReleaseIsStillPublishedOnTheSharedChannel(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		sub := z.dial(z.server.Addr()).Subscribe(z.ctx(), keys.Channel("orders"))
		defer sub.Close()
		h := z.mustLock(z.other)
		var waiters []*waiter
		for range 3 {
			waiters = append(waiters, z.enqueue(z.ctx(), z.direct().RLock("orders").Lock))
		}
		z.mustUnlock(h)
		for _, w := range waiters {
			z.gets(time.Second, w)
		}
		for range 4 {
			if message, err := sub.ReceiveMessage(z.ctx()); err != nil || message.Payload != "0" {
				t.Fatalf("got %v, %v, want the message 0", message, err)
			}
		}
	})
}

// The queue is advisory: whatever happens to it, exclusion holds and waiters proceed.
func TestHazardTheAdvisoryQueueIsDamaged(t *testing.T) {
	t.Parallel()
	order, timeouts := keys.AdvisoryQueue("orders"), keys.AdvisoryTimeouts("orders")
	for name, command := range map[string][]any{
		"deleted":            {"DEL", order, timeouts},
		"timeouts evicted":   {"DEL", timeouts},
		"another type":       {"SET", order, "x"},
		"a malformed entry":  {"ZADD", order, "-inf", "nonsense"},
		"commands forbidden": {"ACL", "SETUSER", "default", "-zadd", "-time"},
		"keys forbidden":     {"ACL", "SETUSER", "default", "resetkeys", "~orders"},
		"channels forbidden": {"ACL", "SETUSER", "default", "resetchannels", "&" + keys.Channel("orders")},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := newHazard(t)
			var inside register
			var callers sync.WaitGroup
			for range 5 {
				l := z.direct().RLock("orders")
				callers.Go(func() {
					for range 8 {
						err := l.Do(z.ctx(), func(context.Context) error {
							inside.enter()
							defer inside.leave()
							time.Sleep(5 * time.Millisecond)
							return nil
						}, holdfast.WithWait(2*time.Second))
						if err != nil {
							t.Error(err)
						}
					}
				})
			}
			time.Sleep(50 * time.Millisecond)
			z.redis(command...)
			callers.Wait()
			if n := inside.overlaps.Load(); n > 0 {
				t.Errorf("got %d overlaps, want none", n)
			}
		})
	}
}

// The first send takes a permit, but its reply is lost. The duplicate yields to a waiter
// that has arrived since, so the permit must be rolled back.
func TestHazardADuplicateAcquireYieldsToTheQueue(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		open := func(c *holdfast.Client, n int) acquireFunc {
			return permitsOf(c.Semaphore("orders", holdfast.WithInitialPermits(2)).Acquire, n)
		}
		z.spoil(faultproxy.DropReply)
		small := make(chan holdfast.Hold)
		go func() {
			h, err := open(z.client, 1)(z.ctx())
			if err != nil {
				t.Error(err)
			}
			small <- h
		}()
		time.Sleep(10 * time.Millisecond)
		start := time.Now()
		z.acquiresWithin(500*time.Millisecond, start, z.enqueue(z.ctx(), open(z.direct(), 2)))
		z.mustUnlock(<-small)
		if free, held, err := z.client.Semaphore("orders").Permits(z.ctx()); free != 2 || held != 0 || err != nil {
			t.Errorf("got %d free, %d held, %v, want 2 and 0", free, held, err)
		}
	})
}

func TestAWriterIsNotStarvedByLongReads(t *testing.T) {
	t.Parallel()
	for _, read := range []time.Duration{2 * time.Second, 7 * time.Second, 15 * time.Second} {
		redistest.RunVirtual(t, read.String(), func(t *testing.T) {
			z := newRW(t)
			ctx, cancel := context.WithCancel(context.Background())
			var readers sync.WaitGroup
			defer readers.Wait()
			defer cancel()
			readers.Go(func() {
				for ; ctx.Err() == nil; time.Sleep(500 * time.Millisecond) {
					readers.Go(func() {
						_ = z.otherRead.Do(ctx, func(context.Context) error { time.Sleep(read); return nil })
					})
				}
			})
			time.Sleep(2 * time.Second)
			h, err := z.write.TryLock(ctx, read*7/2, 0)
			if err != nil {
				t.Fatal(err)
			}
			z.mustUnlock(h)
		})
	}
}

// A holder depends on a request that is queued behind one that waits for the holder.
func TestAReservationDoesNotDeadlockADependentRequest(t *testing.T) {
	t.Parallel()
	for _, kind := range contendedKinds[3:] {
		for _, clients := range []string{"one client", "three clients"} {
			redistest.RunVirtual(t, kind.name+"/"+clients, func(t *testing.T) {
				z := newHazard(t)
				client := func() *holdfast.Client {
					if clients == "one client" {
						return z.client
					}
					return z.direct()
				}
				outer := z.mustAcquire(kind.open(client(), 2))
				start := time.Now()
				large := z.enqueue(z.ctx(), kind.open(client(), 0))
				inner := z.start(kind.open(client(), 2))
				z.acquiresWithin(5100*time.Millisecond, start, inner)
				if got := inner.at.Sub(start); got < 4900*time.Millisecond {
					t.Errorf("overtook after %v, want a reservation of 5 s", got)
				}
				z.mustUnlock(outer)
				z.gets(time.Second, large)
			})
		}
	}
}

// Each small request comes from a new client, as with "holdfast run".
func TestNewClientsDoNotOvertakeALargeRequest(t *testing.T) {
	t.Parallel()
	for _, kind := range contendedKinds[3:] {
		redistest.RunVirtual(t, kind.name, func(t *testing.T) {
			z := newHazard(t)
			h := z.mustAcquire(kind.open(z.direct(), 2))
			large := z.enqueue(z.ctx(), kind.open(z.direct(), 0))
			_, err := kind.open(z.direct(), 2)(z.ctx(), holdfast.WithWait(time.Second))
			z.want("a small request", err, holdfast.ErrNotAcquired)
			z.mustUnlock(h)
			z.gets(time.Second, large)
		})
	}
}

func TestAnOversizedRequestBlocksNobody(t *testing.T) {
	t.Parallel()
	type semaphore interface {
		Acquire(context.Context, int, ...holdfast.AcquireOption) (holdfast.Hold, error)
		AddPermits(context.Context, int) error
	}
	initial := holdfast.WithInitialPermits(4)
	for name, open := range map[string]func(*holdfast.Client) semaphore{
		"semaphore":        func(c *holdfast.Client) semaphore { return c.Semaphore("orders", initial) },
		"permit semaphore": func(c *holdfast.Client) semaphore { return c.PermitSemaphore("orders", initial) },
	} {
		for _, queue := range []string{"with a queue", "without a queue"} {
			redistest.RunVirtual(t, fmt.Sprint(name, " ", queue), func(t *testing.T) {
				z := newHazard(t)
				if queue == "without a queue" {
					z.redis("SET", keys.AdvisoryQueue("orders"), "another type")
				}
				s := open(z.client)
				held := z.mustAcquire(permitsOf(s.Acquire, 2))
				oversized := &waiter{done: make(chan struct{})}
				go func() {
					defer close(oversized.done)
					oversized.hold, oversized.err = s.Acquire(z.ctx(), 5)
				}()
				time.Sleep(500 * time.Millisecond)
				for _, s := range []semaphore{s, open(z.direct())} {
					z.mustUnlock(z.mustAcquire(permitsOf(s.Acquire, 2), holdfast.WithWait(20*time.Millisecond)))
				}
				z.mustUnlock(held)
				if err := s.AddPermits(z.ctx(), 1); err != nil {
					t.Fatal(err)
				}
				z.gets(0, oversized)
			})
		}
	}
}

// The documented commands are sufficient for the queue, and each is necessary. Without
// one, Check warns, waiters still acquire, and the client eventually logs why they are
// unordered.
func TestTheDocumentedACLOfTheAdvisoryQueue(t *testing.T) {
	t.Parallel()
	commands := documentedACL(t, 9)
	for _, missing := range append([]string{"nothing"}, commands...) {
		redistest.RunVirtual(t, missing, func(t *testing.T) {
			z := &hazard{T: t, server: redistest.Start(t)}
			granted := slices.DeleteFunc(slices.Clone(commands), func(c string) bool { return c == missing })
			setUser(t, []*redistest.Server{z.server}, slices.Concat(documentedACL(t, 1), granted))
			var warnings queueWarnings
			dial := func() *redis.Client {
				return z.dial(z.server.Addr(), func(o *redis.Options) { o.Username, o.Password = "locker", "CHANGE-ME" })
			}
			open := func() holdfast.Lock {
				return z.newClient(dial(), holdfast.WithLogger(slog.New(slog.NewTextHandler(&warnings, nil)))).RLock("shop:orders")
			}
			holder, waiting := open(), open()
			var log bytes.Buffer
			checker := z.newClient(dial(), holdfast.WithLogger(slog.New(slog.NewTextHandler(&log, nil))),
				holdfast.WithNameMapper(func(name string) string { return "shop:" + name }))
			z.want("Check", checker.Check(z.ctx()), nil)
			if got, want := strings.Contains(log.String(), "kind=rights") && strings.Contains(log.String(), "advisory queue"), missing != "nothing"; got != want {
				t.Errorf("Check logged %q, want a warning about the queue: %v", log.String(), want)
			}
			z.wantNoKeys("*holdfast-check*")
			for range 5 {
				h := z.mustLock(holder)
				w := wait(z.ctx(), waiting)
				time.Sleep(10 * time.Millisecond)
				start := time.Now()
				z.mustUnlock(h)
				z.acquiresWithin(5*time.Millisecond, start, w)
				time.Sleep(9 * time.Second)
			}
			if got, want := warnings.Load() == 1, missing != "nothing"; got != want {
				t.Errorf("got %d warnings, want one: %v", warnings.Load(), want)
			}
		})
	}
}

// queueWarnings counts the log lines about the advisory queue.
type queueWarnings struct{ atomic.Int64 }

func (w *queueWarnings) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("cannot use the advisory queue")) {
		w.Add(1)
	}
	return len(line), nil
}
