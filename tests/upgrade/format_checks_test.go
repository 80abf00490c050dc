package upgrade

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/script"
	shared "github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A restored is a server with the keys of a snapshot, and a client of this version. The
// clients that wrote the keys are gone.
type restored struct {
	*shared.Env
	snapshot
	format int
	clock  *redistest.Clock
}

// restoreInVirtualTime restores s to a new server, whose clock continues from that of s.
func restoreInVirtualTime(t *testing.T, format int, s snapshot) *restored {
	server, clock := redistest.StartWithClock(t)
	z := &restored{&shared.Env{T: t, Server: server}, s, format, clock}
	z.RDB = z.Dial(server.Addr())
	z.reset()
	z.Client = z.DirectClient()
	return z
}

// reset returns the server's keys and clock to those of the snapshot.
func (z *restored) reset() {
	z.Helper()
	ctx := z.Ctx()
	if err := errors.Join(z.RDB.FlushAll(ctx).Err(), z.clock.Set(ctx, time.Until(z.at)), z.restore(ctx, z.RDB)); err != nil {
		z.Fatalf("restore: %v", err)
	}
}

// wantResult returns a function that checks the results of a call.
func wantResult[T comparable](z *restored, op string, want T) func(T, error) {
	return func(got T, err error) {
		z.Helper()
		if got != want || err != nil {
			z.Errorf("%s: got %v, %v, want %v", op, got, err, want)
		}
	}
}

// wantTry checks the result of a single attempt, and unlocks its hold.
func (z *restored) wantTry(l holdfast.Lock, want error) {
	z.Helper()
	h, err := l.TryLock(z.Ctx(), 0, 0)
	z.WantError("TryLock of "+l.Name(), err, want)
	if err == nil {
		z.MustUnlock(h)
	}
}

// wantHeld checks that l is busy, and has what was left of storedLease in the snapshot.
func (z *restored) wantHeld(l holdfast.Lock) {
	z.Helper()
	z.wantTry(l, holdfast.ErrNotAcquired)
	z.wantLease(l)
}

func (z *restored) wantLease(l holdfast.Lock) {
	z.Helper()
	ttl, err := l.RemainingTTL(z.Ctx())
	wantResult(z, "RemainingTTL of "+l.Name(), storedLease)(ttl.Round(time.Minute), err)
}

// wantOwner checks that l is held by the owner that the recorder has noted.
func (z *restored) wantOwner(l holdfast.Lock) {
	z.Helper()
	z.wantHeld(l)
	wantResult(z, "OwnerOf "+l.Name(), z.notes[l.Name()])(holdfast.OwnerOf(z.Ctx(), l))
}

// evict releases the hold of the owner that the recorder has noted.
func (z *restored) evict(l holdfast.Lock) {
	z.Helper()
	wantResult(z, "ForceUnlockOwner of "+l.Name(), true)(holdfast.ForceUnlockOwner(z.Ctx(), l, z.notes[l.Name()]))
}

// wantWait checks that a caller acquires l after a wait in the given range.
func (z *restored) wantWait(l holdfast.Lock, least, most time.Duration) {
	z.Helper()
	start := time.Now()
	h, err := l.Lock(z.Context(), holdfast.WithWait(most))
	if got := time.Since(start); err != nil || got < least {
		z.Fatalf("Lock of %s: got %v after %v, want a hold after %v to %v", l.Name(), err, got, least, most)
	}
	z.MustUnlock(h)
}

// A semaphore is either type of semaphore.
type semaphore interface {
	Name() string
	Permits(ctx context.Context) (free, held int, err error)
	TrySetPermits(ctx context.Context, n int) (bool, error)
	TryAcquire(ctx context.Context, n int, wait, lease time.Duration) (holdfast.Hold, error)
}

