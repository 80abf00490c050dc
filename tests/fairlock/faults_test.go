package fairlock

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A fair is a hazard whose lock is a fair one.
type fair struct{ *fixture.Env }

const waiterLease = time.Second

// newFair sets the scene, and looks at its end that nothing is left of it.
func newFair(t *testing.T, opts ...holdfast.LockOption) *fair {
	t.Helper()
	z := &fair{fixture.New(t)}
	z.Lock = z.Client.FairLock("orders", opts...)
	z.Other = z.DirectClient().FairLock("orders", opts...)
	return z
}

// queue are those that wait, the next one first.
func (z *fair) queue() []string {
	z.Helper()
	return z.members("LRANGE", keys.Queue("orders"), 0, -1)
}

func (z *fair) members(args ...any) []string {
	z.Helper()
	entries, err := z.Server.Do(z.Ctx(), args...).StringSlice()
	if err != nil && !errors.Is(err, redis.Nil) {
		z.Fatalf("%v: %v", args, err)
	}
	return entries
}

// listeners are the channels of waiters that somebody is subscribed to.
func (z *fair) listeners() int {
	z.Helper()
	return len(z.members("PUBSUB", "CHANNELS", "redisson_lock__channel:{orders}:*"))
}

// queues starts a waiter, and returns once it stands in the queue and is subscribed.
func (z *fair) queues(ctx context.Context, l holdfast.Lock, opts ...holdfast.AcquireOption) *fixture.Waiter {
	z.Helper()
	length := len(z.queue())
	w := fixture.StartWaiter(ctx, l, opts...)
	redistest.Eventually(z, fixture.Timeout, "it waits", func() bool {
		queue := z.queue()
		return len(queue) > length && len(z.members("PUBSUB", "CHANNELS", "*:"+queue[len(queue)-1])) > 0
	})
	return w
}

// crashableWaiters queues n waiters of one [hazard.crashable] client.
func (z *fair) crashableWaiters(n int, lease time.Duration) (crash func()) {
	z.Helper()
	c, disconnect := z.CrashableClient()
	for range n {
		z.queues(z.Ctx(), c.FairLock("orders", holdfast.WithWaiterLease(lease)))
	}
	return func() {
		disconnect()
		time.Sleep(10 * redistest.RoundTrip) // a command in flight still renews a queue entry
	}
}

// clean fails the test unless nothing is left: no lock, no queue, no subscription.
func (z *fair) clean() {
	z.Helper()
	redistest.Eventually(z, 3*time.Second, "nothing is left", func() bool {
		return !z.Exists("orders") && !z.Exists(keys.Queue("orders")) && !z.Exists(keys.Timeout("orders")) && z.listeners() == 0
	})
}

// gone waits until the queue is as short as that.
func (z *fair) gone(d time.Duration, length int) {
	z.Helper()
	redistest.Eventually(z, d, fmt.Sprintf("%d are in the queue", length), func() bool {
		return len(z.queue()) == length && len(z.members("ZRANGE", keys.Timeout("orders"), 0, -1)) == length
	})
}

func (z *fair) waits(w *fixture.Waiter) {
	z.Helper()
	select {
	case <-w.Done:
		z.Fatalf("it should wait, but Lock returned %v", w.Err)
	default:
	}
}

// fairProcessArgs is the environment variable that makes the test binary a process with
// waiters of the fair lock "orders": the server's address, how many, their waiter lease,
// and how often each acquires; 0: once, and it keeps the lock.
const fairProcessArgs = "HOLDFAST_FAIR_PROCESS"

