package waitline

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func joinRequest(qs *Queues[*int], key string, r Request[*int]) *Waiter[*int] {
	w, _ := qs.Join(Name{Key: key}, r)
	qs.MarkWaiting(w)
	return w
}

var cancelable = Request[*int]{Cancelable: true}

// afterTimeout returns queues in which a request has just timed out after a second.
func afterTimeout() *Queues[*int] {
	qs := new(Queues[*int])
	w := joinRequest(qs, "orders", cancelable)
	time.Sleep(time.Second)
	qs.RecordTimeout(w)
	qs.Leave(w)
	return qs
}

func TestOnlyAWaiterAtRiskYields(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		head, next      Request[*int]
		joinsAfter, age time.Duration
		yields          bool
	}{
		"at risk":             {cancelable, cancelable, 0, 600 * ms, true},
		"young":               {cancelable, cancelable, 0, 400 * ms, false},
		"patient":             {cancelable, cancelable, 0, 1200 * ms, false},
		"cannot be canceled":  {Request[*int]{}, cancelable, 0, 600 * ms, false},
		"the rule has ended":  {cancelable, cancelable, 1100 * ms, 600 * ms, false},
		"the next is larger":  {cancelable, Request[*int]{Demand: 2}, 0, 600 * ms, false},
		"the next is old too": {cancelable, Request[*int]{EarlierWait: 600 * ms}, 0, 600 * ms, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			qs := afterTimeout()
			time.Sleep(c.joinsAfter)
			head := joinRequest(qs, "orders", c.head)
			time.Sleep(c.age)
			next := joinRequest(qs, "orders", c.next)
			if got := qs.Yield(head) == Follower; got != c.yields || (len(next.Promoted) == 1) != c.yields {
				t.Errorf("%s: got yielded %t with %d wake-ups, want %t", name, got, len(next.Promoted), c.yields)
			}
		})
	}
}

func TestAWaiterThatYieldsReturnsToItsPosition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		qs := afterTimeout()
		waiters := []*Waiter[*int]{joinRequest(qs, "orders", cancelable), joinRequest(qs, "orders", cancelable)}
		q := waiters[0].Queue
		for range 2 {
			time.Sleep(600 * time.Millisecond)
			waiters = append(waiters, joinRequest(qs, "orders", cancelable))
			qs.Yield(q.waiters.Front())
		}
		var got []int
		for w := q.waiters.Front(); w != nil; w = q.waiters.Front() {
			got = append(got, slices.Index(waiters, w))
			qs.Leave(w)
		}
		if want := []int{3, 0, 1, 2}; !slices.Equal(got, want) {
			t.Errorf("got the order %v, want %v", got, want)
		}
	})
}

func TestTheNewestAreAdmittedBeforeAWaiterAtRisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		qs := afterTimeout()
		head, old := joinRequest(qs, "orders", cancelable), joinRequest(qs, "orders", cancelable)
		time.Sleep(600 * time.Millisecond)
		newest, room := joinRequest(qs, "orders", cancelable), 1
		qs.Admit(head, true, func(int, time.Time) bool { room--; return room >= 0 })
		if got, want := []Role{qs.RoleOf(old), qs.RoleOf(newest)}, []Role{Follower, Admitted}; !slices.Equal(got, want) {
			t.Errorf("got the roles %v, want %v", got, want)
		}
	})
}

func TestOverloadsAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		qs := new(Queues[*int])
		for i := range 10000 {
			w := joinRequest(qs, fmt.Sprint(i), cancelable)
			time.Sleep(time.Second)
			qs.RecordTimeout(w)
			qs.Leave(w)
		}
		if got := len(qs.overloads.byName); got > 2*overloadMemory {
			t.Errorf("got %d remembered names, want at most %d", got, 2*overloadMemory)
		}
	})
}
