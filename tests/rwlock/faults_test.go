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
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// One send of each acquire, re-entry and release is lost, before or after it executes.
// Each call succeeds and changes the hold count exactly once.
func TestLostAcquiresAndReleasesCountOnce(t *testing.T) {
	forEachSide(t, func(z *fixture.ReadWrite, _ string) {
		for _, loss := range fixture.LossModes {
			z.InjectFault(loss.Decision)
			outer := z.MustLock(z.Lock)
			z.InjectFault(loss.Decision)
			inner, err := z.Lock.Lock(outer.Context(z.Ctx()))
			z.WantError("re-entry", err, nil)
			if got := z.Owners()[outer.Owner()]; inner.Count() != 2 || got != "2" {
				z.Errorf("%s: got a count of %d in the hold and %s in Redis, want 2", loss.Name, inner.Count(), got)
			}
			z.InjectFault(loss.Decision)
			z.MustUnlock(inner)
			wantBusy(z, z.Other)
			z.WantError("the outer hold", outer.Err(), nil)
			z.InjectFault(loss.Decision)
			z.MustUnlock(outer)
			awaitNoKeys(z, time.Second)
		}
	})
}

// The network delays an acquire until TryLock has failed. The client releases the hold
// that it then creates.
func TestAReadOrWriteAcquireThatExecutesLateIsRolledBack(t *testing.T) {
	forEachSide(t, func(z *fixture.ReadWrite, verb string) {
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
		awaitNoKeys(z, 2*time.Second)
	})
}

// A re-entry requests a longer lease, and an ACL denies PEXPIRE. The hold count stays 1,
// and the lock stays held.
func TestARefusedReentryLeavesTheOuterHoldUnchanged(t *testing.T) {
	forEachSide(t, func(z *fixture.ReadWrite, _ string) {
		outer := z.MustLock(z.Lock)
		z.Exec("ACL", "SETUSER", "default", "-pexpire")
		_, err := z.Lock.Lock(outer.Context(z.Ctx()), holdfast.WithLease(time.Minute))
		z.WantRefusal("re-entry", err)
		z.Exec("ACL", "SETUSER", "default", "+pexpire")
		if got := z.Owners()[outer.Owner()]; got != "1" {
			z.Errorf("in Redis: got count %q, want 1", got)
		}
		wantBusy(z, z.Other)
		z.MustUnlock(outer)
		awaitNoKeys(z, fixture.Slack)
	})
}

// Calls are cancelled at random instants, a third of them while the network delays their
// command. No key remains, and the lock is still usable.
func TestReadsAndWritesCancelledAtRandomInstantsLeaveNoKey(t *testing.T) {
	forEachSide(t, func(z *fixture.ReadWrite, _ string) {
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
				gates <- gate // delays the next command until after the cancellation
			}
			z.AcquireAndCancel(z.Lock, instant)
			close(gate)
			select {
			case <-gates:
			default:
			}
		}
		z.Proxy.Decide(nil)
		awaitNoKeys(z, 2*time.Second)
		z.MustUnlock(z.MustLock(z.Other))
	})
}

// Six workers read and write while SCRIPT FLUSH runs repeatedly. No call fails, and no
// write overlaps another hold.
func TestReadersAndWritersStayExclusiveWhileScriptsAreFlushed(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t)
		var turns atomic.Int64
		var mu sync.RWMutex // mirrors the lock: it is busy only if holds conflict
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
						turns.Add(1)
						if !try() {
							return errors.New("conflicting holds overlap")
						}
						time.Sleep(redistest.RoundTrip) // long enough for an overlap to be seen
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
			before := turns.Load()
			z.Exec("SCRIPT", "FLUSH")
			redistest.Eventually(t, fixture.Timeout, "the workers make progress", func() bool { return turns.Load() > before+5 })
		}
		cancel()
		workers.Wait()
		awaitNoKeys(z, time.Second)
	})
}

// Renewals stop when Unlock is called, not when Redis executes the release. While the
// release is delayed for a whole lease, at most one renewal that was already in flight is
// sent. No key is left afterwards.
func TestAReadHoldIsNotRenewedWhileItsReleaseIsDelayed(t *testing.T) {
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
				return faultproxy.DropReply // provokes duplicates
			}
			return faultproxy.Pass
		})
		done := make(chan error, 1)
		go func() { done <- h.Unlock(z.Ctx()) }()
		<-released
		time.Sleep(fixture.ShortLease)   // a renewal would be due three times
		if n := renewals.Load(); n > 1 { // one may already have been in flight
			t.Errorf("renewals after Unlock: got %d, want at most 1", n)
		}
		close(open)
		<-done
		awaitNoKeys(z, 2*time.Second)
	})
}
