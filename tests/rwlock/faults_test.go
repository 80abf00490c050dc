package rwlock

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// dies leaves a hold behind, as a process that dies does.
func dies(z *fixture.ReadWrite, hold func(l *holdfast.ReadWriteLock) holdfast.Lock, opts ...holdfast.Option) (at time.Time) {
	z.Helper()
	c := z.DirectClient(opts...)
	z.MustLock(hold(c.ReadWriteLock("orders")))
	if err := c.Close(); err != nil {
		z.Fatal(err)
	}
	return time.Now()
}

func busy(z *fixture.ReadWrite, l holdfast.Lock) {
	z.Helper()
	_, err := l.TryLock(z.Ctx(), 0, 0)
	z.WantError("TryLock of a lock that others have", err, holdfast.ErrNotAcquired)
}

// awaitsMark waits until a writer has said that it waits.
func awaitsMark(z *fixture.ReadWrite) {
	z.Helper()
	redistest.Eventually(z, fixture.Timeout, "a writer waits", func() bool { return z.Exists(keys.WaitingWriters("orders")) })
}

// wantNothingLeft fails the test unless all keys go in time: a command without an answer is taken back in the background.
func wantNothingLeft(z *fixture.ReadWrite, d time.Duration) {
	z.Helper()
	var left any
	defer func() {
		if z.Failed() {
			z.Logf("left: %v", left)
		}
	}()
	redistest.Eventually(z, d, "no key is left", func() bool {
		left = z.Server.Do(z.Ctx(), "KEYS", "*").Val()
		keys, ok := left.([]any)
		return ok && len(keys) == 0
	})
}

func TestHazardReadReaderIsKilled(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease = 1500 * time.Millisecond
		z := fixture.NewReadWrite(t, holdfast.WithWatchdogTimeout(lease))
		living := z.MustLock(z.Read)
		killed := dies(z, (*holdfast.ReadWriteLock).ReadLock, holdfast.WithWatchdogTimeout(lease))
		if err := living.Extend(z.Ctx(), time.Minute); err != nil { // the hash lives as long, but not the dead one's lease
			t.Fatal(err)
		}
		z.MustUnlock(living)
		w := fixture.StartWaiter(z.Ctx(), z.OtherWrite)
		z.Await(fixture.Timeout, "the writer", w.Done)
		z.WantError("Lock", w.Err, nil)
		if took := w.At.Sub(killed); took > lease+fixture.Slack {
			t.Errorf("the writer had the lock after %v, want %v", took, lease)
		}
	})
}

func TestHazardReadLeaseEndsAmongReaders(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t)
		short, err := z.Read.TryLock(z.Ctx(), 0, 500*time.Millisecond)
		z.WantError("Lock", err, nil)
		long, err := z.OtherRead.TryLock(z.Ctx(), 0, 2*time.Second)
		z.WantError("Lock", err, nil)
		from := time.Now()
		w := z.StartSubscribedWaiter(z.OtherWrite)
		z.Await(fixture.Timeout, "the short one ends", short.Done())
		z.WantError("Err", short.Err(), holdfast.ErrLost)
		z.WantError("the other reader", long.Err(), nil)
		z.Await(fixture.Timeout, "the writer", w.Done)
		z.WantError("Lock", w.Err, nil)
		if took := w.At.Sub(from); took < 1900*time.Millisecond || took > 2*time.Second+fixture.Slack {
			t.Errorf("the writer had the lock after %v, want 2s", took)
		}
	})
}

// Redisson's renewals give the whole lock their own lease, also where another reader has a longer one.
func TestHazardReadLeaseIsCutByRedisson(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
		h, err := z.Read.TryLock(z.Ctx(), 0, 4*fixture.ShortLease)
		z.WantError("Lock", err, nil)
		z.Exec("PEXPIRE", "orders", fixture.ShortLease.Milliseconds()) // and its process dies
		_, err = z.OtherWrite.TryLock(z.Ctx(), 2*fixture.ShortLease, 0)
		z.WantError("TryLock to write while somebody reads", err, holdfast.ErrNotAcquired)
		z.WantError("the reader", h.Err(), nil)
		z.Await(fixture.Timeout, "its lease ends", h.Done())
		z.MustUnlock(z.MustLock(z.OtherWrite))
	})
}