func runFairProcess() {
	var addr string
	var waiters, turns int
	var lease time.Duration
	if _, err := fmt.Sscan(os.Getenv(fairProcessArgs), &addr, &waiters, (*fixture.Duration)(&lease), &turns); err != nil {
		panic(err)
	}
	go func() { // the parent has died when standard input ends
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	rdb := redistest.NewClient(&redis.Options{Addr: addr})
	client, err := holdfast.New(rdb)
	if err != nil {
		panic(err)
	}
	l := client.FairLock("orders", holdfast.WithWaiterLease(lease))
	fmt.Println("held") // it has started; what it holds, the test sees in Redis
	var all sync.WaitGroup
	for range waiters {
		all.Go(func() {
			if turns == 0 {
				_, err := l.Lock(context.Background())
				fmt.Println("got", err)
				select {}
			}
			for range turns {
				takeTurn(rdb, l)
			}
		})
	}
	all.Wait()
	fmt.Println("finished")
	select {} // until standard input ends
}

// startFair starts a process.
func startFair(t *testing.T, addr string, waiters int, lease time.Duration, turns int) *fixture.Process {
	t.Helper()
	cmd := exec.Command(fixture.TestBinary)
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%s %d %v %d", fairProcessArgs, addr, waiters, lease, turns))
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	p := &fixture.Process{T: t, Cmd: cmd, Dead: make(chan struct{})}
	started := make(chan struct{})
	go p.Read(out, started) // ends with the child
	t.Cleanup(func() {
		_ = stdin.Close()
		_ = cmd.Process.Kill()
		<-p.Dead
	})
	select {
	case <-started:
	case <-time.After(fixture.Timeout):
		t.Fatal("the process did not start")
	}
	return p
}

// Five dead waiters cost one waiter lease, not five.
func TestHazardFairProcessIsKilled(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease = 2 * waiterLease
		z := newFair(t, holdfast.WithWaiterLease(lease))
		held := z.MustLock(z.Other)
		crash := z.crashableWaiters(5, lease)
		w := z.queues(z.Ctx(), z.Lock)
		crash()
		free := time.Now()
		z.MustUnlock(held)
		z.Await(2*lease, "the one that lives has the lock", w.Done)
		t.Logf("it came %v after the release, behind five dead ones", w.At.Sub(free).Round(time.Millisecond))
		z.AwaitAndUnlock(0, w)
		z.clean()
	})
}

// The one whose turn it is stands still: it is passed after its waiter lease, and once
// it goes on it stands at the end of the queue.
func TestHazardFairHeadIsStopped(t *testing.T) {
	t.Parallel()
	const lease = redistest.ShortLease
	z := newFair(t)
	held := z.MustLock(z.Other)
	p := startFair(t, z.Server.Addr(), 1, lease, 0)
	z.gone(fixture.Timeout, 1)
	w := z.queues(z.Ctx(), z.Lock)
	p.Signal(syscall.SIGSTOP)
	z.MustUnlock(held)
	z.Await(2*lease, "the next one has the lock", w.Done)
	if w.Err != nil {
		z.Fatal(w.Err)
	}
	last := z.queues(z.Ctx(), z.Other)
	p.Signal(syscall.SIGCONT)
	redistest.Eventually(z, fixture.Timeout, "it stands in the queue again", func() bool { return len(z.queue()) == 2 })
	z.MustUnlock(w.Hold)
	z.AwaitAndUnlock(time.Second, last)
	redistest.Eventually(z, fixture.Timeout, "it has the lock", func() bool { return p.CountLines("got") == 1 })
	p.Signal(syscall.SIGKILL)
	<-p.Dead
	if _, err := z.Other.ForceUnlock(z.Ctx()); err != nil {
		z.Error(err)
	}
	z.clean()
}

// Whichever waiter leaves, the others keep their order, and the next one is woken.
func TestHazardFairWaiterIsCancelled(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newFair(t)
		const waiters = 5
		for position := range waiters {
			for _, free := range []bool{false, true} { // also in the very moment of the release
				held := z.MustLock(z.Other)
				ctx, cancel := context.WithCancel(z.Ctx())
				var all []*fixture.Waiter
				for i := range waiters {
					if i == position {
						all = append(all, z.queues(ctx, z.Lock))
						continue
					}
					all = append(all, z.queues(z.Ctx(), z.Lock))
				}
				if free {
					go cancel()
					z.MustUnlock(held)
				} else {
					cancel()
					z.Await(fixture.CancelLatency, "the one that leaves", all[position].Done)
					z.gone(time.Second, waiters-1)
					z.MustUnlock(held)
				}
				for i, w := range all {
					z.Await(500*time.Millisecond, fmt.Sprintf("number %d of the queue, %d left", i, position), w.Done)
					if i == position && w.Err != nil {
						z.WantError("Lock", w.Err, context.Canceled)
						continue
					}
					z.AwaitAndUnlock(0, w)
				}
				cancel()
				z.clean()
			}
		}
	})
}

