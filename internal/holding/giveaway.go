package holding

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/locking"
)

// errNotSingle is why a hold cannot be given away.
var errNotSingle = errors.New("holdfast: cannot transfer a reentered lock; unlock the owner's other holds first")

// GiveAway ends the hold and gives the lock to an id that nobody trusts, until somebody takes it up (Driver.TakeUp). It is kept there
// for at least that lease; 0 is the one that the owner had. It returns the id, and for how long the lock is to be kept in any case.
//
// Who may trust the lock: the hold, until it has ended; nobody, while the id has the lock; and then whoever takes it up, from
// his answer on. The id leaves this function only after the hold has ended. Without an answer it does not leave: undoGift.
// Copies of PassOn that come late find no owner, and change nothing. But where a copy of the acquire may come late too, and take the lock
// again for the owner, they would give that to the id once more: there PassOn is sent once (transferOnce).
func (h *Hold) GiveAway(ctx context.Context, lease time.Duration) (id string, least time.Duration, err error) {
	o := h.owner
	if _, passes := o.Driver.(TransferDriver); !passes {
		return "", 0, fmt.Errorf("holdfast: GiveAway does not support %s locks", o.Driver.Kind())
	}
	if lease == 0 {
		o.mu.Lock()
		lease = o.lease
		o.mu.Unlock()
	}
	r := release{h: h, heir: o.NewOwner(lease)}
	limit := time.Now().Add(unlockLimit)
	limited, cancel := context.WithDeadline(ctx, limit)
	defer cancel()
	var trusted time.Time
	for {
		free, err := r.beginGift(&trusted)
		if err != nil {
			return "", 0, err
		}
		if free == nil {
			break
		}
		select {
		case <-free:
		case <-limited.Done():
			return "", 0, backend.WithContextError(ctx, backend.PublicError(backend.ErrNoReply))
		}
	}
	defer h.life.EndUnlock(&o.mu)
	if o.Tracer != nil {
		span := o.Tracer.Release(ctx, o.Driver.Kind(), o.Name, o.ID)
		defer func() { span.End(err) }()
	}
	// After the window the lock might have been somebody else's meanwhile.
	p := unlockDeadline{ctx: ctx, until: limit, waited: true}
	p.atMost(trusted)
	err = r.end(r.send(&p))
	_ = h.life.Cause(&o.mu) // whoever has ended the hold, its contexts have ended too
	if err != nil {
		return "", 0, backend.WithContextError(ctx, backend.PublicError(err))
	}
	if k := r.heir.keeping; k != nil {
		least = max(0, time.Until(k.until))
	}
	return r.heir.ID, least, nil
}

// beginGift is begin for a hold that is given away, if it is its owner's only one. No Unlock has begun then, nor does one any more. An
// error leaves everything as it is.
func (r *release) beginGift(trusted *time.Time) (free <-chan struct{}, err error) {
	h, o := r.h, r.h.owner
	if err := h.Err(); err != nil {
		return nil, err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case h.life.Err != nil: // a moment ago
		return nil, h.life.Err
	case len(o.holds) != 1 || o.holds[0] != h:
		return nil, errNotSingle
	}
	if free := o.reserve(); free != nil {
		return free, nil
	}
	if !h.life.unlock.CompareAndSwap(locked, unlocking) {
		o.unreserve()
		return nil, locking.ErrUnlocked
	}
	r.called, r.inside, *trusted = true, true, o.trusted
	r.takeOut()
	r.once = len(o.late) > 0
	if o.keeping != nil {
		r.heir.keep(o.keeping.until)
	}
	o.leaving, o.giving = h, true
	return nil, nil
}

// transferPatience is how long transferOnce waits for a reply before it queries the
// outcome. It leaves most of unlockLimit for the queries.
const transferPatience = unlockLimit / 3

// transferOnce sends at most one PassOn. If the reply is lost, it queries whether the heir
// has the lock, with a renewal of 1 ms that is safe to duplicate.
//
// Only that PassOn can have given the lock to the heir. So if the heir has it, nothing is
// left in flight that could make the id valid again after it was taken up. If the heir does
// not, the PassOn may still arrive: the exchange fails, and the id is never revealed.
func (r *release) transferOnce(ctx context.Context) backend.Result {
	o, seen := r.h.owner, backend.HookContext(ctx)
	limited, cancel := context.WithTimeout(ctx, transferPatience)
	defer cancel()
	x := o.ExecOnce(limited, seen, nil, true, r.op())
	if len(x.Unconfirmed) == 0 {
		return x
	}
	transfer := x.Unconfirmed[0]
	for {
		// Stop querying when a merely slow reply arrives.
		pending := transfer.Call.Done
		if backend.IsDone(transfer.Call) {
			pending = nil
		}
		query := o.Exec(ctx, seen, pending, o.Driver.Renew(o.Key, r.heir.ID, time.Millisecond))
		v, err := renewal(query.Replies[0])
		if err == nil && v[0] == StatusOK {
			return query
		}
		if transfer.HasOutcome() || err == nil && pending == nil || !o.Sleep(ctx, answerPause, nil) {
			return backend.Collect(transfer.Call)
		}
	}
}

// undoGift frees a lock of which nobody knows whether the heir has it. The owner's release comes first: were it the other way
// round, a PassOn that is late would come between them, and leave the lock to the heir for a lease.
func (o *Owner) undoGift(heir *Owner) { o.undoAnew(o.takeLate(), heir) }