// Who reads beside its write has two holds, and each is kept by itself.
func TestHazardReadWriteUnlockInAnyOrder(t *testing.T) {
	t.Parallel()
	for _, first := range []string{"read", "write"} {
		redistest.RunVirtual(t, first+" first", func(t *testing.T) {
			z := fixture.NewReadWrite(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
			ctx := z.Ctx()
			writes := z.MustLock(z.Write)
			reads, err := z.Read.Lock(writes.Context(ctx))
			z.WantError("Lock beside the write", err, nil)
			left, other := reads, z.OtherWrite
			if first == "read" {
				z.MustUnlock(reads)
				left, other = writes, z.OtherRead
			} else {
				z.MustUnlock(writes)
				z.MustUnlock(z.MustLock(z.OtherRead))
			}
			_, err = other.TryLock(ctx, 3*fixture.ShortLease, 0)
			z.WantError("TryLock for three leases", err, holdfast.ErrNotAcquired)
			z.WantError("what is left", left.Err(), nil)
			z.MustUnlock(left)
			wantNothingLeft(z, fixture.Slack)
		})
	}
}

// A caller of this client who waits to read stands in line before the same lock: who writes does not wait behind him for itself.
func TestHazardReadBesideAWriteWhileOthersWaitToRead(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t)
		writes := z.MustLock(z.Write)
		waiter := z.StartSubscribedWaiter(z.Read)
		reads, err := z.Read.Lock(writes.Context(z.Ctx()), holdfast.WithWait(time.Second))
		z.WantError("Lock beside the write", err, nil)
		z.MustUnlock(writes)
		z.AwaitAndUnlock(time.Second, waiter)
		z.MustUnlock(reads)
		wantNothingLeft(z, fixture.Slack)
	})
}

func TestHazardWriteUpgrade(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t)
		reads := z.MustLock(z.Read)
		z.Proxy.BlackHole(true)
		ctx, start := reads.Context(z.Ctx()), time.Now()
		_, err := z.Write.Lock(ctx)
		z.WantError("Lock", err, holdfast.ErrDeadlock)
		_, err = z.Client.MultiLock(z.Client.RLock("stock"), z.Write).Lock(ctx)
		z.WantError("Lock of several", err, holdfast.ErrDeadlock)
		z.WantWithin(fixture.CancelLatency, "both", start)
		z.WantError("the hold", reads.Err(), nil)
		z.Proxy.BlackHole(false)
		z.MustUnlock(reads)

		// A write that has ended does not count.
		writes := z.MustLock(z.Write)
		reads, err = z.Read.Lock(writes.Context(z.Ctx()))
		z.WantError("Lock beside the write", err, nil)
		ctx = reads.Context(context.WithoutCancel(writes.Context(z.Ctx())))
		again, err := z.Write.Lock(ctx)
		z.WantError("re-entry", err, nil)
		z.MustUnlock(again)
		z.MustUnlock(writes)
		_, err = z.Write.Lock(ctx)
		z.WantError("Lock once the write has ended", err, holdfast.ErrDeadlock)
		z.MustUnlock(reads)
		z.MustUnlock(z.MustLock(z.Write))
	})
}

// Readers that overlap for ever do not keep a writer out.
func TestHazardWriteAmongReaders(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t)
		ctx, cancel := context.WithCancel(z.Ctx())
		var readers sync.WaitGroup
		for i := range 8 {
			l := []holdfast.Lock{z.Read, z.OtherRead}[i%2]
			readers.Go(func() {
				for ctx.Err() == nil {
					err := l.Do(ctx, func(context.Context) error { time.Sleep(20 * time.Millisecond); return nil })
					if ctx.Err() == nil {
						z.WantError("Do", err, nil)
					}
				}
			})
		}
		for range 5 {
			start := time.Now()
			h := z.MustLock(z.OtherWrite)
			z.WantWithin(3*time.Second, "Lock", start)
			z.MustUnlock(h)
		}
		cancel()
		readers.Wait()
		wantNothingLeft(z, time.Second)
	})
}

