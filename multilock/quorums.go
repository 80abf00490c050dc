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

// begin begins the acquisition of each quorum lock of a multi lock. They are acquired after the others, in an order that
// is common to all, as the others are. leave must follow.
func (a *acquisition) begin(ctx context.Context) {
	a.users.Store(1 + int32(len(a.multi.quorums)))
	rest := a.Claims[len(a.claims):]
	for _, l := range a.multi.quorums {
		n := len(l.Members())
		q := quorum.NewAcquisition(ctx, l.Group(), a.Call, rest[:n])
		q.EndClaims = a.done
		a.quorums = append(a.quorums, q)
		rest = rest[n:]
	}
	slices.SortStableFunc(a.quorums, func(x, y *quorum.Acquisition) int {
		return inOrder(x.Group.Locks)[0].Compare(inOrder(y.Group.Locks)[0])
	})
}

// leave ends the call, but not what is still on its way to a server of a quorum lock's.
func (a *acquisition) leave() {
	for _, c := range a.claims {
		c.StopWaiting() // whoever is next waits for none of these
	}
	for _, q := range a.quorums {
		q.Unref()
	}
	a.done()
}

// done is called by all that use the claims when they do not any more.
func (a *acquisition) done() {
	if a.users.Add(-1) == 0 {
		a.End()
	}
}

// acquireQuorums asks for the quorum locks, one after the other. Each of
// them is tried once, so that nobody waits for long for the locks that are held meanwhile. If one has no
// majority, everything is given back, and the pause is that of the quorum lock: again, it is time to begin anew.
func (a *acquisition) acquireQuorums() (won []*group.Hold, again bool, err error) {
	for _, q := range a.quorums {
		a.inquiry.LastTry = time.Now()
		res := q.Round()
		if res.Hold != nil {
			won = append(won, res.Hold)
			continue
		}
		deadline, has := a.Wait.Deadline()
		cut := a.Wait.Err() != nil || has && !time.Now().Before(deadline) // then it tells less than what was before
		a.giveBack(won)
		if res.Refused != nil {
			return nil, false, a.over(named(q, res.Refused))
		}
		again = q.WaitToRetry(res)
		if busy, refusal := q.LastOutcome(); busy {
			a.inquiry.RecordBusy()
		} else {
			a.inquiry.RecordError(named(q, refusal), cut)
		}
		if !again {
			err = a.over(nil)
		}
		return nil, again, err
	}
	return won, false, nil
}

// named says which of a multi lock's quorum locks an error is about.
func named(q *quorum.Acquisition, err error) error {
	if err == nil || errors.Is(err, locking.ErrClosed) {
		return err
	}
	return q.Group.MemberError(err)
}

// giveBack gives back what was won, the last one first, and waits for the answers if it will be asked for
// again. What is still on its way is given back when it arrives.
func (a *acquisition) giveBack(won []*group.Hold) {
	for _, h := range won {
		h.MarkEnded(locking.ErrUnlocked, true)
	}
	claims := slices.Clone(a.claims)
	for _, q := range a.quorums {
		for _, m := range q.Members {
			mine := m.TryLock()
			if !mine && slices.ContainsFunc(won, func(h *group.Hold) bool { return h.Has(m.Claim.Lock) }) {
				m.Lock() // a late member has just joined: it is let go in a moment
				mine = true
			}
			if mine {
				defer m.Unlock()
				claims = append(claims, m.Claim)
			}
		}
	}
	if !a.SingleAttempt {
		engine.ReleaseUnused(a.Wait, claims)
		a.resort()
		return
	}
	for _, c := range slices.Backward(claims) {
		c.ReleaseAsync()
	}
}
