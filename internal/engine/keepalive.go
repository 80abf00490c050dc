package engine

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/watchdog"
)

// keepAliveInterval is less than a third of the minimum of WithIdleExpiry. It does not
// grow with the idle time, because a client with a shorter one may shorten the TTL.
const keepAliveInterval = 3 * time.Second

// KeepAlive sends op periodically until stop is called. A call that waits for permits
// uses it to keep the semaphore from expiring. Nothing is sent during the first second.
func KeepAlive(l *Lock, op script.Op) (stop func()) {
	if l.err != nil {
		return func() {}
	}
	k, now := &keepAlive{op: op}, time.Now()
	// The lease never reschedules itself, so the watchdog repeats it at the retry interval.
	l.engine.Watchdog.Put(&k.entry, k, watchdog.Schedule{
		RenewAt:  l.engine.alignRenewal(now.Add(2*time.Second), time.Second),
		Retry:    keepAliveInterval,
		Deadline: now.Add(locking.MaxDuration),
	})
	return func() { l.engine.Watchdog.Remove(&k.entry) }
}

// A keepAlive implements [watchdog.Lease]. It ignores replies, because the waiter's own
// attempts report errors.
type keepAlive struct {
	op    script.Op
	entry watchdog.Entry
}

func (k *keepAlive) Renewal() script.Op            { return k.op }
func (*keepAlive) Renewed(script.Reply, time.Time) {}
func (*keepAlive) Lapsed()                         {}