// A writer that dies while it waits holds readers up for about a second.
func TestHazardWriteWaiterIsKilled(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t)
		reads := z.MustLock(z.OtherRead)
		w := z.StartSubscribedWaiter(z.Write)
		awaitsMark(z)
		z.Proxy.BlackHole(true) // neither its leaving nor another question arrives
		start := time.Now()
		z.MustUnlock(z.MustLock(z.OtherRead))
		z.WantWithin(1100*time.Millisecond, "another read", start)
		z.MustUnlock(reads)
		z.Proxy.BlackHole(false)
		z.AwaitAndUnlock(fixture.Timeout, w)
	})
}

// A writer that gives up at any instant lets those in whom it has held up, and leaves nothing.
func TestHazardWriteWaiterGivesUp(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t)
		reads := z.MustLock(z.OtherRead)
		for _, instant := range fixture.RandomDelays(40, 10*time.Millisecond) {
			ctx, cancel := context.WithTimeout(z.Ctx(), instant)
			w := fixture.StartWaiter(ctx, z.Write)
			start := time.Now()
			z.MustUnlock(z.MustLock(z.OtherRead))
			z.WantWithin(instant+time.Second/2, "a read that came later", start)
			<-w.Done
			cancel()
			if w.Err == nil {
				t.Fatal("it writes while another one reads")
			}
			redistest.Eventually(z, time.Second, "nobody waits any more", func() bool { return !z.Exists(keys.WaitingWriters("orders")) })
		}
		z.MustUnlock(reads)
		wantNothingLeft(z, time.Second)
	})
}

// A reader waits for another process, which wants to read before it answers: behind a writer that waits for the first one.
func TestHazardReadInsideReadBehindWriter(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t)
		reads := z.MustLock(z.Read)
		w := z.StartSubscribedWaiter(z.OtherWrite)
		awaitsMark(z)
		z.MustUnlock(z.MustLock(z.DirectClient().ReadWriteLock("orders").ReadLock())) // after 5 seconds
		select {
		case <-w.Done:
			t.Fatalf("the writer did not wait: %v", w.Err)
		default:
		}
		z.MustUnlock(reads)
		z.AwaitAndUnlock(time.Second, w)
	})
}

func TestHazardReadWriteForced(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
		force := func(l holdfast.Lock, want bool) {
			t.Helper()
			if freed, err := l.ForceUnlock(z.Ctx()); freed != want || err != nil {
				t.Errorf("ForceUnlock: got %v %v, want %v", freed, err, want)
			}
		}
		writes := z.MustLock(z.Write)
		force(z.OtherRead, false)
		waiter := z.StartSubscribedWaiter(z.OtherRead)
		force(z.OtherWrite, true)
		z.AwaitAndUnlock(time.Second, waiter)
		z.Await(time.Second, "the writer learns of it", writes.Done())
		z.WantError("Err", writes.Err(), holdfast.ErrLost)

		one, two := z.MustLock(z.Read), z.MustLock(z.OtherRead)
		force(z.OtherWrite, false)
		waiter = fixture.StartWaiter(z.Ctx(), z.OtherWrite)
		awaitsMark(z)
		force(z.Read, true)
		z.AwaitAndUnlock(time.Second, waiter)
		for _, h := range []holdfast.Hold{one, two} {
			z.Await(time.Second, "a reader learns of it", h.Done())
			z.WantError("Err", h.Err(), holdfast.ErrLost)
		}
		wantNothingLeft(z, time.Second)
	})
}

// Somebody has a plain lock of that name: neither side can be had, and both say so.
func TestHazardReadWriteBesideAPlainLock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t)
		h := z.MustLock(z.Env.Lock)
		for _, l := range []holdfast.Lock{z.OtherRead, z.OtherWrite} {
			busy(z, l)
			if locked, err := l.IsLocked(z.Ctx()); !locked || err != nil {
				t.Errorf("IsLocked: got %v %v, want true", locked, err)
			}
			_, err := l.RemainingTTL(z.Ctx())
			z.WantError("RemainingTTL", err, nil)
		}
		z.MustUnlock(h)
	})
}

