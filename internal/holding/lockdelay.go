package holding

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/lockdelay"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/watchdog"
)

// This file keeps an exclusive lock for a moment after its work was interrupted, because the
// last write of that work may still take effect. Chubby and Consul call this a lock delay.
//
// The delay is a minimum hold time that counts from the end of the work, so the owner's last
// release moves the lock to a placeholder whose TTL is the rest of the delay (minhold.go). No
// client trusts the lock from that release until the placeholder is gone:
//
//   - If the reply is lost, the rollback repeats the move while the delay lasts, and releases
//     the owner afterwards. A duplicate finds the placeholder and changes nothing.
//   - A renewal that is still in flight does not find the owner, so it cannot raise the TTL.
//   - If the process is paused or killed, the placeholder expires.
//   - Otherwise the client releases the placeholder when the delay ends. That release
//     affects neither a later holder nor a later delay, however late it is; see package lockdelay.
//   - Close waits for that release unless the delay is long. An expiry would also delete data
//     that the application has meanwhile stored under the lock's name.
//   - Redisson sees an ordinary owner. The move wakes all its waiters, so they know when the
//     placeholder expires even if nobody is left to release it.
//
// A hold that is already lost gets no delay, because its lock is gone or is being released.

const (
	// placeholderMargin keeps the placeholder in Redis until its release arrives, so that the
	// release notifies the waiters.
	placeholderMargin = 10 * time.Millisecond
	// placeholderRetries is how long a failed release of the placeholder is repeated.
	placeholderRetries = 100 * time.Millisecond
	// maxAwaitedDelay is the longest delay for whose end Close waits.
	maxAwaitedDelay = time.Second
)

// DelayRelease implements WorkHold.
func (h *Hold) DelayRelease(delay time.Duration) {
	h.section.DelayLeave(delay)
	o := h.owner
	if !o.Resource.IsExclusive() {
		return
	}
	end := time.Now().Add(delay)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.endCause != nil {
		return
	}
	if o.minHold == nil || !time.Now().Before(o.minHold.until) {
		d := lockdelay.New(o.Resource.storedID(lockdelay.Owner))
		o.minHold = &minHold{passOn: o.Resource.PassOn, placeholderID: d.ID, delay: d}
	}
	if k := o.minHold; end.After(k.until) {
		k.until, k.isLockDelay = end, true
	}
}

// A delayDriver releases the placeholder of one lock delay, and not that of a later one.
type delayDriver struct {
	Driver
	delay *lockdelay.Delay
}

// Release implements Driver.
func (d delayDriver) Release(key, owner string, after int, publish string) script.Op {
	return d.delay.Guard(d.Driver.Release(key, owner, after, publish))
}

// A delayTimer releases a placeholder when the lock delay ends.
type delayTimer struct {
	placeholder *Owner
	entry       watchdog.Entry
	delaysClose bool
}

// scheduleDelayEnd starts the delayTimer once Redis has confirmed the move. o.mu must be held.
func (o *Owner) scheduleDelayEnd() {
	r := *o.Resource
	if r.HoldValue = ""; o.minHold.delay != nil {
		r.Driver = delayDriver{r.Driver, o.minHold.delay}
	}
	t := &delayTimer{placeholder: &Owner{
		Resource: &r, backend: o.backend, ID: o.minHold.placeholderID, lease: placeholderRetries,
	}}
	if t.delaysClose = time.Until(o.minHold.until) <= maxAwaitedDelay; t.delaysClose {
		o.backend.Background.Add()
	}
	watchdog.ScheduleTimer(o.backend.Watchdog, &t.entry, t, o.minHold.until)
}

// Fire implements watchdog.Timer.
func (t *delayTimer) Fire() {
	t.placeholder.StartRollback()
	if t.delaysClose {
		t.placeholder.backend.Background.Remove()
	}
}
