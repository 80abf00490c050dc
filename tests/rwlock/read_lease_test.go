package rwlock

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A Redisson reader's renewal sets the TTL that all readers share to its own watchdog
// timeout. If that reader is then killed, only the Go reader can restore the TTL.
func TestLongReadLeaseAlongsideRedisson(t *testing.T) {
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

func TestLongFixedReadLeaseEndsOnTime(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
		h := z.MustLock(z.Read, holdfast.WithLease(4*time.Second))
		time.Sleep(3950 * time.Millisecond)
		z.WantError("before the margin of 1 %", h.Err(), nil)
		time.Sleep(10 * time.Millisecond)
		z.WantError("within the margin", h.Err(), holdfast.ErrLost)
	})
}

// A re-entry with a short lease neither renews the outer hold nor restores its TTL.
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
