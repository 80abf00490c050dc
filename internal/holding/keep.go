package holding

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

// A keeping is for how long Redis is to have the lock of an owner, also after its last hold.
type minHold struct {
	until     time.Time
	successor string // the id that has it then
	passedOn  bool   // Redis has confirmed that
}

// keep has Redis keep the lock until then at least. Under o.mu.
func (o *Owner) keep(until time.Time) {
	if o.keeping == nil {
		o.keeping = &minHold{}
	}
	o.keeping.until = later(o.keeping.until, until)
}

// KeepFor has Redis keep the lock for at least that long from now, whatever becomes of the owner.
func (o *Owner) SetMinHold(least time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.keep(time.Now().Add(least))
}

// last is what an owner without holds sends last. It frees the lock; or, while Redis is to keep that, passes it on to an id that nobody
// trusts, renews or undoes. Once Redis has confirmed that, releases go out again, for acquires that may still arrive: they cannot touch
// that id. (If such an acquire and a copy of this come late, one after the other, the lock is kept once more, for no longer than that
// time.)
func (o *Owner) last(publish string) script.Op {
	o.mu.Lock()
	defer o.mu.Unlock()
	if k := o.keeping; k != nil && !k.passedOn {
		if rest := time.Until(k.until); rest > 0 {
			if k.successor == "" {
				k.successor = o.NewOwner(0).ID // it is never more than that
			}
			return o.Driver.(TransferDriver).PassOn(o.Key, o.ID, k.successor, rest, false, publish)
		}
	}
	return o.Driver.Release(o.Key, o.ID, 0, publish)
}

// heardLast takes note of an answer that says that the lock was passed on.
func (o *Owner) heardLast(v []int64) {
	if v[0] != StatusOK || v[1] != PassedOn {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.keeping != nil { // a gift's owner has none
		o.keeping.passedOn = true
	}
}