// wantPermits checks the numbers of permits, and that exactly the free ones are granted.
func (z *restored) wantPermits(s semaphore, free, held int) {
	z.Helper()
	_, err := s.TryAcquire(z.Ctx(), free+1, 0, 0)
	z.WantError("TryAcquire of too many permits of "+s.Name(), err, holdfast.ErrNotAcquired)
	gotFree, gotHeld, err := s.Permits(z.Ctx())
	wantResult(z, "Permits of "+s.Name(), [2]int{free, held})([2]int{gotFree, gotHeld}, err)
	h, err := s.TryAcquire(z.Ctx(), free, 0, 0)
	if err != nil {
		z.Fatalf("TryAcquire of the free permits of %s: got %v, want a hold", s.Name(), err)
	}
	z.MustUnlock(h)
}

func checkPlainLocks(z *restored) {
	plain, multi := z.Client.RLock("plain"), z.Client.MultiLock(z.Client.RLock("member-1"), z.Client.RLock("member-2"))
	z.wantOwner(plain)
	z.evict(plain)
	z.wantTry(plain, nil)
	z.wantHeld(multi)
	time.Sleep(storedLease)
	z.wantTry(multi, nil)
}

// The stored waiters keep their places until their entries expire.
func checkFairLock(z *restored) {
	fair := z.Client.FairLock("fair")
	z.wantOwner(fair)
	z.evict(fair)
	z.wantTry(fair, holdfast.ErrNotAcquired)
	z.wantWait(fair, 5*time.Second, 20*time.Second)
}

func checkFencedLocks(z *restored) {
	fenced, retained := z.Client.FencedLock("fenced"), z.Client.FencedLock("retained")
	z.wantOwner(fenced)
	z.evict(fenced)
	// With a clock that was set back, only the stored token makes the next one larger.
	z.WantError("set the clock", z.clock.Set(z.Ctx(), time.Until(z.at)-time.Minute), nil)
	for _, l := range []*holdfast.FencedLock{fenced, retained} {
		last, err := l.LastToken(z.Ctx())
		wantResult(z, "LastToken of "+l.Name(), z.notes[l.Name()+".token"])(fmt.Sprint(last), err)
		h := z.MustLock(l)
		next, _ := holdfast.FencingToken(h.Context(z.Ctx()))
		wantResult(z, "the next token of "+l.Name(), last+1)(next, h.Unlock(z.Ctx()))
	}
}

func checkReadWriteLocks(z *restored) {
	read, write := z.Client.ReadWriteLock("read"), z.Client.ReadWriteLock("write")
	z.wantTry(read.WriteLock(), holdfast.ErrNotAcquired)
	// A reader that leaves sets the TTL to the longest of the stored leases.
	z.MustUnlock(z.MustLock(read.ReadLock(), holdfast.WithLease(time.Hour)))
	z.wantLease(read.ReadLock())
	z.evict(read.ReadLock())
	z.wantTry(read.WriteLock(), holdfast.ErrNotAcquired) // the second reader remains

	z.wantOwner(write.WriteLock())
	z.wantTry(write.ReadLock(), holdfast.ErrNotAcquired)
	z.evict(write.WriteLock())
	z.wantTry(write.ReadLock(), nil)
	z.wantTry(write.WriteLock(), holdfast.ErrNotAcquired) // the writer also reads

	time.Sleep(storedLease / 2)
	z.wantTry(read.WriteLock(), nil)
}

// A reader outside the advisory queue yields to the stored writer until its mark expires.
func checkWaitingWriter(z *restored) {
	polling := holdfast.WithPolling(func() backoff.BackOff { return backoff.NewConstantBackOff(100 * time.Millisecond) })
	z.wantWait(z.Client.ReadWriteLock("awaited", polling).ReadLock(), 500*time.Millisecond, 10*time.Second)
}

func checkSemaphores(z *restored) {
	counted, permits := z.Client.Semaphore("semaphore"), z.Client.PermitSemaphore("permits")
	z.wantPermits(counted, 3, 2)
	z.wantPermits(permits, 3, 2)
	z.WantError("Release", permits.Release(z.Ctx(), z.notes["permits.first"]), nil)
	z.wantPermits(permits, 4, 1)
	time.Sleep(storedLease)
	z.wantPermits(counted, 5, 0)
	z.wantPermits(permits, 5, 0)
}

