package waiting

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The lock is freed after the waiter's try and before its subscription counts: the
// confirmation wakes it.
func TestHazardFreedBetweenTryAndSubscribe(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		held := z.MustLock(z.Other)
		gate := make(chan struct{})
		z.Proxy.OnNext("SUBSCRIBE", faultproxy.GateRequest(gate))
		w := fixture.StartWaiter(z.Ctx(), z.Lock)
		redistest.Eventually(z, fixture.Timeout, "it subscribes", func() bool { return len(z.Proxy.Log()) > 0 })
		z.MustUnlock(held)
		close(gate)
		z.AwaitAndUnlock(500*time.Millisecond, w)
	})
}

// Messages are lost while the connection for them is down; each new confirmation
// makes that good.
func TestHazardMessagesAreCutOff(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		const rounds = 12
		killed := make(chan struct{})
		var kills atomic.Int64
		ctx, cancel := context.WithCancel(context.Background())
		go func() { // ended by cancel
			defer close(killed)
			for every := time.NewTicker(300 * time.Millisecond); ; {
				select {
				case <-every.C:
					kills.Add(1)
					_ = z.Server.Do(ctx, "CLIENT", "KILL", "TYPE", "pubsub").Err()
				case <-ctx.Done():
					every.Stop()
					return
				}
			}
		}()
		mine, theirs := z.Lock, z.Other
		held := z.MustLock(mine)
		slowest := time.Duration(0)
		for range rounds {
			tries, at := z.CommandCount("evalsha"), kills.Load()
			w := fixture.StartWaiter(z.Ctx(), theirs)
			redistest.Eventually(z, fixture.Timeout, "it was told to wait", func() bool { return z.CommandCount("evalsha") > tries })
			redistest.Eventually(z, fixture.Timeout, "a kill comes", func() bool { return kills.Load() > at })
			free := time.Now()
			z.MustUnlock(held)
			z.Await(4*time.Second, "the waiter has the lock", w.Done)
			if w.Err != nil {
				z.Fatal(w.Err)
			}
			slowest = max(slowest, w.At.Sub(free))
			held = w.Hold
			mine, theirs = theirs, mine
		}
		z.MustUnlock(held)
		cancel()
		<-killed
		if slowest > 2*time.Second {
			z.Errorf("the slowest of %d waiters came after %v", rounds, slowest)
		}
	})
}

// Where messages do not come at all, the waiter comes by its own means.
func TestHazardDeafSubscription(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name   string
		deafen func(z *fixture.Env) *fixture.Waiter // makes a waiter that hears nothing
		most   time.Duration
	}{
		{"half-open, and so is every new one", func(z *fixture.Env) *fixture.Waiter {
			w := z.StartSubscribedWaiter(z.Lock)
			z.Proxy.BlackHolePubSub(true)
			return w
		}, 6 * time.Second},
		{"half-open, and a new one is not", func(z *fixture.Env) *fixture.Waiter {
			w := z.StartSubscribedWaiter(z.Lock)
			for _, conn := range z.Proxy.PubSubConns() {
				z.Proxy.BlackHoleOne(conn)
			}
			return w
		}, 4 * time.Second},
		{"never confirmed", func(z *fixture.Env) *fixture.Waiter {
			z.Proxy.BlackHolePubSub(true)
			tries := z.Proxy.Seen()["EVALSHA"]
			w := fixture.StartWaiter(z.Ctx(), z.Lock)
			redistest.Eventually(z, fixture.Timeout, "it waits", func() bool {
				return z.Proxy.Seen()["EVALSHA"] > tries && len(z.Proxy.PubSubConns()) > 0
			})
			return w
		}, 6 * time.Second},
	} {
		redistest.RunVirtual(t, row.name, func(t *testing.T) {
			z := fixture.New(t)
			held := z.MustLock(z.Other)
			w := row.deafen(z)
			z.MustUnlock(held)
			start := time.Now()
			z.AwaitAndUnlock(row.most, w)
			t.Logf("the waiter came after %v", time.Since(start).Round(time.Millisecond))
		})
	}
}

