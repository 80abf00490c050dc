package tests

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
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
		"fixed":                   {renewed: shortLease, fixed: long},
		"fixed overrides renewed": {renewed: long, fixed: long},
		"extended":                {renewed: shortLease, extended: long},
		"past its maximum":        {renewed: long, maxHold: time.Millisecond},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := newRW(t, holdfast.WithWatchdogTimeout(shortLease))
			read := z.client.ReadWriteLock("orders", holdfast.WithRenewedLease(test.renewed)).ReadLock()
			h := z.mustLock(read, holdfast.WithLease(test.fixed), holdfast.WithMaxHold(test.maxHold))
			if test.extended > 0 {
				z.want("Extend", h.Extend(z.ctx(), test.extended), nil)
			}

			z.redis("PEXPIRE", "orders", shortLease.Milliseconds())
			time.Sleep(2 * shortLease)
			if !z.exists("orders") || h.Err() != nil {
				t.Fatalf("connected reader: got owners %v and error %v, want the lock held", z.fields(), h.Err())
			}

			z.proxy.BlackHole(true)
			time.Sleep(10 * time.Millisecond) // for a renewal in flight
			z.redis("PEXPIRE", "orders", shortLease.Milliseconds())
			z.mustLock(z.otherWrite)
			z.want("disconnected reader when a writer enters", h.Err(), holdfast.ErrLost)
		})
	}
}

func TestLongFixedReadLeaseEndsOnTime(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newRW(t, holdfast.WithWatchdogTimeout(shortLease))
		h := z.mustLock(z.read, holdfast.WithLease(4*time.Second))
		time.Sleep(3950 * time.Millisecond)
		z.want("before the margin of 1 %", h.Err(), nil)
		time.Sleep(10 * time.Millisecond)
		z.want("within the margin", h.Err(), holdfast.ErrLost)
	})
}

// A re-entry with a short lease neither renews the outer hold nor restores its TTL.
func TestShortReentriesDoNotPostponeRenewal(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newRW(t, holdfast.WithWatchdogTimeout(shortLease))
		for _, test := range []struct {
			lock  holdfast.Lock
			lease time.Duration
		}{{z.lock, 0}, {z.read, time.Minute}} {
			h := z.mustLock(test.lock, holdfast.WithLease(test.lease))
			z.redis("PEXPIRE", "orders", shortLease.Milliseconds())
			for range 8 {
				time.Sleep(shortLease / 4)
				inner, err := test.lock.TryLock(h.Context(z.ctx()), 0, shortLease/10)
				if err != nil {
					t.Fatalf("re-entry of a hold with lease %v: got %v, want nil", test.lease, err)
				}
				z.mustUnlock(inner)
			}
			z.mustUnlock(h)
		}
	})
}
