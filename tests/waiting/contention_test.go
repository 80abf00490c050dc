package waiting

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
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A contendedKind is a lock type that uses the advisory queue. open returns how the
// client with the given number acquires "orders". Client 0 needs all of it.
type contendedKind struct {
	name string
	open func(c *holdfast.Client, number int) fixture.AcquireFunc
}

var contendedKinds = []contendedKind{
	{"plain", func(c *holdfast.Client, _ int) fixture.AcquireFunc { return c.RLock("orders").Lock }},
	{"fenced", func(c *holdfast.Client, _ int) fixture.AcquireFunc { return c.FencedLock("orders").Lock }},
	{"write", func(c *holdfast.Client, _ int) fixture.AcquireFunc { return c.ReadWriteLock("orders").WriteLock().Lock }},
	{"read and write", func(c *holdfast.Client, number int) fixture.AcquireFunc {
		if number%3 == 0 {
			return c.ReadWriteLock("orders").WriteLock().Lock
		}
		return c.ReadWriteLock("orders").ReadLock().Lock
	}},
	{"semaphore", func(c *holdfast.Client, number int) fixture.AcquireFunc {
		return fixture.AcquirePermits(c.Semaphore("orders", holdfast.WithInitialPermits(3)).Acquire, 3-number%3)
	}},
	{"permit semaphore", func(c *holdfast.Client, number int) fixture.AcquireFunc {
		return fixture.AcquirePermits(c.PermitSemaphore("orders", holdfast.WithInitialPermits(3)).Acquire, 3-number%3)
	}},
}

// forContendedKinds runs test in virtual time for each lock type.
func forContendedKinds(t *testing.T, test func(z *fixture.Env, kind contendedKind)) {
	t.Parallel()
	for _, kind := range contendedKinds {
		redistest.RunVirtual(t, kind.name, func(t *testing.T) { test(fixture.New(t), kind) })
	}
}

