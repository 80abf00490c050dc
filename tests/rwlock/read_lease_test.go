package rwlock

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// One reader dies, and another extends the lock by a minute and then unlocks. The writer
// waits only for the dead reader's lease, not for that minute.
func TestADeadReaderBlocksAWriterOnlyForItsOwnLease(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease = 1500 * time.Millisecond
		z := fixture.NewReadWrite(t, holdfast.WithWatchdogTimeout(lease))
		living := z.MustLock(z.Read)
		dead := z.DirectClient(holdfast.WithWatchdogTimeout(lease))
		z.MustLock(dead.ReadWriteLock("orders").ReadLock())
		if err := dead.Close(); err != nil { // leaves the hold in Redis, as a crash does
			t.Fatal(err)
		}
		killed := time.Now()
		if err := living.Extend(z.Ctx(), time.Minute); err != nil { // also extends the shared hash
			t.Fatal(err)
		}
		z.MustUnlock(living)
		w := fixture.StartWaiter(z.Ctx(), z.OtherWrite)
		z.Await(fixture.Timeout, "the writer has the lock", w.Done)
		z.WantError("Lock", w.Err, nil)
		if took := w.At.Sub(killed); took > lease+fixture.Slack {
			t.Errorf("the writer: got the lock after %v, want at most %v", took, lease)
		}
	})
}

// The writer is already waiting when the reader with the longer lease unlocks. Nothing
// notifies it of the shorter TTL, so it acquires with its next periodic attempt.
func TestAWaitingWriterNoticesAShortenedTTLWithinFiveSeconds(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t)
		long := z.MustLock(z.Read, holdfast.WithLease(time.Minute))
		dead := z.DirectClient()
		z.MustLock(dead.ReadWriteLock("orders").ReadLock(), holdfast.WithLease(2200*time.Millisecond))
		z.WantError("Close", dead.Close(), nil) // leaves the hold in Redis, as a crash does
		from := time.Now()
		w := z.StartSubscribedWaiter(z.OtherWrite)
		time.Sleep(2100 * time.Millisecond)
		z.MustUnlock(long)
		z.Await(fixture.Timeout, "the writer has the lock", w.Done)
		z.WantError("Lock", w.Err, nil)
		if took := w.At.Sub(from); took < 2190*time.Millisecond || took > 7100*time.Millisecond {
			t.Errorf("the writer: got the lock after %v, want 2.2s to 7.1s", took)
		}
	})
}

// Two readers have fixed leases of 500 ms and 2 s. The first is lost without affecting
// the second, and a writer acquires when the second expires.
func TestEachReadersLeaseExpiresIndependently(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t)
		short, err := z.Read.TryLock(z.Ctx(), 0, 500*time.Millisecond)
		z.WantError("Lock", err, nil)
		long, err := z.OtherRead.TryLock(z.Ctx(), 0, 2*time.Second)
		z.WantError("Lock", err, nil)
		from := time.Now()
		w := z.StartSubscribedWaiter(z.OtherWrite)
		z.Await(fixture.Timeout, "the shorter hold is lost", short.Done())
		z.WantError("Err", short.Err(), holdfast.ErrLost)
		z.WantError("the other reader", long.Err(), nil)
		z.Await(fixture.Timeout, "the writer has the lock", w.Done)
		z.WantError("Lock", w.Err, nil)
		if took := w.At.Sub(from); took < 1900*time.Millisecond || took > 2*time.Second+fixture.Slack {
			t.Errorf("the writer: got the lock after %v, want 2s", took)
		}
	})
}