func TestHazardReadWriteFlushall(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
		reads := z.MustLock(z.Read)
		writes := z.MustLock(z.Client.ReadWriteLock("stock").WriteLock())
		z.Exec("FLUSHALL")
		for _, h := range []holdfast.Hold{reads, writes} {
			z.Await(fixture.ShortLease, "it learns of it", h.Done())
			z.WantError("Err", h.Err(), holdfast.ErrLost)
		}
		wantNothingLeft(z, fixture.Slack)
	})
}

// onEachSide runs a test for readers and for writers. Its other lock is another client's for writing.
func onEachSide(t *testing.T, test func(z *fixture.ReadWrite, verb string)) {
	t.Parallel()
	for _, side := range []string{"read", "write"} {
		redistest.RunVirtual(t, side, func(t *testing.T) {
			z := fixture.NewReadWrite(t)
			if z.Lock = z.Write; side == "read" {
				z.Lock = z.Read
			}
			z.Other = z.OtherWrite
			test(z, "rwlock."+side)
		})
	}
}

// Whatever is lost on its way, and executed or not: it counts once.
func TestHazardReadWriteCommandsAreLost(t *testing.T) {
	onEachSide(t, func(z *fixture.ReadWrite, verb string) {
		for _, loss := range fixture.LossModes {
			z.InjectFault(loss.Decision)
			outer := z.MustLock(z.Lock)
			z.InjectFault(loss.Decision)
			inner, err := z.Lock.Lock(outer.Context(z.Ctx()))
			z.WantError("re-entry", err, nil)
			if got := z.Owners()[outer.Owner()]; inner.Count() != 2 || got != "2" {
				z.Errorf("%s: got count %d, in Redis %s, want 2", loss.Name, inner.Count(), got)
			}
			z.InjectFault(loss.Decision)
			z.MustUnlock(inner)
			busy(z, z.Other)
			z.WantError("the outer hold", outer.Err(), nil)
			z.InjectFault(loss.Decision)
			z.MustUnlock(outer)
			wantNothingLeft(z, time.Second)
		}
	})
}

// An acquire is executed when its caller has gone: it is taken back.
func TestHazardReadWriteAcquireIsExecutedLate(t *testing.T) {
	onEachSide(t, func(z *fixture.ReadWrite, verb string) {
		gate := make(chan struct{})
		z.InjectFaults(verb, faultproxy.GateRequest(gate))
		_, err := z.Lock.TryLock(z.Ctx(), 0, 0)
		z.WantRefusal("TryLock", err)
		monitor := z.Server.Monitor(z.T)
		close(gate)
		redistest.Eventually(z, fixture.Timeout, "the acquire is executed", func() bool {
			for _, line := range monitor() {
				var lease int
				if n, _ := fmt.Sscanf(line, `lua "PEXPIRE" "orders" "%d"`, &lease); n == 1 {
					return true
				}
			}
			return false
		})
		wantNothingLeft(z, 2*time.Second)
	})
}

// A re-entry wants a longer lease, and Redis refuses to set it: the outer hold is as it was.
func TestHazardReadWriteReentryIsRefused(t *testing.T) {
	onEachSide(t, func(z *fixture.ReadWrite, _ string) {
		outer := z.MustLock(z.Lock)
		z.Exec("ACL", "SETUSER", "default", "-pexpire")
		_, err := z.Lock.Lock(outer.Context(z.Ctx()), holdfast.WithLease(time.Minute))
		z.WantRefusal("re-entry", err)
		z.Exec("ACL", "SETUSER", "default", "+pexpire")
		if got := z.Owners()[outer.Owner()]; got != "1" {
			z.Errorf("in Redis: got count %q, want 1", got)
		}
		busy(z, z.Other)
		z.MustUnlock(outer)
		wantNothingLeft(z, fixture.Slack)
	})
}

func TestHazardReadWriteCancelledAtAnyInstant(t *testing.T) {
	onEachSide(t, func(z *fixture.ReadWrite, _ string) {
		gates := make(chan chan struct{}, 1)
		z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			select {
			case gate := <-gates:
				return faultproxy.GateRequest(gate)
			default:
				return faultproxy.Pass
			}
		})
		for i, instant := range fixture.RandomDelays(100, 3*time.Millisecond) {
			gate := make(chan struct{})
			if i%3 == 0 {
				gates <- gate // the next command hangs until after the cancelling
			}
			z.AcquireAndCancel(z.Lock, instant)
			close(gate)
			select {
			case <-gates:
			default:
			}
		}
		z.Proxy.Decide(nil)
		wantNothingLeft(z, 2*time.Second)
		z.MustUnlock(z.MustLock(z.Other))
	})
}