// A step of a fair lock's waiting, told from its script.
type step int

const (
	enters step = iota
	renews
	takes
	releases // the last hold, or the place
)

func (s step) String() string {
	return [...]string{"entering", "renewal", "grant", "release"}[s]
}

// stepOf tells what a call that is one script does. EVALSHA's arguments are its hash, 3, three
// keys, what the script wants, and its name.
func stepOf(c faultproxy.Command) (s step, ok bool) {
	if c.Name != "EVALSHA" || len(c.Args) < 6 {
		return 0, false
	}
	switch arguments := c.Args[5:]; c.Args[len(c.Args)-1] {
	case "fairlock.release":
		return releases, true
	case "fairlock.acquire":
		switch {
		case arguments[6] == "1":
			return renews, true
		case arguments[5] == "0":
			return enters, true
		default:
			return takes, true
		}
	}
	return 0, false
}

// spoils decides about the next call that takes this step.
func (z *fair) spoils(s step, d faultproxy.Decision) (happened *atomic.Bool) {
	happened = new(atomic.Bool)
	z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
		if at, ok := stepOf(c); ok && at == s && happened.CompareAndSwap(false, true) {
			return d
		}
		return faultproxy.Pass
	})
	return happened
}

// onEachFairLoss runs a test for each way to lose a command.
func onEachFairLoss(t *testing.T, test func(z *fair, d faultproxy.Decision, executed bool)) {
	t.Parallel()
	for _, loss := range fixture.LossModes {
		redistest.RunVirtual(t, loss.Name, func(t *testing.T) {
			z := newFair(t)
			test(z, loss.Decision, loss.Executed)
			z.clean()
		})
	}
}

// One that enters twice stands there once, before those who came later.
func TestHazardFairEnteringIsLost(t *testing.T) {
	onEachFairLoss(t, func(z *fair, d faultproxy.Decision, executed bool) {
		held := z.MustLock(z.Other)
		lost := z.spoils(enters, d)
		w := z.queues(z.Ctx(), z.Lock)
		if !lost.Load() || len(z.queue()) != 1 {
			z.Errorf("the queue: got %v, want one entry", z.queue())
		}
		later := z.queues(z.Ctx(), z.Other)
		z.MustUnlock(held)
		z.Await(time.Second, "the first one", w.Done)
		z.waits(later)
		z.AwaitAndUnlock(0, w)
		z.AwaitAndUnlock(time.Second, later)
	})
}

// A free lock that is granted without the client's knowing is had by the next try.
func TestHazardFairGrantOfAFreeLockIsLost(t *testing.T) {
	onEachFairLoss(t, func(z *fair, d faultproxy.Decision, executed bool) {
		z.spoils(enters, d)
		start := time.Now()
		h := z.MustLock(z.Lock)
		z.WantWithin(3*fixture.ReadTimeout, "Lock", start)
		z.WantCount(h, "1")
		z.MustUnlock(h)
		if z.Exists("orders") {
			z.Errorf("after Unlock: got %v, want nothing", z.Owners())
		}
	})
}

func TestHazardFairTryLockIsLost(t *testing.T) {
	onEachFairLoss(t, func(z *fair, d faultproxy.Decision, executed bool) {
		z.spoils(enters, d)
		h, err := z.Lock.TryLock(z.Ctx(), 0, 0)
		if err != nil {
			z.Fatalf("TryLock: %v", err)
		}
		z.MustUnlock(h)
		z.AwaitFree(time.Second)
	})
}

// The first copy is executed, but its answer is lost; the second one is refused for the time being. What the first one has taken is
// given back, and not left to its lease.
func TestHazardFairGrantIsLostAndThenRefused(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newFair(t)
		var copies atomic.Int32
		z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			if !c.Runs("fairlock.acquire") {
				return faultproxy.Pass
			}
			if copies.Add(1) == 1 {
				return faultproxy.ResetAfter
			}
			z.Server.Do(z.Context(), "CONFIG", "SET", "min-replicas-to-write", "1")
			return faultproxy.Pass
		})
		_, err := z.Lock.TryLock(z.Ctx(), 2*time.Second, 0) // long enough for a second copy
		z.WantRefusal("TryLock", err, "NOREPLICAS")
		if !z.Exists("orders") {
			z.Fatal("the first copy was not executed")
		}
		z.Server.Do(z.Context(), "CONFIG", "SET", "min-replicas-to-write", "0")
		z.AwaitFree(5 * time.Second)
	})
}