func checkLatches(z *restored) {
	z.WantError("Wait for the open latch", z.Client.CountDownLatch("opened").Wait(z.Ctx()), nil)
	latch, opened := z.Client.CountDownLatch("latch"), make(chan error, 1)
	go func() { opened <- latch.Wait(z.Context()) }()           // ends with the test at the latest
	for i, work := range []string{"first", "second", "third"} { // the first has been counted
		time.Sleep(time.Second)
		if len(opened) > 0 {
			z.Fatalf("Wait: got %v before the %s work, want it to wait", <-opened, work)
		}
		z.WantError("CountDownOnce", latch.CountDownOnce(z.Ctx(), work), nil)
		wantResult(z, "Count after the "+work+" work", 2-i)(latch.Count(z.Ctx()))
	}
	z.WantError("Wait", redistest.Await(z, time.Second, "the latch opens", opened), nil)
	// No call reports the generation, but waiters rely on its replacement.
	const key = "holdfast_opened:{latch}"
	if got, err := z.RDB.Get(z.Ctx(), key).Result(); err != nil || got == z.elements(key)[0] {
		z.Errorf("%s: got %q, %v, want a new generation", key, got, err)
	}
}

func checkPlaceholders(z *restored) {
	transfer, minimum := z.Client.RLock("transfer"), z.Client.RLock("minimum")
	z.wantHeld(transfer)
	h, err := holdfast.TakeUp(z.Ctx(), transfer, z.notes["transfer"])
	if err != nil {
		z.Fatalf("TakeUp: got %v, want a hold", err)
	}
	z.MustUnlock(h)
	z.wantTry(transfer, nil)

	z.wantHeld(minimum)
	owner, err := holdfast.OwnerOf(z.Ctx(), minimum)
	client, _, _ := strings.Cut(z.notes["minimum"], ":")
	wantResult(z, "OwnerOf names "+client, true)(strings.HasPrefix(owner, client+":"), err)
	time.Sleep(storedLease)
	z.wantTry(minimum, nil)
}

func checkLockDelay(z *restored) {
	delayed := z.Client.RLock("delayed")
	z.wantTry(delayed, holdfast.ErrUnavailable)
	time.Sleep(storedLease)
	z.wantTry(delayed, nil)
}

// A waiter's span links to the holder's. Format 2 stored no span, and the CLI's test
// covers the other fields.
func checkClientKeys(z *restored) {
	spans := shared.NewRecorder()
	var got string
	for _, link := range z.BlockedSpan(spans, z.DirectClient(spans.Options()...).RLock("traced"), 3*time.Second).Links() {
		got += link.SpanContext.TraceID().String()
	}
	want := z.notes["traced.trace"]
	if z.format == 2 {
		want = ""
	}
	wantResult(z, "the linked trace", want)(got, nil)
}

// When there is capacity, the first stored waiter is offered its turn before a new
// caller. That caller acquires once the offer has expired.
func checkAdvisoryQueues(z *restored) {
	queued, reserved := z.Client.RLock("queued"), z.Client.Semaphore("reserved")
	for _, test := range []struct {
		channel string
		acquire shared.AcquireFunc
		free    func()
	}{
		{"{queued}:first:turn", queued.Lock, func() { z.evict(queued) }},
		{"{reserved}:third:turn-permits", func(ctx context.Context, opts ...holdfast.AcquireOption) (holdfast.Hold, error) {
			return reserved.Acquire(ctx, 1, opts...)
		}, func() { z.WantError("AddPermits", reserved.AddPermits(z.Ctx(), 1), nil) }},
	} {
		z.reset()
		sub := z.RDB.Subscribe(z.Ctx(), "redisson_lock__channel:"+test.channel)
		defer sub.Close()
		w := z.StartAcquire(test.acquire)
		time.Sleep(20 * time.Millisecond)
		start := time.Now()
		test.free()
		z.AcquiresWithin(2*time.Second, start, w)
		if got := w.At.Sub(start); got < 100*time.Millisecond {
			z.Errorf("%s: got a hold after %v, want the new caller to yield", test.channel, got)
		}
		if m, err := sub.ReceiveMessage(z.Ctx()); err != nil || m.Payload != "turn" {
			z.Errorf("%s: got %v, %v, want a turn", test.channel, m, err)
		}
	}
}