// A Redisson reader's renewal shortens the TTL that all readers share. The Go reader
// restores it, so a writer stays out until the Go reader's fixed lease expires.
func TestAFixedReadLeaseSurvivesAShorterRedissonRenewal(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
		h, err := z.Read.TryLock(z.Ctx(), 0, 4*fixture.ShortLease)
		z.WantError("Lock", err, nil)
		z.Exec("PEXPIRE", "orders", fixture.ShortLease.Milliseconds()) // the Redisson reader's last renewal
		_, err = z.OtherWrite.TryLock(z.Ctx(), 2*fixture.ShortLease, 0)
		z.WantError("TryLock of the write lock during the read", err, holdfast.ErrNotAcquired)
		z.WantError("the reader", h.Err(), nil)
		z.Await(fixture.Timeout, "the reader's lease expires", h.Done())
		z.MustUnlock(z.MustLock(z.OtherWrite))
	})
}

// A Redisson reader's renewal shortens the TTL that all readers share, and that reader
// then dies. A connected Go reader with a long lease restores the TTL. A disconnected one
// reports ErrLost before a writer can acquire.
func TestALongReadLeaseIsRestoredOrLostAfterRedissonShortensIt(t *testing.T) {
	t.Parallel()
	const long = 5 * time.Minute
	for name, test := range map[string]struct {
		renewed, fixed, extended, maxHold time.Duration
	}{
		"renewed":                 {renewed: long},
		"fixed":                   {renewed: fixture.ShortLease, fixed: long},
		"fixed overrides renewed": {renewed: long, fixed: long},
		"extended":                {renewed: fixture.ShortLease, extended: long},
		"past its maximum":        {renewed: long, maxHold: time.Millisecond},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.NewReadWrite(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
			read := z.Client.ReadWriteLock("orders", holdfast.WithRenewedLease(test.renewed)).ReadLock()
			h := z.MustLock(read, holdfast.WithLease(test.fixed), holdfast.WithMaxHold(test.maxHold))
			if test.extended > 0 {
				z.WantError("Extend", h.Extend(z.Ctx(), test.extended), nil)
			}

			z.Exec("PEXPIRE", "orders", fixture.ShortLease.Milliseconds())
			time.Sleep(2 * fixture.ShortLease)
			if !z.Exists("orders") || h.Err() != nil {
				t.Fatalf("connected reader: got owners %v and error %v, want the lock held", z.Owners(), h.Err())
			}

			z.Proxy.BlackHole(true)
			time.Sleep(10 * time.Millisecond) // for a renewal in flight
			z.Exec("PEXPIRE", "orders", fixture.ShortLease.Milliseconds())
			z.MustLock(z.OtherWrite)
			z.WantError("disconnected reader when a writer enters", h.Err(), holdfast.ErrLost)
		})
	}
}

// A fixed read lease is confirmed periodically, which neither extends nor shortens it.
// The hold is lost 1% before the lease expires.
func TestLongFixedReadLeaseEndsOnTime(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
		h := z.MustLock(z.Read, holdfast.WithLease(4*time.Second))
		time.Sleep(3950 * time.Millisecond)
		z.WantError("before the margin of 1%", h.Err(), nil)
		time.Sleep(11 * time.Millisecond) // a confirmation at the last moment is trusted for up to 1 ms
		z.WantError("within the margin", h.Err(), holdfast.ErrLost)
	})
}

// A re-entry with a short lease neither renews the outer hold nor restores its TTL, so
// frequent re-entries must not delay the watchdog's renewal.
func TestShortReentriesDoNotPostponeRenewal(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
		for _, test := range []struct {
			lock  holdfast.Lock
			lease time.Duration
		}{{z.Lock, 0}, {z.Read, time.Minute}} {
			h := z.MustLock(test.lock, holdfast.WithLease(test.lease))
			z.Exec("PEXPIRE", "orders", fixture.ShortLease.Milliseconds())
			for range 8 {
				time.Sleep(fixture.ShortLease / 4)
				inner, err := test.lock.TryLock(h.Context(z.Ctx()), 0, fixture.ShortLease/10)
				if err != nil {
					t.Fatalf("re-entry of a hold with lease %v: got %v, want nil", test.lease, err)
				}
				z.MustUnlock(inner)
			}
			z.MustUnlock(h)
		}
	})
}