func TestHazardFairTryLockIsNeverAnswered(t *testing.T) {
	onEachFairLoss(t, func(z *fair, d faultproxy.Decision, executed bool) {
		z.InjectFaults("fairlock.acquire", d)
		_, err := z.Lock.TryLock(z.Ctx(), 0, 0)
		z.WantRefusal("TryLock", err)
		z.AwaitFree(time.Second)
	})
}

func TestHazardFairRenewalIsLost(t *testing.T) {
	t.Parallel()
	for _, loss := range fixture.LossModes {
		redistest.RunVirtual(t, loss.Name, func(t *testing.T) {
			z := newFair(t, holdfast.WithWaiterLease(2*waiterLease))
			held := z.MustLock(z.Other)
			lost := z.spoils(renews, loss.Decision)
			w := z.queues(z.Ctx(), z.Lock)
			me := z.queue()
			later := z.queues(z.Ctx(), z.Other)
			redistest.Eventually(z, fixture.Timeout, "a renewal is lost", lost.Load)
			time.Sleep(3 * waiterLease) // its place would be over by now
			if got := z.queue(); len(got) != 2 || got[0] != me[0] {
				z.Errorf("the queue: got %v, want %s first", got, me[0])
			}
			z.MustUnlock(held)
			z.Await(time.Second, "the first one", w.Done)
			z.waits(later)
			z.AwaitAndUnlock(0, w)
			z.AwaitAndUnlock(time.Second, later)
			z.clean()
		})
	}
}

func TestHazardFairGrantIsLost(t *testing.T) {
	onEachFairLoss(t, func(z *fair, d faultproxy.Decision, executed bool) {
		held := z.MustLock(z.Other)
		w := z.queues(z.Ctx(), z.Lock)
		later := z.queues(z.Ctx(), z.Other)
		lost := z.spoils(takes, d)
		free := time.Now()
		z.MustUnlock(held)
		z.Await(2*time.Second, "the first one", w.Done)
		z.WantWithin(3*fixture.ReadTimeout, "the first one", free)
		if !lost.Load() {
			z.Error("nothing was lost")
		}
		z.waits(later)
		z.AwaitAndUnlock(0, w)
		z.AwaitAndUnlock(time.Second, later)
	})
}

func TestHazardFairReleaseIsLost(t *testing.T) {
	onEachFairLoss(t, func(z *fair, d faultproxy.Decision, executed bool) {
		h := z.MustLock(z.Lock)
		w := z.queues(z.Ctx(), z.Other)
		z.spoils(releases, d)
		z.MustUnlock(h)
		z.AwaitAndUnlock(time.Second, w)
	})
}

// One that leaves is out within a second or so, and the one behind it has its turn.
func TestHazardFairLeavingIsLost(t *testing.T) {
	onEachFairLoss(t, func(z *fair, d faultproxy.Decision, executed bool) {
		held := z.MustLock(z.Other)
		ctx, cancel := context.WithCancel(z.Ctx())
		w := z.queues(ctx, z.Lock)
		later := z.queues(z.Ctx(), z.Other)
		lost := z.spoils(releases, d)
		cancel()
		z.Await(fixture.CancelLatency, "the one that leaves", w.Done)
		z.WantError("Lock", w.Err, context.Canceled)
		z.gone(1500*time.Millisecond, 1)
		if !lost.Load() {
			z.Error("nothing was lost")
		}
		z.MustUnlock(held)
		z.AwaitAndUnlock(time.Second, later)
	})
}