func checkIdleExpiry(z *restored) {
	idle := holdfast.WithIdleExpiry(time.Hour)
	semaphores := []semaphore{z.Client.Semaphore("idle-semaphore", idle), z.Client.PermitSemaphore("idle-permits", idle)}
	latch := z.Client.CountDownLatch("idle-latch", idle)
	for _, s := range semaphores {
		z.wantPermits(s, 3, 2)
	}
	z.WantError("CountDownOnce", latch.CountDownOnce(z.Ctx(), "first"), nil)
	wantResult(z, "Count", 2)(latch.Count(z.Ctx()))
	time.Sleep(2 * time.Hour)
	for _, s := range semaphores {
		wantResult(z, "TrySetPermits of the expired "+s.Name(), true)(s.TrySetPermits(z.Ctx(), 1))
		z.wantPermits(s, 1, 0)
	}
	wantResult(z, "TrySetCount of the expired latch", true)(latch.TrySetCount(z.Ctx(), 1))
}

// The stored delay of an hour continues, and does not start again.
func checkRecoveryMarker(z *restored) {
	time.Sleep(59 * time.Minute)
	delayed := z.DirectClient(holdfast.WithRecoveryDelay(time.Hour)).RLock("delayed")
	z.wantTry(delayed, holdfast.ErrUnavailable)
	time.Sleep(time.Minute)
	z.wantTry(delayed, nil)
}

// The stored epoch continues without a pause. The stored grace period of an hour continues
// too, and does not start again.
func checkEpochMarkers(z *restored) {
	z.wantWait(z.Client.RLock("free"), 0, time.Second)
	name, _, _ := strings.Cut(z.elements(epochMarker)[1], " ")
	if got := z.RDB.HGet(z.Ctx(), epochMarker, "epoch").Val(); !strings.HasPrefix(got, name+" ") {
		z.Errorf("the epoch: got %q, want it to keep the name %q", got, name)
	}

	time.Sleep(59 * time.Minute)
	graced := z.DirectClient(withGracedPrefix).RLock("free")
	z.WantError("Lock during the grace period", meetGrace(z.Ctx(), graced), holdfast.ErrUnavailable)
	time.Sleep(time.Minute)
	z.wantWait(graced, 0, time.Second)
}

// The stored period continues, and still awaits the same receipt.
func checkFailoverPeriod(z *restored) {
	marker := "promoted:" + epochMarker
	stored := z.RDB.HGet(z.Ctx(), marker, "period").Val()
	lock := z.DirectClient(withPromotedPrefix).RLock("free")
	if grace := script.GraceOf(meetGrace(z.Ctx(), lock)); grace == nil || !grace.AwaitsReceipt {
		z.Errorf("got the grace period %+v, want one that awaits a receipt", grace)
	}
	if got := z.RDB.HGet(z.Ctx(), marker, "period").Val(); got != stored || !strings.Contains(got, " EARLIER aaaaaaaaaaaabbbbbbbbbbbb") {
		z.Errorf("the period: got %q, want %q, with its predecessor and receipt", got, stored)
	}
	time.Sleep(time.Hour)
	z.wantWait(lock, 0, time.Second)
}

// A granted lock is held for its lease of 1.4 s. Entries that accept a grant and the key
// that pauses grants do not block later callers.
func checkDirectHandoff(z *restored) {
	z.wantWait(z.Client.RLock("granted"), time.Second, 2*time.Second)
	z.reset()
	paused := z.Client.RLock("paused")
	w := z.StartAcquire(paused.Lock)
	time.Sleep(20 * time.Millisecond)
	start := time.Now()
	wantResult(z, "ForceUnlock", true)(paused.ForceUnlock(z.Ctx()))
	z.AcquiresWithin(2*time.Second, start, w)
}