// loop acquires, works and unlocks until stop is called, and counts its turns.
func loop(z *fixture.Env, acquire fixture.AcquireFunc, work time.Duration) (turns *atomic.Int64, stop func()) {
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

// freezable returns a client and a function after which it neither sends nor receives,
// although its connections stay open.
func freezable(z *fixture.Env) (c *holdfast.Client, freeze func(bool)) {
	proxy := faultproxy.New(z, z.Server.Addr(), 1)
	c = z.NewClient(z.Dial(proxy.Addr()))
	z.Cleanup(func() { proxy.BlackHole(false) })
	return c, proxy.BlackHole
}

var requestStats = regexp.MustCompile(`cmdstat_(?:eval|evalsha|restore|s?subscribe|s?unsubscribe):calls=(\d+)`)

// requestCount returns how many scripts, RESTOREs and (un)subscribes Redis has executed.
func requestCount(z *fixture.Env) (n int64) {
	z.Helper()
	stats, err := z.Server.Do(z.Ctx(), "INFO", "commandstats").Text()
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
	forContendedKinds(t, func(z *fixture.Env, kind contendedKind) {
		const clients = 12
		var counters []*atomic.Int64
		for i := range clients {
			turns, _ := loop(z, kind.open(z.DirectClient(), i), time.Millisecond)
			counters = append(counters, turns)
		}
		time.Sleep(30 * time.Millisecond)
		for _, turns := range counters {
			turns.Store(0)
		}
		before := requestCount(z)
		time.Sleep(100 * time.Millisecond)
		requests := requestCount(z) - before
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
		z := fixture.New(t)
		var counters []*atomic.Int64
		for range 4 {
			l := z.DirectClient().RLock("orders")
			for range 8 {
				turns, _ := loop(z, l.Lock, time.Millisecond)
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
		z := fixture.New(t)
		var counters []*atomic.Int64
		for _, callers := range []int{8, 1, 1, 1, 1} {
			l := z.DirectClient().RLock("orders")
			for range callers {
				turns, _ := loop(z, l.Lock, 2*time.Millisecond)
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
	forContendedKinds(t, func(z *fixture.Env, kind contendedKind) {
		h := z.MustAcquire(kind.open(z.DirectClient(), 0))
		var waiters []*fixture.Waiter
		for range 4 {
			waiters = append(waiters, z.Enqueue(z.Ctx(), kind.open(z.DirectClient(), 0)))
		}
		time.Sleep(3 * time.Second) // several entry leases
		start := time.Now()
		z.MustUnlock(h)
		for _, w := range waiters {
			z.AcquiresWithin(10*time.Millisecond, start, w)
		}
		if z.Exists(keys.AdvisoryQueue("orders")) || z.Exists(keys.AdvisoryTimeouts("orders")) {
			z.Error("the queue still exists")
		}
	})
}

// A following waiter checks its entry 600 ms after its last attempt. A turn that comes at
// about that time must be offered like any other.
func TestATurnIsOfferedJustBeforeAWaiterChecksItsEntry(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		first, second := z.DirectClient().RLock("orders"), z.DirectClient().RLock("orders")
		for delay := 585 * time.Millisecond; delay < 625*time.Millisecond; delay += time.Millisecond {
			h := z.MustLock(z.Other)
			waiters := []*fixture.Waiter{z.Enqueue(z.Ctx(), z.Lock.Lock), z.Enqueue(z.Ctx(), first.Lock), z.Enqueue(z.Ctx(), second.Lock)}
			z.MustUnlock(h) // the others see the lock change hands, and stop resting
			time.Sleep(delay)
			start := time.Now()
			for _, w := range waiters {
				z.AcquiresWithin(10*redistest.RoundTrip, start, w)
			}
		}
	})
}

// A client that never loses a race must still learn that another one is waiting.
func TestAFarClientIsNotStarved(t *testing.T) {
	forContendedKinds(t, func(z *fixture.Env, kind contendedKind) {
		for number := range 2 { // a writer or large request, then a reader or smaller one
			far := kind.open(z.DistantClient(5*time.Millisecond), number)
			near := z.DirectClient()
			turns, stop := loop(z, kind.open(near, 2*(1-number)), 30*time.Millisecond)
			time.Sleep(15 * time.Millisecond)
			_, stopSecond := loop(z, kind.open(near, 2*(1-number)), 30*time.Millisecond)
			turns.Store(0)
			h := z.MustAcquire(far, holdfast.WithWait(time.Second))
			if got := turns.Load(); got > 3 {
				z.Errorf("overtaken %d times by one caller, want at most 3", got)
			}
			z.MustUnlock(h)
			stop()
			stopSecond()
		}
	})
}

func TestALoneLoopingCallerYieldsToAFarClient(t *testing.T) {
	forContendedKinds(t, func(z *fixture.Env, kind contendedKind) {
		turns, _ := loop(z, kind.open(z.DirectClient(), 0), 100*time.Millisecond)
		time.Sleep(10 * time.Millisecond)
		z.MustUnlock(z.MustAcquire(kind.open(z.DistantClient(5*time.Millisecond), 0), holdfast.WithWait(time.Second)))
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
		z := &fixture.Env{T: t, Server: redistest.StartClusterNode(t)}
		if major, _ := z.Server.Version(); major >= 7 {
			z.Exec("ACL", "SETUSER", "default", "-pubsub|shardnumsub", "-spublish", "-ssubscribe")
		}
		rdb := redistest.NewClusterClient(&redis.ClusterOptions{Addrs: []string{z.Server.Addr()}})
		t.Cleanup(func() { _ = rdb.Close() })
		l := z.NewClient(rdb).RLock("orders")
		z.MustUnlock(z.MustLock(l))
		// This waiter is subscribed on another node.
		z.Exec("ZADD", keys.AdvisoryQueue("orders"), 1, "4294967296/1/"+keys.TurnChannel("orders", "other", ""))
		z.Exec("ZADD", keys.AdvisoryTimeouts("orders"), time.Now().Add(time.Second).UnixMilli(), "4294967296/1/"+keys.TurnChannel("orders", "other", ""))
		_, err := l.TryLock(z.Ctx(), 100*time.Millisecond, 0)
		z.WantError("a later call", err, holdfast.ErrNotAcquired)
	})
}

func TestAWaiterDoesNotStarveBehindAMultiLockOfItsClient(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		for range 3 {
			loop(z, z.DirectClient().RLock("orders").Lock, 20*time.Millisecond)
		}
		c := z.DistantClient(5 * time.Millisecond)
		loop(z, c.MultiLock(c.RLock("orders"), c.RLock("stock")).Lock, time.Millisecond)
		time.Sleep(200 * time.Millisecond)
		z.MustUnlock(z.MustLock(c.RLock("orders"), holdfast.WithWait(200*time.Millisecond)))
	})
}

// More waiters fit than are offered a turn at once. If newcomers had to queue behind
// them, a busy queue would never drain.
func TestALongQueueDoesNotHoldUpRequestsThatFit(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		for i := range 20 {
			entry := fmt.Sprintf("1/%d/slow", i)
			z.Exec("ZADD", keys.AdvisoryQueue("orders"), i, entry)
			z.Exec("ZADD", keys.AdvisoryTimeouts("orders"), time.Now().Add(time.Second).UnixMilli(), entry)
		}
		s := z.Client.Semaphore("orders")
		if _, err := s.TrySetPermits(z.Ctx(), 100); err != nil {
			t.Fatal(err)
		}
		z.MustUnlock(z.MustAcquire(fixture.AcquirePermits(s.Acquire, 1), holdfast.WithWait(20*time.Millisecond)))
	})
}

// A head has a long lease, and keeps it if an older waiter displaces it.
func TestDeadFormerHeadsExpireTogether(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		h := z.MustLock(z.Other)
		for i := range 8 {
			entry := fmt.Sprintf("4294967296/%d/dead", i)
			z.Exec("ZADD", keys.AdvisoryQueue("orders"), i, entry)
			z.Exec("ZADD", keys.AdvisoryTimeouts("orders"), time.Now().Add(6*time.Second).UnixMilli(), entry)
		}
		live := z.Enqueue(z.Ctx(), z.Lock.Lock)
		start := time.Now()
		z.MustUnlock(h)
		z.AcquiresWithin(1300*time.Millisecond, start, live)
	})
}