// Entering is executed after its caller has gone and left: what comes late is taken
// back, too.
func TestHazardFairEnteringIsExecutedLate(t *testing.T) {
	t.Parallel()
	for _, free := range []bool{true, false} {
		redistest.RunVirtual(t, fmt.Sprint("the lock is free: ", free), func(t *testing.T) {
			z := newFair(t)
			var held holdfast.Hold
			if !free {
				held = z.MustLock(z.Other)
			}
			gate := make(chan struct{})
			hangs := z.spoils(enters, faultproxy.GateRequest(gate))
			ctx, cancel := context.WithCancel(z.Ctx())
			w := fixture.StartWaiter(ctx, z.Lock)
			redistest.Eventually(z, fixture.Timeout, "it enters", hangs.Load)
			cancel()
			z.Await(fixture.CancelLatency, "the one that leaves", w.Done)
			redistest.Eventually(z, fixture.Timeout, "it has been told that it has nothing", func() bool { return z.CommandCount("hdel") > 1 })
			close(gate)
			if !free {
				time.Sleep(2 * fixture.ReadTimeout) // what comes late comes within the client's own timeout; that it does no harm is seen by waiting
				z.gone(1500*time.Millisecond, 0)
				z.MustUnlock(held)
			}
			z.clean()
		})
	}
}

// Its ctx ends while the grant is on its way back: the next one has it at once.
func TestHazardFairGrantRacesCancel(t *testing.T) {
	t.Parallel()
	for name, delay := range map[string]time.Duration{
		"the reply comes soon":                     0,
		"the reply comes after the client gave up": 2 * fixture.ReadTimeout,
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := newFair(t)
			held := z.MustLock(z.Other)
			ctx, cancel := context.WithCancel(z.Ctx())
			w := z.queues(ctx, z.Lock)
			later := z.queues(z.Ctx(), z.Other)
			gate := make(chan struct{})
			z.spoils(takes, faultproxy.Gate(gate))
			z.MustUnlock(held)
			redistest.Eventually(z, fixture.Timeout, "it is granted", func() bool { return len(z.Proxy.Log()) > 0 })
			start := time.Now()
			cancel()
			z.Await(fixture.CancelLatency, "Lock returns", w.Done)
			z.WantError("Lock", w.Err, context.Canceled)
			time.AfterFunc(delay, func() { close(gate) }) // the delay is the scene
			z.Await(500*time.Millisecond, "the next one", later.Done)
			z.WantWithin(500*time.Millisecond, "the way to the next one", start)
			z.AwaitAndUnlock(0, later)
			z.clean()
		})
	}
}

// A free lock, nobody waits, and the caller leaves while the grant is on its way.
func TestHazardFairFirstGrantRacesCancel(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newFair(t)
		gate := make(chan struct{})
		z.spoils(enters, faultproxy.Gate(gate))
		ctx, cancel := context.WithCancel(z.Ctx())
		w := fixture.StartWaiter(ctx, z.Lock)
		redistest.Eventually(z, fixture.Timeout, "it is granted", func() bool { return len(z.Proxy.Log()) > 0 })
		later := z.queues(z.Ctx(), z.Other)
		cancel()
		z.Await(fixture.CancelLatency, "Lock returns", w.Done)
		z.Await(500*time.Millisecond, "the next one", later.Done)
		close(gate)
		z.AwaitAndUnlock(0, later)
		z.clean()
	})
}

func TestHazardFairCancelledAtAnyInstant(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newFair(t)
		held := z.MustLock(z.Other)
		var callers sync.WaitGroup
		for _, instant := range fixture.RandomDelays(150, 300*time.Millisecond) {
			callers.Go(func() { z.AcquireAndCancel(z.Lock, instant) })
		}
		time.Sleep(100 * time.Millisecond) // the 150 instants lie within 300 ms; the release is to fall among them
		z.MustUnlock(held)
		callers.Wait()
		z.gone(2*time.Second, 0)
		z.clean()
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
		z.clean()
	})
}

// Close ends all waiters, and their places.
func TestHazardFairCloseWithWaiters(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newFair(t)
		held := z.MustLock(z.Other)
		var all []*fixture.Waiter
		for range 5 {
			all = append(all, z.queues(z.Ctx(), z.Lock))
		}
		later := z.queues(z.Ctx(), z.Other)
		start := time.Now()
		z.WantError("Close", z.Client.Close(), nil)
		z.WantWithin(time.Second, "Close", start)
		for _, w := range all {
			z.Await(fixture.CancelLatency, "a waiter", w.Done)
			z.WantError("Lock", w.Err, holdfast.ErrClosed)
		}
		z.gone(0, 1)
		z.MustUnlock(held)
		z.AwaitAndUnlock(500*time.Millisecond, later)
		z.clean()
	})
}

