package tests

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
)

// An rw is a hazard with a read/write lock.
type rw struct {
	*hazard
	read, write           holdfast.Lock // of the client that meets the faults
	otherRead, otherWrite holdfast.Lock
}

func newRW(t *testing.T, opts ...holdfast.Option) *rw {
	z := &rw{hazard: newHazard(t, opts...)}
	mine, theirs := z.client.ReadWriteLock("orders"), z.direct(opts...).ReadWriteLock("orders")
	z.read, z.write, z.otherRead, z.otherWrite = mine.ReadLock(), mine.WriteLock(), theirs.ReadLock(), theirs.WriteLock()
	return z
}

// dies leaves a hold behind, as a process that dies does.
func (z *rw) dies(hold func(l *holdfast.ReadWriteLock) holdfast.Lock, opts ...holdfast.Option) (at time.Time) {
	z.Helper()
	c := z.direct(opts...)
	z.mustLock(hold(c.ReadWriteLock("orders")))
	if err := c.Close(); err != nil {
		z.Fatal(err)
	}
	return time.Now()
}

func (z *rw) busy(l holdfast.Lock) {
	z.Helper()
	_, err := l.TryLock(z.ctx(), 0, 0)
	z.want("TryLock of a lock that others have", err, holdfast.ErrNotAcquired)
}

// awaitsMark waits until a writer has said that it waits.
func (z *rw) awaitsMark() {
	z.Helper()
	redistest.Eventually(z, patience, "a writer waits", func() bool { return z.exists(keys.WaitingWriters("orders")) })
}

// wantNothingLeft fails the test unless all keys go in time: a command without an answer is taken back in the background.
func (z *rw) wantNothingLeft(d time.Duration) {
	z.Helper()
	var left any
	defer func() {
		if z.Failed() {
			z.Logf("left: %v", left)
		}
	}()
	redistest.Eventually(z, d, "no key is left", func() bool {
		left = z.server.Do(z.ctx(), "KEYS", "*").Val()
		keys, ok := left.([]any)
		return ok && len(keys) == 0
	})
}

func TestHazardReadReaderIsKilled(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease = 1500 * time.Millisecond
		z := newRW(t, holdfast.WithWatchdogTimeout(lease))
		living := z.mustLock(z.read)
		killed := z.dies((*holdfast.ReadWriteLock).ReadLock, holdfast.WithWatchdogTimeout(lease))
		if err := living.Extend(z.ctx(), time.Minute); err != nil { // the hash lives as long, but not the dead one's lease
			t.Fatal(err)
		}
		z.mustUnlock(living)
		w := wait(z.ctx(), z.otherWrite)
		z.waitFor(patience, "the writer", w.done)
		z.want("Lock", w.err, nil)
		if took := w.at.Sub(killed); took > lease+slack {
			t.Errorf("the writer had the lock after %v, want %v", took, lease)
		}
	})
}

func TestHazardReadLeaseEndsAmongReaders(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newRW(t)
		short, err := z.read.TryLock(z.ctx(), 0, 500*time.Millisecond)
		z.want("Lock", err, nil)
		long, err := z.otherRead.TryLock(z.ctx(), 0, 2*time.Second)
		z.want("Lock", err, nil)
		from := time.Now()
		w := z.waits(z.otherWrite)
		z.waitFor(patience, "the short one ends", short.Done())
		z.want("Err", short.Err(), holdfast.ErrLost)
		z.want("the other reader", long.Err(), nil)
		z.waitFor(patience, "the writer", w.done)
		z.want("Lock", w.err, nil)
		if took := w.at.Sub(from); took < 1900*time.Millisecond || took > 2*time.Second+slack {
			t.Errorf("the writer had the lock after %v, want 2s", took)
		}
	})
}