// After the server's clock steps back, an ordinary lease looks like a former head's.
func TestAWaiterWhoseLeaseIsShortenedIsNotified(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		h := z.MustLock(z.Other)
		var waiters []*fixture.Waiter
		for range 3 {
			waiters = append(waiters, z.Enqueue(z.Ctx(), z.DirectClient().RLock("orders").Lock))
		}
		time.Sleep(10 * time.Millisecond)
		last := z.Server.Do(z.Ctx(), "ZRANGE", keys.AdvisoryQueue("orders"), 2, 2).Val().([]any)[0]
		z.Exec("ZINCRBY", keys.AdvisoryTimeouts("orders"), 500, last)
		start := time.Now()
		z.MustUnlock(h)
		for _, w := range waiters {
			z.AcquiresWithin(10*time.Millisecond, start, w)
		}
	})
}

func TestAllReadersOfAClientEnterWhenAReservationPauses(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const readers = 50
		z := fixture.NewReadWrite(t)
		outer := z.MustLock(z.OtherRead)
		writer := z.Enqueue(z.Ctx(), z.DirectClient().ReadWriteLock("orders").WriteLock().Lock)
		time.Sleep(4 * time.Second)
		var waiters []*fixture.Waiter
		for range readers {
			waiters = append(waiters, fixture.StartWaiter(z.Ctx(), z.Read))
		}
		time.Sleep(900 * time.Millisecond)
		before := requestCount(z.Env)
		for _, w := range waiters {
			<-w.Done
		}
		if got := requestCount(z.Env) - before; got > readers+5 {
			t.Errorf("got %d requests, want at most one for each of %d readers", got, readers)
		}
		for _, w := range waiters {
			z.AwaitAndUnlock(0, w)
		}
		z.MustUnlock(outer)
		z.AwaitAndUnlock(time.Second, writer)
	})
}

func TestTheQueueOfDeadWaitersExpires(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		h := z.MustLock(z.Other)
		for range 2 {
			c, crash := z.CrashableClient()
			z.Enqueue(z.Ctx(), c.RLock("orders").Lock)
			crash()
		}
		z.MustUnlock(h)
		z.MustUnlock(z.MustLock(z.Lock, holdfast.WithWait(0))) // a single attempt ignores the queue
		time.Sleep(advisory.RestLease + 100*time.Millisecond)
		if left := z.Server.Do(z.Ctx(), "KEYS", "*orders*").Val(); len(left.([]any)) > 0 {
			t.Errorf("got keys %v, want none", left)
		}
	})
}

func TestAWaiterThatGivesUpLeavesTheQueueAtOnce(t *testing.T) {
	forContendedKinds(t, func(z *fixture.Env, kind contendedKind) {
		h := z.MustAcquire(kind.open(z.DirectClient(), 0))
		ctx, cancel := context.WithCancel(z.Ctx())
		first := z.Enqueue(ctx, kind.open(z.DirectClient(), 0))
		second := z.Enqueue(z.Ctx(), kind.open(z.DirectClient(), 0))
		cancel()
		if <-first.Done; z.QueueLength() != 1 {
			z.Errorf("got %d entries when the call returned, want 1", z.QueueLength())
		}
		start := time.Now()
		z.MustUnlock(h) // publishes only on the shared channel
		z.AcquiresWithin(60*time.Millisecond, start, second)
	})
}