// Messages do not come: the next renewal tells.
func TestHazardFairDeafSubscription(t *testing.T) {
	t.Parallel()
	for name, deafen := range map[string]func(z *fair){
		"half-open, and so is every new one": func(z *fair) { z.Proxy.BlackHolePubSub(true) },
		"half-open, and a new one is not": func(z *fair) {
			for _, conn := range z.Proxy.PubSubConns() {
				z.Proxy.BlackHoleOne(conn)
			}
		},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := newFair(t)
			held := z.MustLock(z.Other)
			w := z.queues(z.Ctx(), z.Lock)
			deafen(z)
			z.MustUnlock(held)
			start := time.Now()
			z.AwaitAndUnlock(6*time.Second, w)
			t.Logf("it came after %v", time.Since(start).Round(time.Millisecond))
			z.Proxy.BlackHolePubSub(false)
			z.Proxy.KillAll()
			z.clean()
		})
	}
}

// The subscription is confirmed after the release: the confirmation wakes.
func TestHazardFairFreedBetweenTryAndSubscribe(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newFair(t)
		held := z.MustLock(z.Other)
		gate := make(chan struct{})
		z.Proxy.OnNext("SUBSCRIBE", faultproxy.GateRequest(gate))
		w := fixture.StartWaiter(z.Ctx(), z.Lock)
		redistest.Eventually(z, fixture.Timeout, "it subscribes", func() bool { return len(z.Proxy.Log()) > 0 })
		z.MustUnlock(held)
		close(gate)
		z.AwaitAndUnlock(500*time.Millisecond, w)
		z.clean()
	})
}

// Nobody tells that a holder has died: the next one's timer does.
func TestHazardFairHolderDies(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease = 2 * time.Second
		z := newFair(t)
		start := time.Now()
		if _, err := z.Lock.TryLock(z.Ctx(), 0, lease); err != nil {
			z.Fatal(err)
		}
		z.Proxy.BlackHole(true) // it cannot release
		w := z.queues(z.Ctx(), z.Other)
		z.Await(lease+500*time.Millisecond, "the next one", w.Done)
		if took := w.At.Sub(start); took < lease-50*time.Millisecond || took > lease+500*time.Millisecond {
			z.Errorf("the next one came after %v, want %v, the lease, and half a second at most", took, lease)
		}
		z.AwaitAndUnlock(0, w)
		z.Proxy.BlackHole(false)
		z.clean()
	})
}

func TestHazardFairScriptFlush(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newFair(t)
		patient := z.Ctx()
		ctx, cancel := context.WithCancel(patient) // ends when there was enough
		defer cancel()
		var workers sync.WaitGroup
		var inside fixture.OverlapCounter
		for range 3 {
			l := z.DirectClient().FairLock("orders")
			for range 2 {
				workers.Go(func() {
					for ctx.Err() == nil {
						err := l.Do(patient, func(ctx context.Context) error {
							inside.Enter()
							defer inside.Leave()
							return l.Do(ctx, func(context.Context) error { return nil })
						})
						z.WantError("Do within Do", err, nil)
					}
				})
			}
		}
		for every := time.NewTicker(3 * time.Millisecond); inside.Turns.Load() < 200; <-every.C {
			if patient.Err() != nil {
				z.Fatalf("only %d turns", inside.Turns.Load())
			}
			z.Exec("SCRIPT", "FLUSH")
		}
		cancel()
		workers.Wait()
		if n := inside.Overlaps.Load(); n > 0 {
			z.Errorf("%d overlaps", n)
		}
		z.clean()
	})
}

func TestHazardFairForceUnlockWakesTheHead(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newFair(t)
		held := z.MustLock(z.Other)
		w := z.queues(z.Ctx(), z.Lock)
		later := z.queues(z.Ctx(), z.Other)
		if ok, err := z.Other.ForceUnlock(z.Ctx()); err != nil || !ok {
			z.Errorf("ForceUnlock: got %v, %v", ok, err)
		}
		z.Await(500*time.Millisecond, "the first one", w.Done)
		z.waits(later)
		z.WantError("the holder's Unlock", held.Unlock(z.Ctx()), holdfast.ErrLost)
		z.WantCount(w.Hold, "1")
		z.AwaitAndUnlock(0, w)
		z.AwaitAndUnlock(500*time.Millisecond, later)
		z.clean()
	})
}