// Redisson's renewals give the whole lock their own lease, also where another reader has a longer one.
func TestHazardReadLeaseIsCutByRedisson(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newRW(t, holdfast.WithWatchdogTimeout(shortLease))
		h, err := z.read.TryLock(z.ctx(), 0, 4*shortLease)
		z.want("Lock", err, nil)
		z.redis("PEXPIRE", "orders", shortLease.Milliseconds()) // and its process dies
		_, err = z.otherWrite.TryLock(z.ctx(), 2*shortLease, 0)
		z.want("TryLock to write while somebody reads", err, holdfast.ErrNotAcquired)
		z.want("the reader", h.Err(), nil)
		z.waitFor(patience, "its lease ends", h.Done())
		z.mustUnlock(z.mustLock(z.otherWrite))
	})
}

// Who reads beside its write has two holds, and each is kept by itself.
func TestHazardReadWriteUnlockInAnyOrder(t *testing.T) {
	t.Parallel()
	for _, first := range []string{"read", "write"} {
		redistest.RunVirtual(t, first+" first", func(t *testing.T) {
			z := newRW(t, holdfast.WithWatchdogTimeout(shortLease))
			ctx := z.ctx()
			writes := z.mustLock(z.write)
			reads, err := z.read.Lock(writes.Context(ctx))
			z.want("Lock beside the write", err, nil)
			left, other := reads, z.otherWrite
			if first == "read" {
				z.mustUnlock(reads)
				left, other = writes, z.otherRead
			} else {
				z.mustUnlock(writes)
				z.mustUnlock(z.mustLock(z.otherRead))
			}
			_, err = other.TryLock(ctx, 3*shortLease, 0)
			z.want("TryLock for three leases", err, holdfast.ErrNotAcquired)
			z.want("what is left", left.Err(), nil)
			z.mustUnlock(left)
			z.wantNothingLeft(slack)
		})
	}
}

// A caller of this client who waits to read stands in line before the same lock: who writes does not wait behind him for itself.
func TestHazardReadBesideAWriteWhileOthersWaitToRead(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newRW(t)
		writes := z.mustLock(z.write)
		waiter := z.waits(z.read)
		reads, err := z.read.Lock(writes.Context(z.ctx()), holdfast.WithWait(time.Second))
		z.want("Lock beside the write", err, nil)
		z.mustUnlock(writes)
		z.gets(time.Second, waiter)
		z.mustUnlock(reads)
		z.wantNothingLeft(slack)
	})
}

func TestHazardWriteUpgrade(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newRW(t)
		reads := z.mustLock(z.read)
		z.proxy.BlackHole(true)
		ctx, start := reads.Context(z.ctx()), time.Now()
		_, err := z.write.Lock(ctx)
		z.want("Lock", err, holdfast.ErrDeadlock)
		_, err = z.client.MultiLock(z.client.RLock("stock"), z.write).Lock(ctx)
		z.want("Lock of several", err, holdfast.ErrDeadlock)
		z.wantWithin(prompt, "both", start)
		z.want("the hold", reads.Err(), nil)
		z.proxy.BlackHole(false)
		z.mustUnlock(reads)

		// A write that has ended does not count.
		writes := z.mustLock(z.write)
		reads, err = z.read.Lock(writes.Context(z.ctx()))
		z.want("Lock beside the write", err, nil)
		ctx = reads.Context(context.WithoutCancel(writes.Context(z.ctx())))
		again, err := z.write.Lock(ctx)
		z.want("re-entry", err, nil)
		z.mustUnlock(again)
		z.mustUnlock(writes)
		_, err = z.write.Lock(ctx)
		z.want("Lock once the write has ended", err, holdfast.ErrDeadlock)
		z.mustUnlock(reads)
		z.mustUnlock(z.mustLock(z.write))
	})
}

// Readers that overlap for ever do not keep a writer out.
func TestHazardWriteAmongReaders(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newRW(t)
		ctx, cancel := context.WithCancel(z.ctx())
		var readers sync.WaitGroup
		for i := range 8 {
			l := []holdfast.Lock{z.read, z.otherRead}[i%2]
			readers.Go(func() {
				for ctx.Err() == nil {
					err := l.Do(ctx, func(context.Context) error { time.Sleep(20 * time.Millisecond); return nil })
					if ctx.Err() == nil {
						z.want("Do", err, nil)
					}
				}
			})
		}
		for range 5 {
			start := time.Now()
			h := z.mustLock(z.otherWrite)
			z.wantWithin(3*time.Second, "Lock", start)
			z.mustUnlock(h)
		}
		cancel()
		readers.Wait()
		z.wantNothingLeft(time.Second)
	})
}