// Scripts vanish while many read and write.
func TestHazardReadWriteScriptFlush(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t)
		var inside fixture.OverlapCounter
		var mu sync.RWMutex // who would wait for it overlaps
		ctx, cancel := context.WithCancel(z.Ctx())
		defer cancel()
		var workers sync.WaitGroup
		for i := range 6 {
			read, write := z.Read, z.Write
			if i%2 == 0 {
				read, write = z.OtherRead, z.OtherWrite
			}
			workers.Go(func() {
				for turn := 0; ctx.Err() == nil; turn++ {
					l, try, leave := read, mu.TryRLock, mu.RUnlock
					if turn%4 == 0 {
						l, try, leave = write, mu.TryLock, mu.Unlock
					}
					err := l.Do(ctx, func(context.Context) error {
						inside.Turns.Add(1)
						if !try() {
							return errors.New("it overlaps")
						}
						leave()
						return nil
					})
					if ctx.Err() == nil {
						z.WantError("Do", err, nil)
					}
				}
			})
		}
		for range 30 {
			before := inside.Turns.Load()
			z.Exec("SCRIPT", "FLUSH")
			redistest.Eventually(t, fixture.Timeout, "the workers go on", func() bool { return inside.Turns.Load() > before+5 })
		}
		cancel()
		workers.Wait()
		wantNothingLeft(z, time.Second)
	})
}

// What a read/write lock cannot do says so, and locks nothing.
func TestReadWriteLockRefuses(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t)
		for name, err := range map[string]error{
			"a minimum hold": func() error { _, err := z.Read.Lock(z.Ctx(), holdfast.WithMinHold(time.Second)); return err }(),
			"both sides of one name in a multi lock": func() error {
				_, err := z.Client.MultiLock(z.Read, z.Write).Lock(z.Ctx())
				return err
			}(),
			"a plain lock of that name in a multi lock": func() error {
				_, err := z.Client.MultiLock(z.Client.RLock("orders"), z.Read).Lock(z.Ctx())
				return err
			}(),
			"a quorum of them": func() error { _, err := z.Client.RedLock(z.Read, z.Read, z.Read).Lock(z.Ctx()); return err }(),
			"to be taken up":   func() error { _, err := holdfast.TakeUp(z.Ctx(), z.Write, "holdfast-lock."); return err }(),
			"no client":        func() error { _, err := (*holdfast.ReadWriteLock)(nil).ReadLock().Lock(z.Ctx()); return err }(),
			"a queue": func() error {
				_, err := z.Client.ReadWriteLock("orders", holdfast.WithWaiterLease(time.Second)).WriteLock().Lock(z.Ctx())
				return err
			}(),
		} {
			if err == nil {
				t.Errorf("%s: got no error", name)
			} else {
				t.Log(err)
			}
		}
		wantNothingLeft(z, fixture.Slack)
	})
}

// A read is unlocked, and Redis does not come to the release. Nobody wants the lock any more, so it is not renewed either.
func TestHazardAReadThatIsUnlockedIsNotRenewed(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
		h := z.MustLock(z.Read)
		open, released := make(chan struct{}), make(chan struct{})
		var release sync.Once
		var renewals atomic.Int64
		z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			switch {
			case c.Runs("rwlock.read_release"):
				release.Do(func() { renewals.Store(0); close(released) })
				return faultproxy.GateRequest(open)
			case c.Runs("rwlock.read_renew"):
				renewals.Add(1)
				return faultproxy.DropReply // further copies would follow
			}
			return faultproxy.Pass
		})
		done := make(chan error, 1)
		go func() { done <- h.Unlock(z.Ctx()) }()
		<-released
		time.Sleep(fixture.ShortLease)   // a renewal would be due three times
		if n := renewals.Load(); n > 1 { // which was on its way
			t.Errorf("got %d renewals after Unlock", n)
		}
		close(open)
		<-done
		wantNothingLeft(z, 2*time.Second)
	})
}