// Who has the lock re-enters before those who wait.
func TestHazardFairReentryWhileOthersWait(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newFair(t)
		outer := z.MustLock(z.Lock)
		w := z.queues(z.Ctx(), z.Other)
		inner, err := z.Lock.Lock(outer.Context(z.Ctx()))
		if err != nil {
			z.Fatal(err)
		}
		z.WantCount(outer, "2")
		z.MustUnlock(inner)
		z.WantCount(outer, "1")
		z.waits(w)
		if n, err := z.Lock.HoldCount(outer.Context(z.Ctx())); n != 1 || err != nil {
			z.Errorf("HoldCount: got %d, %v, want 1", n, err)
		}
		z.MustUnlock(outer)
		z.AwaitAndUnlock(500*time.Millisecond, w)
		z.clean()
	})
}

// A dead head in front of fifty: nobody asks but the next one, once.
func TestHazardFairDeadHeadIsQuiet(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease, clients, waiters = 7 * time.Second, 3, 50
		z := newFair(t)
		held := z.MustLock(z.Other)
		crash := z.crashableWaiters(1, lease)
		ctx, cancel := context.WithTimeout(context.Background(), 3*fixture.Timeout)
		defer cancel()
		var first *fixture.Waiter
		var rest sync.WaitGroup
		var locks []holdfast.Lock
		for range clients {
			locks = append(locks, z.DirectClient().FairLock("orders"))
		}
		for i := range waiters {
			w := fixture.StartWaiter(ctx, locks[i%clients])
			if i == 0 {
				first = w
			} else {
				rest.Go(func() { <-w.Done })
			}
			redistest.Eventually(z, fixture.Timeout, "it waits", func() bool { return len(z.queue()) == i+2 })
		}
		redistest.Eventually(z, fixture.Timeout, "all are subscribed", func() bool { return z.listeners() == waiters+1 })
		crash()
		scripts, start := z.CommandCount("evalsha"), time.Now()
		z.MustUnlock(held)
		z.Await(lease+500*time.Millisecond, "the next one", first.Done)
		took := time.Since(start)
		scripts = z.CommandCount("evalsha") - scripts
		// A client renews the places of all its waiters in one call, every 2.3 seconds or so; and
		// there is the next one's try and the release.
		if most := 3 * int(took.Seconds()); scripts > most {
			z.Errorf("in %v, %d waiters behind a dead one sent %d scripts, want at most %d", took, waiters, scripts, most)
		}
		t.Logf("in %v, %d waiters behind a dead one sent %d scripts", took.Round(time.Millisecond), waiters, scripts)
		cancel()
		rest.Wait()
		z.AwaitAndUnlock(0, first)
		z.clean()
	})
}

// However many single attempts there are: while somebody waits, none has the lock.
func TestHazardFairTryLockNeverJumps(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newFair(t)
		ctx, cancel := context.WithCancel(z.Ctx())
		held := z.MustLock(z.Other)
		var all []*fixture.Waiter
		for range 10 {
			all = append(all, z.queues(z.Ctx(), z.Lock))
		}
		var storm sync.WaitGroup
		var tries, jumped atomic.Int64
		left := make(chan struct{}) // closed when the queue is empty
		for range 2 {
			l := z.DirectClient().FairLock("orders")
			for range 3 {
				storm.Go(func() {
					for ctx.Err() == nil {
						h, err := l.TryLock(z.Ctx(), 0, 0)
						tries.Add(1)
						if err == nil {
							select {
							case <-left:
							default:
								jumped.Add(1)
							}
							err = h.Unlock(z.Ctx())
						}
						if err != nil && !errors.Is(err, holdfast.ErrNotAcquired) {
							t.Errorf("TryLock: %v", err)
						}
					}
				})
			}
		}
		z.MustUnlock(held)
		for i, w := range all {
			z.Await(500*time.Millisecond, "the next one", w.Done)
			time.Sleep(10 * time.Millisecond) // its work
			if i == len(all)-1 {
				close(left)
			}
			z.AwaitAndUnlock(0, w)
		}
		cancel()
		storm.Wait()
		if tries.Load() < 100 || jumped.Load() > 0 {
			z.Errorf("%d of %d tries jumped the queue, want none of at least 100", jumped.Load(), tries.Load())
		}
		z.clean()
	})
}