// A writer that dies while it waits holds readers up for about a second.
func TestHazardWriteWaiterIsKilled(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newRW(t)
		reads := z.mustLock(z.otherRead)
		w := z.waits(z.write)
		z.awaitsMark()
		z.proxy.BlackHole(true) // neither its leaving nor another question arrives
		start := time.Now()
		z.mustUnlock(z.mustLock(z.otherRead))
		z.wantWithin(1100*time.Millisecond, "another read", start)
		z.mustUnlock(reads)
		z.proxy.BlackHole(false)
		z.gets(patience, w)
	})
}

// A writer that gives up at any instant lets those in whom it has held up, and leaves nothing.
func TestHazardWriteWaiterGivesUp(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newRW(t)
		reads := z.mustLock(z.otherRead)
		for _, instant := range instants(40, 10*time.Millisecond) {
			ctx, cancel := context.WithTimeout(z.ctx(), instant)
			w := wait(ctx, z.write)
			start := time.Now()
			z.mustUnlock(z.mustLock(z.otherRead))
			z.wantWithin(instant+time.Second/2, "a read that came later", start)
			<-w.done
			cancel()
			if w.err == nil {
				t.Fatal("it writes while another one reads")
			}
			redistest.Eventually(z, time.Second, "nobody waits any more", func() bool { return !z.exists(keys.WaitingWriters("orders")) })
		}
		z.mustUnlock(reads)
		z.wantNothingLeft(time.Second)
	})
}

// A reader waits for another process, which wants to read before it answers: behind a writer that waits for the first one.
func TestHazardReadInsideReadBehindWriter(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newRW(t)
		reads := z.mustLock(z.read)
		w := z.waits(z.otherWrite)
		z.awaitsMark()
		z.mustUnlock(z.mustLock(z.direct().ReadWriteLock("orders").ReadLock())) // after 5 seconds
		select {
		case <-w.done:
			t.Fatalf("the writer did not wait: %v", w.err)
		default:
		}
		z.mustUnlock(reads)
		z.gets(time.Second, w)
	})
}

func TestHazardReadWriteForced(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newRW(t, holdfast.WithWatchdogTimeout(shortLease))
		force := func(l holdfast.Lock, want bool) {
			t.Helper()
			if freed, err := l.ForceUnlock(z.ctx()); freed != want || err != nil {
				t.Errorf("ForceUnlock: got %v %v, want %v", freed, err, want)
			}
		}
		writes := z.mustLock(z.write)
		force(z.otherRead, false)
		waiter := z.waits(z.otherRead)
		force(z.otherWrite, true)
		z.gets(time.Second, waiter)
		z.waitFor(time.Second, "the writer learns of it", writes.Done())
		z.want("Err", writes.Err(), holdfast.ErrLost)

		one, two := z.mustLock(z.read), z.mustLock(z.otherRead)
		force(z.otherWrite, false)
		waiter = wait(z.ctx(), z.otherWrite)
		z.awaitsMark()
		force(z.read, true)
		z.gets(time.Second, waiter)
		for _, h := range []holdfast.Hold{one, two} {
			z.waitFor(time.Second, "a reader learns of it", h.Done())
			z.want("Err", h.Err(), holdfast.ErrLost)
		}
		z.wantNothingLeft(time.Second)
	})
}

// Somebody has a plain lock of that name: neither side can be had, and both say so.
func TestHazardReadWriteBesideAPlainLock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newRW(t)
		h := z.mustLock(z.hazard.lock)
		for _, l := range []holdfast.Lock{z.otherRead, z.otherWrite} {
			z.busy(l)
			if locked, err := l.IsLocked(z.ctx()); !locked || err != nil {
				t.Errorf("IsLocked: got %v %v, want true", locked, err)
			}
			_, err := l.RemainingTTL(z.ctx())
			z.want("RemainingTTL", err, nil)
		}
		z.mustUnlock(h)
	})
}