// Messages are not read for a while, and Redis cuts the connection for them because too
// many have piled up. What was freed meanwhile is told by the new one's confirmation.
func TestHazardMessagesPileUp(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.Exec("CONFIG", "SET", "client-output-buffer-limit", "pubsub 256kb 0 0")
		held := z.MustLock(z.Other)
		noise := z.MustLock(z.DirectClient().RLock("noise"))
		w := z.StartSubscribedWaiter(z.Lock)
		beside := fixture.StartWaiter(z.Ctx(), z.Client.RLock("noise"))
		const channel = "redisson_lock__channel:{noise}"
		redistest.Eventually(z, fixture.Timeout, "both are subscribed", func() bool {
			return z.Server.Do(z.Ctx(), "PUBLISH", channel, "1").Val() == int64(1)
		})

		open := make(chan struct{})
		z.Proxy.OnNext("PING", faultproxy.Gate(open)) // nothing behind it is read either
		redistest.Eventually(z, fixture.Timeout, "the reader is stopped", func() bool { return len(z.Proxy.Log()) > 0 })
		stopped := z.Proxy.PubSubConns()
		// Redis sends nothing while a script runs, so this exceeds the limit whatever the socket buffers hold.
		z.Exec("EVAL", "for _ = 1, 8 do redis.call('PUBLISH', ARGV[1], string.rep('x', 65536)) end return 1", "0", channel)
		redistest.Eventually(z, fixture.Timeout, "Redis cuts the connection", func() bool { return z.Subscribers() == 0 })
		if log, err := os.ReadFile(filepath.Join(z.Server.Dir(), "redis.log")); err != nil || !strings.Contains(string(log), "output buffer limits") {
			z.Errorf("the server's log has nothing of an output buffer: %v", err)
		}
		z.MustUnlock(held)
		if conns := z.Proxy.PubSubConns(); !slices.Equal(conns, stopped) {
			z.Errorf("connections for messages: got %v, want %v, which the client still takes for good", conns, stopped)
		}
		close(open)
		z.AwaitAndUnlock(time.Second, w)
		z.MustUnlock(noise)
		z.AwaitAndUnlock(time.Second, beside)
	})
}

func TestHazardServerRestartsWhileWaiting(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.MustLock(z.Other)
		w := z.StartSubscribedWaiter(z.Lock)
		if err := z.Server.Restart(); err != nil { // and forgets the lock
			z.Fatal(err)
		}
		z.AwaitAndUnlock(3*time.Second, w)
	})
}

// Nobody tells that a holder has died: its lease does.
func TestHazardHolderIsKilled(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease = 2 * time.Second
		z := fixture.New(t)
		holder, crash := z.CrashableClient(holdfast.WithWatchdogTimeout(lease))
		z.MustLock(holder.RLock("orders"))
		w := z.StartSubscribedWaiter(z.Lock)
		crash()
		died := time.Now()
		left := time.Duration(z.Server.Do(z.Ctx(), "PTTL", "orders").Val().(int64)) * time.Millisecond
		z.Await(lease+500*time.Millisecond, "the next one", w.Done)
		if took := w.At.Sub(died); took > left+500*time.Millisecond || took < left-50*time.Millisecond {
			z.Errorf("the next one came after %v, want %v, the rest of the lease, and half a second at most", took, left)
		}
		z.AwaitAndUnlock(0, w)
	})
}

// Messages are hints: whoever floods the channel causes tries, fewer than messages,
// and no grant.
func TestHazardForgedMessages(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		held := z.MustLock(z.Other)
		w := z.StartSubscribedWaiter(z.Lock)
		before := z.CommandCount("evalsha")
		const messages = 5000
		for i := range messages / 1000 {
			text := []string{"0", "1", "", "\x00\xff", strings.Repeat("x", 10000)}[i]
			z.Exec("EVAL", "for i = 1, 1000 do redis.call('PUBLISH', ARGV[1], ARGV[2]) end return 1", "0",
				"redisson_lock__channel:{orders}", text)
		}
		redistest.Eventually(z, fixture.Timeout, "the flood has run off", func() bool {
			n := z.CommandCount("evalsha")
			time.Sleep(50 * time.Millisecond) // quiet is seen by waiting
			return n > before && n == z.CommandCount("evalsha")
		})
		if tries := z.CommandCount("evalsha") - before; tries > messages/10 {
			z.Errorf("%d forged messages caused %d tries", messages, tries)
		}
		select {
		case <-w.Done:
			z.Errorf("a forged message let a waiter in: %v", w.Err)
		default:
		}
		z.WantCount(held, "1")
		z.MustUnlock(held)
		z.AwaitAndUnlock(500*time.Millisecond, w)
	})
}