func checkValues(z *restored) {
	for _, l := range []holdfast.Lock{
		z.Client.RLock("plain-value"), z.Client.FairLock("fair-value"),
		z.Client.FencedLock("fenced-value"), z.Client.ReadWriteLock("write-value").WriteLock(),
	} {
		op := "HolderOf " + l.Name()
		wantResult(z, op, holdfast.Holder{Owner: z.notes[l.Name()], Value: storedValue})(holdfast.HolderOf(z.Ctx(), l))
		z.evict(l)
		h := z.MustLock(l)
		wantResult(z, op, holdfast.Holder{Owner: h.Owner()})(holdfast.HolderOf(z.Ctx(), l))
		z.MustUnlock(h)
	}
}

// Each limiter has granted 3 of 5 permits an hour. The stored rate wins over the
// constructor's.
func checkRateLimiters(z *restored) {
	claimed := z.Client.RateLimiter("claimed", 9, time.Second)
	if z.format >= 9 { // another rate would replace the stored one
		claimed = z.Client.RateLimiter("claimed", 5, time.Hour)
	}
	z.WantError("TryAcquire of claimed permits", claimed.TryAcquire(z.Ctx(), 1, 0), holdfast.ErrNotAcquired)
	time.Sleep(10 * time.Second) // the claim expires

	limiter := z.Client.RateLimiter("limiter", 9, time.Second)
	limiters := []*holdfast.RateLimiter{
		limiter, claimed, z.DirectClient(holdfast.WithClientID("first")).RateLimiter("per-client", 9, time.Second),
	}
	for _, l := range limiters {
		rate, interval, err := l.Rate(z.Ctx())
		wantResult(z, "Rate of "+l.Name(), "5 1h0m0s")(fmt.Sprint(rate, interval), err)
		wantResult(z, "Available of "+l.Name(), 2)(l.Available(z.Ctx()))
		z.WantError("TryAcquire of "+l.Name(), l.TryAcquire(z.Ctx(), 2, 0), nil)
		var refusal *holdfast.RateLimitError
		if err := l.TryAcquire(z.Ctx(), 1, 0); !errors.As(err, &refusal) || refusal.RetryAfter.Round(time.Minute) != time.Hour {
			z.Errorf("TryAcquire of %s: got %v, want a refusal for an hour", l.Name(), err)
		}
	}
	time.Sleep(time.Hour - 10*time.Second) // only the stored grants expire
	for _, l := range limiters {
		wantResult(z, "Available of "+l.Name()+" after an hour", 3)(l.Available(z.Ctx()))
	}
	time.Sleep(2 * time.Hour)
	wantResult(z, "Delete after the idle time", false)(limiter.Delete(z.Ctx()))
}

func checkRateOrigins(z *restored) {
	z.WantError("TryAcquire of the set rate", z.Client.RateLimiter("from-set-rate", 1, time.Hour).TryAcquire(z.Ctx(), 5, 0), nil)
	l := z.Client.RateLimiter("from-constructor", 6, time.Hour)
	z.WantError("TryAcquire of the rest", l.TryAcquire(z.Ctx(), 2, 0), nil)
	z.WantError("TryAcquire of a forgotten grant", l.TryAcquire(z.Ctx(), 1, 0), holdfast.ErrNotAcquired)
}

func checkTwins(z *restored) {
	if _, err := z.Client.Semaphore("twin").TryAcquire(z.Ctx(), 1, 0, 0); !strings.Contains(fmt.Sprint(err), "braces") {
		z.Errorf("TryAcquire: got %v, want a refusal because of the twin", err)
	}
	time.Sleep(storedLease)
	for _, name := range []string{"twin", "{twin}"} {
		free, _, err := z.Client.Semaphore(name).Permits(z.Ctx())
		wantResult(z, "free permits of "+name, 1)(free, err)
	}
}