func TestHazardReadWriteFlushall(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newRW(t, holdfast.WithWatchdogTimeout(shortLease))
		reads := z.mustLock(z.read)
		writes := z.mustLock(z.client.ReadWriteLock("stock").WriteLock())
		z.redis("FLUSHALL")
		for _, h := range []holdfast.Hold{reads, writes} {
			z.waitFor(shortLease, "it learns of it", h.Done())
			z.want("Err", h.Err(), holdfast.ErrLost)
		}
		z.wantNothingLeft(slack)
	})
}

// onEachSide runs a test for readers and for writers. Its other lock is another client's for writing.
func onEachSide(t *testing.T, test func(z *rw, verb string)) {
	t.Parallel()
	for _, side := range []string{"read", "write"} {
		redistest.RunVirtual(t, side, func(t *testing.T) {
			z := newRW(t)
			if z.lock = z.write; side == "read" {
				z.lock = z.read
			}
			z.other = z.otherWrite
			test(z, "rwlock."+side)
		})
	}
}

// Whatever is lost on its way, and executed or not: it counts once.
func TestHazardReadWriteCommandsAreLost(t *testing.T) {
	onEachSide(t, func(z *rw, verb string) {
		for _, loss := range losses {
			z.spoil(loss.decision)
			outer := z.mustLock(z.lock)
			z.spoil(loss.decision)
			inner, err := z.lock.Lock(outer.Context(z.ctx()))
			z.want("re-entry", err, nil)
			if got := z.fields()[outer.Owner()]; inner.Count() != 2 || got != "2" {
				z.Errorf("%s: got count %d, in Redis %s, want 2", loss.name, inner.Count(), got)
			}
			z.spoil(loss.decision)
			z.mustUnlock(inner)
			z.busy(z.other)
			z.want("the outer hold", outer.Err(), nil)
			z.spoil(loss.decision)
			z.mustUnlock(outer)
			z.wantNothingLeft(time.Second)
		}
	})
}

// An acquire is executed when its caller has gone: it is taken back.
func TestHazardReadWriteAcquireIsExecutedLate(t *testing.T) {
	onEachSide(t, func(z *rw, verb string) {
		gate := make(chan struct{})
		z.spoilAll(verb, faultproxy.GateRequest(gate))
		_, err := z.lock.TryLock(z.ctx(), 0, 0)
		z.wantSaid("TryLock", err)
		monitor := z.server.Monitor(z.T)
		close(gate)
		redistest.Eventually(z, patience, "the acquire is executed", func() bool {
			for _, line := range monitor() {
				var lease int
				if n, _ := fmt.Sscanf(line, `lua "PEXPIRE" "orders" "%d"`, &lease); n == 1 {
					return true
				}
			}
			return false
		})
		z.wantNothingLeft(2 * time.Second)
	})
}

// A re-entry wants a longer lease, and Redis refuses to set it: the outer hold is as it was.
func TestHazardReadWriteReentryIsRefused(t *testing.T) {
	onEachSide(t, func(z *rw, _ string) {
		outer := z.mustLock(z.lock)
		z.redis("ACL", "SETUSER", "default", "-pexpire")
		_, err := z.lock.Lock(outer.Context(z.ctx()), holdfast.WithLease(time.Minute))
		z.wantSaid("re-entry", err)
		z.redis("ACL", "SETUSER", "default", "+pexpire")
		if got := z.fields()[outer.Owner()]; got != "1" {
			z.Errorf("in Redis: got count %q, want 1", got)
		}
		z.busy(z.other)
		z.mustUnlock(outer)
		z.wantNothingLeft(slack)
	})
}