func TestANewHeadLearnsWhenTheLeaseEnds(t *testing.T) {
	forContendedKinds(t, func(z *fixture.Env, kind contendedKind) {
		const lease = 200 * time.Millisecond
		h := z.MustAcquire(kind.open(z.DirectClient(), 0))
		abandoning := z.Enqueue(z.Ctx(), kind.open(z.DirectClient(), 0), holdfast.WithLease(lease))
		next := z.Enqueue(z.Ctx(), kind.open(z.DirectClient(), 0))
		z.MustUnlock(h)
		<-abandoning.Done
		z.AcquiresWithin(lease+15*time.Millisecond, abandoning.At, next)
	})
}

// Redisson and older clients listen only on the shared channel.
func TestEveryReleaseIsStillPublishedOnTheSharedChannel(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		sub := z.Dial(z.Server.Addr()).Subscribe(z.Ctx(), keys.Channel("orders"))
		defer sub.Close()
		h := z.MustLock(z.Other)
		var waiters []*fixture.Waiter
		for range 3 {
			waiters = append(waiters, z.Enqueue(z.Ctx(), z.DirectClient().RLock("orders").Lock))
		}
		z.MustUnlock(h)
		for _, w := range waiters {
			z.AwaitAndUnlock(time.Second, w)
		}
		for range 4 {
			if message, err := sub.ReceiveMessage(z.Ctx()); err != nil || message.Payload != "0" {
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
			z := fixture.New(t)
			var inside fixture.OverlapCounter
			var callers sync.WaitGroup
			for range 5 {
				l := z.DirectClient().RLock("orders")
				callers.Go(func() {
					for range 8 {
						err := l.Do(z.Ctx(), func(context.Context) error {
							inside.Enter()
							defer inside.Leave()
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
			z.Exec(command...)
			callers.Wait()
			if n := inside.Overlaps.Load(); n > 0 {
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
		z := fixture.New(t)
		open := func(c *holdfast.Client, n int) fixture.AcquireFunc {
			return fixture.AcquirePermits(c.Semaphore("orders", holdfast.WithInitialPermits(2)).Acquire, n)
		}
		z.InjectFault(faultproxy.DropReply)
		small := make(chan holdfast.Hold)
		go func() {
			h, err := open(z.Client, 1)(z.Ctx())
			if err != nil {
				t.Error(err)
			}
			small <- h
		}()
		time.Sleep(10 * time.Millisecond)
		start := time.Now()
		z.AcquiresWithin(500*time.Millisecond, start, z.Enqueue(z.Ctx(), open(z.DirectClient(), 2)))
		z.MustUnlock(<-small)
		if free, held, err := z.Client.Semaphore("orders").Permits(z.Ctx()); free != 2 || held != 0 || err != nil {
			t.Errorf("got %d free, %d held, %v, want 2 and 0", free, held, err)
		}
	})
}

func TestAWriterIsNotStarvedByLongReads(t *testing.T) {
	t.Parallel()
	for _, read := range []time.Duration{2 * time.Second, 7 * time.Second, 15 * time.Second} {
		redistest.RunVirtual(t, read.String(), func(t *testing.T) {
			z := fixture.NewReadWrite(t)
			ctx, cancel := context.WithCancel(context.Background())
			var readers sync.WaitGroup
			defer readers.Wait()
			defer cancel()
			readers.Go(func() {
				for ; ctx.Err() == nil; time.Sleep(500 * time.Millisecond) {
					readers.Go(func() {
						_ = z.OtherRead.Do(ctx, func(context.Context) error { time.Sleep(read); return nil })
					})
				}
			})
			time.Sleep(2 * time.Second)
			h, err := z.Write.TryLock(ctx, read*7/2, 0)
			if err != nil {
				t.Fatal(err)
			}
			z.MustUnlock(h)
		})
	}
}

// A holder depends on a request that is queued behind one that waits for the holder.
func TestAReservationDoesNotDeadlockADependentRequest(t *testing.T) {
	t.Parallel()
	for _, kind := range contendedKinds[3:] {
		for _, clients := range []string{"one client", "three clients"} {
			redistest.RunVirtual(t, kind.name+"/"+clients, func(t *testing.T) {
				z := fixture.New(t)
				client := func() *holdfast.Client {
					if clients == "one client" {
						return z.Client
					}
					return z.DirectClient()
				}
				outer := z.MustAcquire(kind.open(client(), 2))
				start := time.Now()
				large := z.Enqueue(z.Ctx(), kind.open(client(), 0))
				inner := z.StartAcquire(kind.open(client(), 2))
				z.AcquiresWithin(5100*time.Millisecond, start, inner)
				if got := inner.At.Sub(start); got < 4900*time.Millisecond {
					t.Errorf("overtook after %v, want a reservation of 5 s", got)
				}
				z.MustUnlock(outer)
				z.AwaitAndUnlock(time.Second, large)
			})
		}
	}
}

// Each small request comes from a new client, as with "holdfast run".
func TestNewClientsDoNotOvertakeALargeRequest(t *testing.T) {
	t.Parallel()
	for _, kind := range contendedKinds[3:] {
		redistest.RunVirtual(t, kind.name, func(t *testing.T) {
			z := fixture.New(t)
			h := z.MustAcquire(kind.open(z.DirectClient(), 2))
			large := z.Enqueue(z.Ctx(), kind.open(z.DirectClient(), 0))
			_, err := kind.open(z.DirectClient(), 2)(z.Ctx(), holdfast.WithWait(time.Second))
			z.WantError("a small request", err, holdfast.ErrNotAcquired)
			z.MustUnlock(h)
			z.AwaitAndUnlock(time.Second, large)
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
				z := fixture.New(t)
				if queue == "without a queue" {
					z.Exec("SET", keys.AdvisoryQueue("orders"), "another type")
				}
				s := open(z.Client)
				held := z.MustAcquire(fixture.AcquirePermits(s.Acquire, 2))
				oversized := &fixture.Waiter{Done: make(chan struct{})}
				go func() {
					defer close(oversized.Done)
					oversized.Hold, oversized.Err = s.Acquire(z.Ctx(), 5)
				}()
				time.Sleep(500 * time.Millisecond)
				for _, s := range []semaphore{s, open(z.DirectClient())} {
					z.MustUnlock(z.MustAcquire(fixture.AcquirePermits(s.Acquire, 2), holdfast.WithWait(20*time.Millisecond)))
				}
				z.MustUnlock(held)
				if err := s.AddPermits(z.Ctx(), 1); err != nil {
					t.Fatal(err)
				}
				z.AwaitAndUnlock(0, oversized)
			})
		}
	}
}

// The documented commands are sufficient for the queue, and each is necessary. Without
// one, Check warns, waiters still acquire, and the client eventually logs why they are
// unordered.
func TestTheDocumentedACLOfTheAdvisoryQueue(t *testing.T) {
	t.Parallel()
	commands := fixture.DocumentedACL(t, 9)
	for _, missing := range append([]string{"nothing"}, commands...) {
		redistest.RunVirtual(t, missing, func(t *testing.T) {
			z := &fixture.Env{T: t, Server: redistest.Start(t)}
			granted := slices.DeleteFunc(slices.Clone(commands), func(c string) bool { return c == missing })
			fixture.SetUser(t, []*redistest.Server{z.Server}, slices.Concat(fixture.DocumentedACL(t, 1), granted))
			var warnings queueWarnings
			dial := func() *redis.Client {
				return z.Dial(z.Server.Addr(), func(o *redis.Options) { o.Username, o.Password = "locker", "CHANGE-ME" })
			}
			open := func() holdfast.Lock {
				return z.NewClient(dial(), holdfast.WithLogger(slog.New(slog.NewTextHandler(&warnings, nil)))).RLock("shop:orders")
			}
			holder, waiting := open(), open()
			var log bytes.Buffer
			checker := z.NewClient(dial(), holdfast.WithLogger(slog.New(slog.NewTextHandler(&log, nil))),
				holdfast.WithNameMapper(func(name string) string { return "shop:" + name }))
			z.WantError("Check", checker.Check(z.Ctx()), nil)
			if got, want := strings.Contains(log.String(), "kind=rights") && strings.Contains(log.String(), "advisory queue"), missing != "nothing"; got != want {
				t.Errorf("Check logged %q, want a warning about the queue: %v", log.String(), want)
			}
			z.WantNoKeys("*holdfast-check*")
			for range 5 {
				h := z.MustLock(holder)
				w := fixture.StartWaiter(z.Ctx(), waiting)
				time.Sleep(10 * time.Millisecond)
				start := time.Now()
				z.MustUnlock(h)
				z.AcquiresWithin(5*time.Millisecond, start, w)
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
