package quorum

import (
	"context"
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/engine"
)

// newSingleMemberAcquisition returns the acquisition of a quorum lock with one server.
func newSingleMemberAcquisition(t *testing.T) *Acquisition {
	r, v := newRound(t)
	a := r.a
	a.ctx, a.Members, a.Majority = t.Context(), []*Member{v.Member}, 1
	return a
}

// A round times out just before the wait ends. A multi lock's error must still name the
// member that the previous round found busy.
func TestAnInterruptedRoundKeepsTheBusyMembers(t *testing.T) {
	a := newSingleMemberAcquisition(t)
	a.record(Result{busy: []*engine.Claim{a.Members[0].Claim}})
	a.record(Result{errs: []error{backend.ErrNoReply}})
	if err := a.NameBusyMembers(a.BusyError()); !strings.Contains(err.Error(), `member "orders"`) {
		t.Errorf("got %q, want the busy member named", err)
	}
}

// A multi lock may interrupt its wait for a quorum member, and later try that member in a
// round. That round must not be cut short.
func TestAnInterruptedRunDoesNotEndTheCallsWait(t *testing.T) {
	a := newSingleMemberAcquisition(t)
	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := a.Run(interrupted, "orders"); err == nil {
		t.Fatal("Run: got a hold, want an error")
	}
	if err := a.wait.Err(); err != nil {
		t.Errorf("the wait of later rounds: got %v, want it to continue", err)
	}
}
