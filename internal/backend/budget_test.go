package backend

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// drain takes all tokens of b and returns their number.
func drain(b *budget) (n int) {
	for ; len(b.token()) > 0; n++ {
		<-b.token()
	}
	return n
}

// A budget starts full, regardless of other servers, and regains one token per
// refillInterval. After a long pause it has no more than budgetSize tokens.
func TestEachServerHasABudgetThatRefillsUpToItsSize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all budgets
		for _, step := range []struct {
			after  time.Duration
			server string
			want   int
		}{
			{0, "a", budgetSize},
			{0, "b", budgetSize},
			{refillInterval / 2, "a", 0},
			{refillInterval / 2, "a", 1},
			{time.Hour, "a", budgetSize},
		} {
			time.Sleep(step.after)
			if got := drain(all.of(step.server)); got != step.want {
				t.Errorf("server %s after another %v: got %d tokens, want %d", step.server, step.after, got, step.want)
			}
		}
	})
}

// With an empty budget, Exec sends no duplicate while a send is in flight, unless the
// operation is a renewal. A retry after all earlier sends have failed is free too.
func TestRetriesAndRenewalsNeedNoBudget(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name      string
		fault     faultproxy.Decision
		isRenewal bool
		wantReply bool
	}{
		{name: "a duplicate", fault: faultproxy.DropRequest},
		{name: "a duplicate of a renewal", fault: faultproxy.DropRequest, isRenewal: true, wantReply: true},
		{name: "a retry after a reset", fault: faultproxy.ResetBefore, wantReply: true},
	} {
		redistest.RunVirtual(t, test.name, func(t *testing.T) {
			b, _, proxy := newBackend(t)
			b.budgets.of("").tokens = nil // never yields a token

			op := incrementOp("orders")
			if test.isRenewal {
				op = b.Confirmer.Renewal(op)
			}
			proxy.OnNext("EVALSHA", test.fault)
			err := b.Exec(t.Context(), t.Context(), nil, op).Replies[0].Err
			if got := err == nil; got != test.wantReply {
				t.Errorf("got the error %v, want a reply: %v", err, test.wantReply)
			}
		})
	}
}