func TestHazardFairSentinelFailover(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	const lease = 3 * time.Second
	sentinel := redistest.StartSentinel(t, 1)
	z := &fair{&fixture.Env{T: t, Server: sentinel.Master()}}
	lock := func() holdfast.Lock {
		c := z.NewClient(sentinel.Client(t), holdfast.WithWatchdogTimeout(lease))
		return c.FairLock("orders", holdfast.WithWaiterLease(lease))
	}
	h := z.MustLock(lock())
	mine := lock()
	patient, cancel := context.WithTimeout(context.Background(), 4*fixture.Timeout)
	defer cancel()
	var all []*fixture.Waiter
	for range 3 {
		all = append(all, z.queues(patient, mine, holdfast.WithLease(time.Minute)))
	}
	old := sentinel.Master()
	old.Kill()
	sentinel.WaitNewMaster(t, old)
	z.Server = sentinel.Master()
	select {
	case <-h.Done():
		z.WantError("the hold", h.Err(), holdfast.ErrLost)
	case <-time.After(lease + lease/3): // by then it was renewed at the new master, or is lost
		z.MustUnlock(h)
	}
	var inside fixture.OverlapCounter
	var each sync.WaitGroup
	for _, w := range all {
		each.Go(func() {
			<-w.Done
			if w.Err != nil {
				z.Errorf("a waiter: %v", w.Err)
				return
			}
			inside.Enter()
			time.Sleep(10 * time.Millisecond) // its work
			inside.Leave()
			if err := w.Hold.Unlock(patient); err != nil {
				z.Errorf("Unlock: %v", err)
			}
		})
	}
	done := make(chan struct{})
	go func() { each.Wait(); close(done) }() // ends with the waiters
	z.Await(2*lease+6*time.Second, "all have had it", done)
	if inside.Overlaps.Load() > 0 {
		z.Errorf("%d overlaps", inside.Overlaps.Load())
	}
	z.clean()
}

// The slot moves back and forth under waiters of a fair lock.
func TestHazardFairSlotMoves(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	const moves = 4
	ctx, cancel := context.WithCancel(context.Background())
	patient, end := context.WithTimeout(context.Background(), 4*fixture.Timeout)
	defer end()
	var inside fixture.OverlapCounter
	var slowest time.Duration // not atomic: the race detector watches the lock
	var workers sync.WaitGroup
	for range 2 {
		l := z.Connect().FairLock("orders")
		for range 3 {
			workers.Go(func() {
				for ctx.Err() == nil {
					start := time.Now()
					h, err := l.Lock(patient)
					if err != nil {
						z.Errorf("Lock: %v", err)
						return
					}
					inside.Enter()
					slowest = max(slowest, time.Since(start))
					inside.Leave()
					if err := h.Unlock(patient); err != nil {
						z.Errorf("Unlock: %v", err)
					}
				}
			})
		}
	}
	from := z.Nodes.MasterOf("orders")
	to := z.Nodes.Nodes[1-slices.Index(z.Nodes.Nodes, from)]
	for range moves {
		before := inside.Turns.Load()
		z.Nodes.MoveSlot(t, keys.Slot("orders"), from, to)
		from, to = to, from
		redistest.Eventually(t, fixture.Timeout, "the workers have gone on", func() bool { return inside.Turns.Load() > before+20 })
		redistest.Eventually(t, fixture.Timeout, "the masters agree", func() bool { return z.Epoch(from) == z.Epoch(to) })
	}
	cancel()
	workers.Wait()
	if n := inside.Overlaps.Load(); n > 0 {
		z.Errorf("%d overlaps", n)
	}
	t.Logf("%d turns, the slowest Lock took %v", inside.Turns.Load(), slowest.Round(time.Millisecond))
	from.AwaitCleanup(t, "*orders*")
}