func TestHazardReadWriteCancelledAtAnyInstant(t *testing.T) {
	onEachSide(t, func(z *rw, _ string) {
		gates := make(chan chan struct{}, 1)
		z.proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			select {
			case gate := <-gates:
				return faultproxy.GateRequest(gate)
			default:
				return faultproxy.Pass
			}
		})
		for i, instant := range instants(100, 3*time.Millisecond) {
			gate := make(chan struct{})
			if i%3 == 0 {
				gates <- gate // the next command hangs until after the cancelling
			}
			z.cancelled(z.lock, instant)
			close(gate)
			select {
			case <-gates:
			default:
			}
		}
		z.proxy.Decide(nil)
		z.wantNothingLeft(2 * time.Second)
		z.mustUnlock(z.mustLock(z.other))
	})
}

// Scripts vanish while many read and write.
func TestHazardReadWriteScriptFlush(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newRW(t)
		var inside register
		var mu sync.RWMutex // who would wait for it overlaps
		ctx, cancel := context.WithCancel(z.ctx())
		defer cancel()
		var workers sync.WaitGroup
		for i := range 6 {
			read, write := z.read, z.write
			if i%2 == 0 {
				read, write = z.otherRead, z.otherWrite
			}
			workers.Go(func() {
				for turn := 0; ctx.Err() == nil; turn++ {
					l, try, leave := read, mu.TryRLock, mu.RUnlock
					if turn%4 == 0 {
						l, try, leave = write, mu.TryLock, mu.Unlock
					}
					err := l.Do(ctx, func(context.Context) error {
						inside.turns.Add(1)
						if !try() {
							return errors.New("it overlaps")
						}
						leave()
						return nil
					})
					if ctx.Err() == nil {
						z.want("Do", err, nil)
					}
				}
			})
		}
		for range 30 {
			before := inside.turns.Load()
			z.redis("SCRIPT", "FLUSH")
			redistest.Eventually(t, patience, "the workers go on", func() bool { return inside.turns.Load() > before+5 })
		}
		cancel()
		workers.Wait()
		z.wantNothingLeft(time.Second)
	})
}

// What a read/write lock cannot do says so, and locks nothing.
func TestReadWriteLockRefuses(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newRW(t)
		for name, err := range map[string]error{
			"a minimum hold": func() error { _, err := z.read.Lock(z.ctx(), holdfast.WithMinHold(time.Second)); return err }(),
			"both sides of one name in a multi lock": func() error {
				_, err := z.client.MultiLock(z.read, z.write).Lock(z.ctx())
				return err
			}(),
			"a plain lock of that name in a multi lock": func() error {
				_, err := z.client.MultiLock(z.client.RLock("orders"), z.read).Lock(z.ctx())
				return err
			}(),
			"a quorum of them": func() error { _, err := z.client.RedLock(z.read, z.read, z.read).Lock(z.ctx()); return err }(),
			"to be taken up":   func() error { _, err := holdfast.TakeUp(z.ctx(), z.write, "holdfast-lock."); return err }(),
			"no client":        func() error { _, err := (*holdfast.ReadWriteLock)(nil).ReadLock().Lock(z.ctx()); return err }(),
			"a queue": func() error {
				_, err := z.client.ReadWriteLock("orders", holdfast.WithWaiterLease(time.Second)).WriteLock().Lock(z.ctx())
				return err
			}(),
		} {
			if err == nil {
				t.Errorf("%s: got no error", name)
			} else {
				t.Log(err)
			}
		}
		z.wantNothingLeft(slack)
	})
}

// A read is unlocked, and Redis does not come to the release. Nobody wants the lock any more, so it is not renewed either.
func TestHazardAReadThatIsUnlockedIsNotRenewed(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newRW(t, holdfast.WithWatchdogTimeout(shortLease))
		h := z.mustLock(z.read)
		open, released := make(chan struct{}), make(chan struct{})
		var release sync.Once
		var renewals atomic.Int64
		z.proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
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
		go func() { done <- h.Unlock(z.ctx()) }()
		<-released
		time.Sleep(shortLease)           // a renewal would be due three times
		if n := renewals.Load(); n > 1 { // which was on its way
			t.Errorf("got %d renewals after Unlock", n)
		}
		close(open)
		<-done
		z.wantNothingLeft(2 * time.Second)
	})
}
