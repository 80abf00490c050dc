package multilock

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/group"
	"github.com/holdfast-go/holdfast/internal/quorum"
	"github.com/holdfast-go/holdfast/locking"
)

// initQuorums creates an acquisition for each quorum lock and sorts them into an order
// that all callers share, as with the single locks. The caller must call finish.
func (a *acquisition) initQuorums(ctx context.Context) {
	a.refs.Store(1 + int32(len(a.multi.quorums)))
	rest := a.Claims[len(a.claims):]
	for _, l := range a.multi.quorums {
		n := len(l.Members())
		q := quorum.NewAcquisition(ctx, l.Group(), a.Call, rest[:n])
		q.EndClaims = a.unref
		a.quorums = append(a.quorums, q)
		rest = rest[n:]
	}
	slices.SortStableFunc(a.quorums, func(x, y *quorum.Acquisition) int {
		return sortedLocks(x.Group.Locks)[0].Compare(sortedLocks(y.Group.Locks)[0])
	})
}

// finish ends the call. The claims stay open until the outstanding acquires of its quorum
// locks have completed.
func (a *acquisition) finish() {
	for _, c := range a.claims {
		c.StopWaiting() // the next waiter must not have to wait for those acquires
	}
	for _, q := range a.quorums {
		q.Unref()
	}
	a.unref()
}

// unref drops one reference to the claims. The last one ends them.
func (a *acquisition) unref() {
	if a.refs.Add(-1) == 0 {
		a.End()
	}
}

// acquireQuorums tries the quorum locks in order. Each gets a single round, so that the
// members that are already held do not block other callers for long. If one gets no
// majority, acquireQuorums releases everything and pauses as that quorum lock would.
// retry then reports whether the caller should start again.
func (a *acquisition) acquireQuorums() (won []*group.Hold, retry bool, err error) {
	for _, q := range a.quorums {
		a.retry.LastAttempt = time.Now()
		res := q.Round()
		if res.Hold != nil {
			won = append(won, res.Hold)
			continue
		}
		deadline, hasDeadline := a.Wait.Deadline()
		// An interrupted round is less informative than the previous one.
		interrupted := a.Wait.Err() != nil || hasDeadline && !time.Now().Before(deadline)
		a.releaseAll(won)
		if res.Refused != nil {
			return nil, false, a.waitError(quorumError(q, res.Refused))
		}
		retry = q.WaitToRetry(res)
		if busy, lastErr := q.LastOutcome(); busy {
			a.retry.RecordBusy()
			a.nameBusy = q.NameBusyMembers
		} else {
			a.retry.RecordError(quorumError(q, lastErr), interrupted)
		}
		if !retry {
			err = a.waitError(nil)
		}
		return nil, retry, err
	}
	return won, false, nil
}

// quorumError wraps err with the quorum lock's name, unless err is nil or ErrClosed.
func quorumError(q *quorum.Acquisition, err error) error {
	if err == nil || errors.Is(err, locking.ErrClosed) {
		return err
	}
	return q.Group.MemberError(err)
}

// releaseAll releases everything that the call has acquired, in reverse order. If another
// round may follow, it waits for the replies. A quorum member whose acquire is still in
// flight is skipped, because its round releases it when the reply arrives.
func (a *acquisition) releaseAll(won []*group.Hold) {
	for _, h := range won {
		h.MarkEnded(locking.ErrUnlocked, true)
	}
	claims := slices.Clone(a.claims)
	for _, q := range a.quorums {
		for _, m := range q.Members {
			locked := m.TryLock()
			if !locked && slices.ContainsFunc(won, func(h *group.Hold) bool { return h.Has(m.Claim.Lock) }) {
				// The member has just joined the hold, so its round will not release it,
				// and is about to unlock the mutex.
				m.Lock()
				locked = true
			}
			if locked {
				defer m.Unlock()
				claims = append(claims, m.Claim)
			}
		}
	}
	if !a.SingleAttempt {
		engine.ReleaseUnused(a.Wait, claims)
		a.sortClaims()
		return
	}
	for _, c := range slices.Backward(claims) {
		c.ReleaseAsync()
	}
}
