package holding

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

// A Lasting is a lock that somebody has, or waits for.
type Activity struct {
	Name  string // as the caller gave it
	Kind  string // the driver's
	Key   string
	Owner string // "" of one who waits in line, and has none yet
	Since time.Time
	Lease time.Duration // that it is renewed for, or was taken with; 0 of one who waits
	Waits bool

	Polling bool // see Resource.Polling
	Waiters int  // callers of this client that wait for it in line
}

// Lasting tells since when the owner has its lock; ok is false if it has none.
func (o *Owner) Activity() (l Activity, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ended != nil || len(o.holds) == 0 {
		return Activity{}, false
	}
	l = Activity{Name: o.Name, Kind: o.Driver.Kind(), Key: o.Key, Owner: o.ID, Since: epoch.Add(o.holds[0].sent), Lease: o.lease}
	l.Polling = o.Polling
	if o.wantsRenewal(time.Now()) {
		l.Lease = o.renewedFor()
	}
	return l, true
}

// Doubt asks Redis whether the owner still has the lock, as somebody says that it was freed by force. That word alone is never a loss. It is
// asked by a renewal for a millisecond, which lengthens nothing. What "gone" means is the same as with any other renewal.
func (o *Owner) VerifyHeld() {
	o.Sender.Start(o.Driver.Renew(o.Key, o.ID, time.Millisecond)).OnDone(func(c *script.Call) {
		v, err := renewal(c.Replies[0])
		if err != nil || v[0] != StatusNotHeld {
			return
		}
		if _, held := o.Activity(); held { // otherwise its own release was first
			o.Tracer.Renewal("lost")
			o.End(Lost)
		}
	})
}