// A turn costs a few scripts, however many callers wait.
func TestHazardManyWaiters(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		const clients, waiters, turns = 4, 500, 200
		held := z.MustLock(z.Other)
		ctx, cancel := context.WithCancel(z.Ctx())
		var inside fixture.OverlapCounter
		var all sync.WaitGroup
		errs := make(chan error, clients*waiters)
		for range clients {
			l := z.DirectClient().RLock("orders")
			for range waiters {
				all.Go(func() {
					h, err := l.Lock(ctx)
					if err != nil {
						return // cancelled below
					}
					inside.Enter()
					if inside.Turns.Load() >= turns {
						cancel()
					}
					inside.Leave()
					if err := h.Unlock(context.Background()); err != nil {
						errs <- err
					}
				})
			}
		}
		redistest.Eventually(z, fixture.Timeout, "all clients are queued", func() bool { return z.QueueLength() == clients })
		z.AwaitClientChannels(clients + 1)
		idles(z)
		before := z.CommandCount("evalsha")
		z.MustUnlock(held)
		all.Wait()
		cancel()
		close(errs)
		for err := range errs {
			z.Errorf("Unlock: %v", err)
		}
		grants := int(inside.Turns.Load())
		tries := z.CommandCount("evalsha") - before
		if grants < turns || inside.Overlaps.Load() > 0 {
			z.Errorf("%d grants, %d overlaps, want at least %d and none", grants, inside.Overlaps.Load(), turns)
		}
		if most := 5 * (grants + 1); tries > most {
			z.Errorf("%d scripts for %d releases to %d clients, want at most %d", tries, grants+1, clients, most)
		}
		z.AwaitFree(time.Second)
	})
}

// idles watches the server while all wait: next to nothing is sent.
func idles(z *fixture.Env) {
	z.Helper()
	const watched = 2 * time.Second
	scripts, pings, subscribes := z.CommandCount("evalsha"), z.CommandCount("ping"), z.CommandCount("subscribe")
	time.Sleep(watched) // idleness is seen by waiting
	scripts, pings, subscribes = z.CommandCount("evalsha")-scripts, z.CommandCount("ping")-pings, z.CommandCount("subscribe")-subscribes
	// The first client tries at most every 4.5 s and the other three every 600 ms. Each
	// sends a PING after a second of silence.
	if scripts > 1+3*4 || pings > 12 || subscribes > 0 {
		z.Errorf("in %v, 2000 waiters sent %d scripts, %d PINGs, %d SUBSCRIBEs", watched, scripts, pings, subscribes)
	}
}

// A client with a thousand waiters of one lock subscribes once, and not any more soon
// after they left.
func TestHazardSubscriptionsEnd(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		held := z.MustLock(z.Other)
		ctx, cancel := context.WithCancel(z.Ctx())
		var all sync.WaitGroup
		for range 1000 {
			all.Go(func() {
				_, err := z.Lock.Lock(ctx)
				z.WantError("Lock", err, context.Canceled)
			})
		}
		redistest.Eventually(z, fixture.Timeout, "they are subscribed", func() bool { return z.Subscribers() == 1 })
		cancel()
		all.Wait()
		z.MustUnlock(held)
		redistest.Eventually(z, 3*time.Second, "nobody is subscribed", func() bool { return z.Subscribers() == 0 })
		if n := z.CommandCount("subscribe"); n != 1 {
			z.Errorf("subscribed %d times, want once", n)
		}
	})
}

// Of those that wait without limit none is forgotten when the one in front leaves.
func TestHazardFrontLeaves(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		held := z.MustLock(z.Other)
		front := z.StartSubscribedWaiter(z.Lock)
		second := fixture.StartWaiter(z.Ctx(), z.Lock)
		ctx, cancel := context.WithCancel(z.Ctx())
		leaving := fixture.StartWaiter(ctx, z.Client.RLock("orders"), holdfast.WithWait(time.Hour))
		cancel()
		z.Await(fixture.CancelLatency, "the one that leaves", leaving.Done)
		z.MustUnlock(held)
		for range 2 {
			select {
			case <-front.Done:
				z.AwaitAndUnlock(time.Second, front)
				front.Done = nil
			case <-second.Done:
				z.AwaitAndUnlock(time.Second, second)
				second.Done = nil
			case <-time.After(2 * time.Second):
				z.Fatal("after 2s nobody has the lock")
			}
		}
	})
}
