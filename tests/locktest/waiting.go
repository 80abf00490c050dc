package locktest

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// waiting checks how waiters are woken, in which order, and how they give up.
var waiting = []scenario{
	{"Unlock wakes a waiter", func(f *fixture) {
		name := f.name()
		h := f.mustLock(f.lock(name), holdfast.WithLease(30*time.Second))
		f.wantLockWaiterWoken(name, func() { f.mustUnlock(h) })
	}},
	{"ForceUnlock wakes a waiter", func(f *fixture) {
		name := f.name()
		f.mustLock(f.lock(name), holdfast.WithLease(30*time.Second))
		f.wantLockWaiterWoken(name, func() {
			if forced, err := f.sameKindLock(name).ForceUnlock(f.ctx()); !forced || err != nil {
				f.Fatalf("ForceUnlock: got %v %v, want true", forced, err)
			}
		})
	}},
	{"a wait that times out returns ErrNotAcquired", func(f *fixture) {
		name := f.name()
		f.mustLock(f.lock(name), holdfast.WithLease(30*time.Second))
		l := f.lock(name)
		for _, wait := range slices.Compact([]time.Duration{redistest.Lease(500 * time.Millisecond), redistest.Lease(time.Second)}) {
			start := time.Now()
			_, err := l.TryLock(f.ctx(), wait, 0)
			f.wantErr("TryLock", err, holdfast.ErrNotAcquired)
			if d := time.Since(start); d < wait || d > redistest.Limit(wait+10*time.Millisecond) {
				f.Errorf("TryLock: got a duration of %v, want %v", d, wait)
			}
		}
		_, err := l.Lock(f.ctx(), holdfast.WithWait(redistest.Lease(300*time.Millisecond)))
		f.wantErr("Lock with WithWait", err, holdfast.ErrNotAcquired)
	}},
	{"a waiter that times out leaves the lock to the one behind it", func(f *fixture) {
		name := f.name()
		h := f.mustLock(f.lock(name), holdfast.WithLease(30*time.Second))
		first, second := f.lock(name), f.lock(name)
		late := f.lockAsync(f.ctx(), first, holdfast.WithWait(redistest.Lease(500*time.Millisecond)))
		time.Sleep(50 * time.Millisecond) // the checks hold for either order of the waiters
		next := f.lockAsync(f.ctx(), second)
		f.await(time.Second, "the first waiter returns", late.done)
		f.wantErr("Lock with WithWait", late.err, holdfast.ErrNotAcquired)
		f.mustUnlock(h)
		f.await(3*time.Second, "the second waiter acquires", next.done)
		if next.err != nil {
			f.Fatalf("Lock: %v", next.err)
		}
		f.mustUnlock(next.hold)
		f.awaitCleanup(name)
	}},
	{"a context that is done ends the wait with the context's error", func(f *fixture) {
		name := f.name()
		h := f.mustLock(f.lock(name), holdfast.WithLease(30*time.Second))
		l := f.lock(name)
		ctx, cancel := context.WithCancel(context.Background())
		r := f.lockAsync(ctx, l)
		f.inspect(name).awaitSubscriber()
		cancel()
		f.await(time.Second, "the waiter returns", r.done)
		f.wantErr("Lock", r.err, context.Canceled)
		if errors.Is(r.err, holdfast.ErrNotAcquired) {
			f.Errorf("got %v, want a cancellation not to match ErrNotAcquired", r.err)
		}
		deadline, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
		defer cancel()
		_, err := l.Lock(deadline)
		f.wantErr("Lock", err, context.DeadlineExceeded)
		_, err = l.Lock(deadline)
		f.wantErr("Lock with an ended ctx", err, context.DeadlineExceeded)
		f.mustUnlock(h)
		f.wantFree(l)
	}},
	{"the waiters behind a canceled waiter are all served", func(f *fixture) {
		name := f.name()
		h := f.mustLock(f.lock(name), holdfast.WithLease(30*time.Second))
		l := f.lock(name)
		ctx, cancel := context.WithCancel(context.Background())
		front := f.lockAsync(ctx, l)
		f.inspect(name).awaitSubscriber()
		var behind []*lockCall
		for range 5 {
			behind = append(behind, f.lockAsync(f.ctx(), l))
		}
		cancel()
		f.await(time.Second, "the first waiter returns", front.done)
		f.mustUnlock(h)
		for len(behind) > 0 {
			var got *lockCall
			for _, r := range behind {
				select {
				case <-r.done:
					got = r
				default:
				}
			}
			if got == nil {
				if f.Context().Err() != nil {
					f.Fatal("a waiter was never served")
				}
				select {
				case <-behind[0].done:
				case <-behind[len(behind)-1].done:
				case <-time.After(10 * time.Millisecond):
				}
				continue
			}
			f.wantErr("Lock", got.err, nil)
			if got.err != nil {
				return
			}
			f.mustUnlock(got.hold)
			behind = slices.DeleteFunc(behind, func(c *lockCall) bool { return c == got })
		}
	}},
	{"the waiters of one client are served in order of arrival", func(f *fixture) {
		if f.kind.isQuorum() {
			f.Skip("a quorum lock's waiters are not queued")
		}
		f.needsPubSub()
		name := f.name()
		h := f.mustLock(f.lock(name), holdfast.WithLease(30*time.Second))
		l, waiters := f.countingLock(name)
		// Members that are acquired in separate calls each have their own local queue.
		ordered := f.kind.Group == "" || f.onOneServer()
		order := make(chan int, 10)
		var wg sync.WaitGroup
		defer wg.Wait()
		for i := range 10 {
			wg.Go(func() {
				got, err := l.Lock(f.ctx())
				if err != nil {
					f.Errorf("Lock: %v", err)
				}
				order <- i
				if got != nil {
					f.unlockInGoroutine(got)
				}
			})
			redistest.Eventually(f.T, 5*time.Second, "the waiter is queued", func() bool { return waiters() == int64(i+1) })
		}
		f.mustUnlock(h)
		for want := range 10 {
			select {
			case got := <-order:
				if got != want && ordered {
					f.Errorf("got waiter %d, want %d", got, want)
				}
			case <-time.After(redistest.Limit(time.Second)):
				f.Fatalf("waiter %d was not served", want)
			}
		}
	}},
	{"contention leaves no key and no subscription behind", func(f *fixture) {
		name := f.name()
		stored := f.inspect(name)
		l, other := f.lock(name), f.lock(name)
		for range 3 {
			h := f.mustLock(l)
			next := f.lockAsync(f.ctx(), other)
			stored.awaitSubscriber()
			f.mustUnlock(h)
			f.await(3*time.Second, "the waiter acquires", next.done)
			f.wantErr("Lock", next.err, nil)
			f.mustUnlock(next.hold)
		}
		stored.wantNoKeys()
		redistest.Eventually(f.T, 10*time.Second, "no subscription is left", func() bool { return stored.subscribers() == 0 })
	}},
	{"Close ends waits and holds, and leaves the keys until Unlock", func(f *fixture) {
		name := f.name()
		clients, other := f.clients(), f.lock(name)
		l := f.lockOf(clients, name)
		h := f.mustLock(l, holdfast.WithLease(30*time.Second))
		ctx := h.Context(f.ctx())
		var waiters []*lockCall
		for range 3 {
			waiters = append(waiters, f.lockAsync(f.ctx(), l))
		}
		f.inspect(name).awaitSubscriber()
		for _, c := range clients {
			f.wantErr("Close", c.Close(), nil)
		}
		for _, w := range waiters {
			f.await(time.Second, "a waiter returns", w.done)
			f.wantErr("Lock", w.err, holdfast.ErrClosed)
		}
		f.await(time.Second, "the hold ends", h.Done())
		f.wantErr("Err", h.Err(), holdfast.ErrClosed)
		f.wantErr("cause", context.Cause(ctx), holdfast.ErrClosed)
		f.wantBusy(other)
		_, err := l.Lock(f.ctx())
		f.wantErr("Lock after Close", err, holdfast.ErrClosed)
		_, err = l.IsLocked(f.ctx())
		f.wantErr("IsLocked after Close", err, holdfast.ErrClosed)
		f.wantErr("second Close", clients[0].Close(), nil)
		f.wantErr("Unlock after Close", h.Unlock(f.ctx()), nil)
		f.wantFree(other)
	}},
}
