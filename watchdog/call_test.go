package watchdog

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

// An opLease sends a fixed operation and counts the replies that it receives.
type opLease struct {
	entry     Entry
	op        script.Op
	onRenewal func()
	replies   int
}

func (l *opLease) Renewal() script.Op {
	if l.onRenewal != nil {
		l.onRenewal()
	}
	return l.op
}

func (l *opLease) Renewed(script.Reply, time.Time) { l.replies++ }
func (l *opLease) Lapsed()                         {}

// An operation and its retry are still unsent when their lease is rescheduled or removed.
// The retry then expires, and the first send only if it has Upkeep priority and another
// caller removed the lease. An operation's own Expired function still applies. The lease
// gets no error from an obsolete retry, and none at all once it is removed.
func TestUnsentOperationsExpireOnceTheyAreObsolete(t *testing.T) {
	put := func(w *Watchdog, l *opLease) { w.Put(&l.entry, l, Schedule{Deadline: time.Now().Add(time.Hour)}) }
	remove := func(w *Watchdog, l *opLease) { w.Remove(&l.entry) }
	for _, test := range []struct {
		name            string
		op              script.Op
		inRenewal, then func(*Watchdog, *opLease)
		want            []bool // whether the first attempt and the retry have expired
		wantErrors      int    // how many of their errors the lease receives
	}{
		{name: "unanswered", want: []bool{false, false}, wantErrors: 2},
		{name: "rescheduled", then: put, want: []bool{false, true}, wantErrors: 1},
		{name: "removed", then: remove, want: []bool{false, true}},
		{name: "rescheduled upkeep", op: script.Op{Priority: script.Upkeep}, then: put, want: []bool{false, true}, wantErrors: 1},
		{name: "removed upkeep", op: script.Op{Priority: script.Upkeep}, then: remove, want: []bool{true, true}},
		{name: "upkeep that removes itself", op: script.Op{Priority: script.Upkeep}, inRenewal: remove, want: []bool{false}},
		{name: "its own expiry", op: script.Op{Expired: func() bool { return true }}, want: []bool{true, true}, wantErrors: 2},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var ops []script.Op
				var replies []func([]script.Reply, time.Time)
				w := New(func(call []script.Op, reply func([]script.Reply, time.Time)) func(time.Duration) bool {
					ops, replies = append(ops, call...), append(replies, reply)
					return func(time.Duration) bool { return false }
				}, shard)
				defer w.Close()
				l := &opLease{op: test.op}
				l.op.Keys = []string{"orders"}
				if test.inRenewal != nil {
					l.onRenewal = func() { test.inRenewal(w, l) }
				}
				w.Put(&l.entry, l, Schedule{RenewAt: time.Now(), Retry: time.Second, Deadline: time.Now().Add(time.Hour)})
				time.Sleep(1500 * time.Millisecond)
				synctest.Wait()
				if test.then != nil {
					test.then(w, l)
				}

				var got []bool
				for i, op := range ops {
					got = append(got, op.Expired != nil && op.Expired())
					replies[i]([]script.Reply{{Err: script.ErrExpired}}, time.Now())
				}
				if !slices.Equal(got, test.want) || l.replies != test.wantErrors {
					t.Errorf("got expired %v and %d errors, want %v and %d", got, l.replies, test.want, test.wantErrors)
				}
			})
		})
	}
}
