package holding

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/tracing"
)

// A Hold is one acquisition of an owner: the thing that is unlocked. Its fields are guarded by its owner's mutex.
type Hold struct {
	owner   *Owner
	count   int
	renews  bool          // kept by the watchdog
	expired bool          // its time was over, and it is left to the lease that was asked for
	lease   time.Duration // that it is renewed for
	sent    time.Duration // from epoch on, the copy of its acquire that was answered
	limit   time.Duration // not renewed after this, from epoch on; 0: no limit
	kept    time.Time     // until when Redis has the lock for a lease that was asked for; zero: none was
	least   time.Duration // until when Redis is to have the lock, also after Unlock, from epoch on; 0: until that
	life    Lifecycle
}

var _ locking.Hold = (*Hold)(nil)

// epoch is when moments begin that are kept in 8 bytes.
var epoch = time.Now()

// Earlier tells of two holds of one lock whether the first had it before the second.
func AcquiredBefore(a, b locking.Hold) bool { return a.(*Hold).sent < b.(*Hold).sent }

// NewHold makes the hold that an acquisition of a lock asks for, once that was answered: of one that re-enters, that lock may have another lease than
// the owner's. It is a hold when the owner has admitted it. The owner must be reserved, or nobody else's yet.
func (o *Owner) NewHold(r *Resource, ask locking.Acquire) *Hold {
	h := &o.first
	if h.owner != nil {
		h = new(Hold)
	}
	*h = Hold{renews: ask.Lease == 0, lease: r.Lease}
	if ask.MaxHold > 0 {
		h.limit = time.Since(epoch) + ask.MaxHold
	}
	if ask.MinHold > 0 {
		h.least = time.Since(epoch) + ask.MinHold
	}
	return h
}

// Name is the lock's name.
func (h *Hold) Name() string { return h.owner.Name }

// Owner is the owner's id.
func (h *Hold) Owner() string { return h.owner.ID }

// Count is how many holds the owner had when this one began, this one too.
func (h *Hold) Count() int { return h.count }

// Token is the fencing token of a fenced lock's hold, otherwise 0.
func (h *Hold) Token() int64 { return h.owner.Token() }

// Answer is what the acquire was answered beside the count, see Owner.Answer.
func (h *Hold) AcquireData() []int64 { return h.owner.AcquireData }

// Trace gives the hold its span.
func (h *Hold) Trace(span tracing.Hold) { h.life.Trace(&h.owner.mu, span) }

// Err looks at the clock too: a hold is never reported as held outside of its
// trust window.
func (h *Hold) Err() error {
	_ = h.owner.EndCause()
	return h.life.Cause(&h.owner.mu)
}

// TrustedUntil is when the hold ends unless it is renewed before.
func (h *Hold) TrustedUntil() time.Time {
	h.owner.mu.Lock()
	defer h.owner.mu.Unlock()
	return h.owner.trusted
}

// Done is closed when the hold has ended.
func (h *Hold) Done() <-chan struct{} {
	_ = h.owner.EndCause()
	return h.life.Done(&h.owner.mu)
}

// Context returns a context that ends with the hold, and with which a Lock of the same lock re-enters.
func (h *Hold) Context(parent context.Context) context.Context {
	if parent == nil {
		parent = context.Background()
	}
	_ = h.owner.EndCause()
	return h.life.Context(&h.owner.mu, parent, h.AttachOwner(parent))
}

// Carry returns ctx with the owner: a Lock with it re-enters.
func (h *Hold) AttachOwner(ctx context.Context) context.Context {
	if h.owner.Token() != 0 {
		ctx = context.WithValue(ctx, FencedKey{}, h.AppendFenced(FencedOwners(ctx)))
	}
	return context.WithValue(ctx, h.owner.ContextKey, h.owner)
}

// OnEnd has told called with the hold and the cause once it has ended, at once if it has. Call it
// once, before anybody else has the hold.
func (h *Hold) OnEnd(told func(h MemberHold, cause error)) { h.life.OnEnd(&h.owner.mu, h, told) }

// Extend is a renewal with a lease of its own. Executed twice it does no harm,
// so it is sent until it is answered, ctx ends or the hold does.
func (h *Hold) Extend(ctx context.Context, lease time.Duration) error {
	if err := h.extend(ctx, lease); err != nil {
		return &locking.LockError{Op: "extend", Name: h.Name(), Err: err}
	}
	return nil
}

func (h *Hold) extend(ctx context.Context, lease time.Duration) error {
	if ctx == nil {
		return backend.ErrNilContext
	}
	if err := locking.CheckDuration("lease", lease); err != nil {
		return err
	}
	o := h.owner
	q := backend.RetryState{Backend: o.Backend, Lock: o.Name}
	for {
		if err := h.Err(); err != nil {
			return err
		}
		if ctx.Err() != nil {
			return backend.ContextError(ctx)
		}
		if !o.RecordLease(lease) {
			return h.Err() // who has the owner's id now may be another one, see handOver
		}
		q.LastTry = time.Now()
		x := o.Exec(ctx, backend.HookContext(ctx), nil, o.Driver.Renew(o.Key, o.ID, lease))
		v, err := renewal(x.Replies[0])
		switch {
		case err == nil && v[0] == StatusNotHeld:
			o.End(Lost)
			return h.Err()
		case err == nil:
			o.mu.Lock()
			if o.ended == nil {
				h.kept = later(h.kept, leaseEnd(time.Now(), lease))
				o.confirm(x.Sent, lease, lease)
			}
			o.mu.Unlock()
			return h.Err()
		case script.ClassOf(err) == script.Refused:
			return err
		}
		q.Stop = h.Done()
		if q.WaitToRetry(ctx, err) {
			continue
		}
		if err := h.Err(); err != nil && ctx.Err() == nil {
			return err
		}
		return backend.WithContextError(ctx, backend.PublicError(q.LastError(err)))
	}
}
