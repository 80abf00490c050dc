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
	w.MarkWaiting()
	return w
}

var cancelable = Request[*int]{Cancelable: true}

// takeTurns lets n requests wait for the given time, and ends each of their turns in one way.
func takeTurns(qs *Queues[*int], n int, wait time.Duration, turn Turn) {
	waiters := make([]*Waiter[*int], n)
	for i := range waiters {
		waiters[i] = joinRequest(qs, "orders", cancelable)
	}
	time.Sleep(wait)
	for _, w := range waiters {
		w.Leave()
		w.RecordTurn(turn, 0)
	}
}

// afterWastedTurns returns queues in which holders have just timed out after a second.
func afterWastedTurns() *Queues[*int] {
	qs := new(Queues[*int])
	takeTurns(qs, 2, time.Second, TimedOut)
	return qs
}

func TestOnlyWastedTurnsStartTheRule(t *testing.T) {
	type step func(*Queues[*int])
	turns := func(n int, turn Turn) step {
		return func(qs *Queues[*int]) { takeTurns(qs, n, time.Second, turn) }
	}
	timeout := func(canceled bool) step {
		return func(qs *Queues[*int]) {
			w := joinRequest(qs, "orders", cancelable)
			time.Sleep(time.Second)
			w.RecordTimeout(canceled)
			w.Leave()
		}
	}
	outlive := func(qs *Queues[*int]) { takeTurns(qs, 1, 1200*time.Millisecond, Canceled) }
	stay := func(qs *Queues[*int]) { joinRequest(qs, "orders", cancelable) }
	rest := func(*Queues[*int]) { time.Sleep(time.Minute) }
	canceled := turns(2, Canceled)
	detached := func(qs *Queues[*int]) {
		w := joinRequest(qs, "orders", Request[*int]{Cancelable: true, Detached: true})
		time.Sleep(time.Second)
		w.Leave()
		w.RecordTurn(TimedOut, 0)
	}
	for name, c := range map[string]struct {
		steps  []step
		starts bool
	}{
		"timeouts in the queue":    {[]step{timeout(false), timeout(true), timeout(false)}, false},
		"one wasted turn":          {[]step{turns(1, TimedOut)}, false},
		"one after many timeouts":  {append(slices.Repeat([]step{timeout(false)}, 4), turns(1, TimedOut)), true},
		"one of detached work":     {[]step{detached}, true},
		"two wasted turns":         {[]step{turns(1, TimedOut), turns(1, TimedOut)}, true},
		"two, far apart":           {[]step{turns(1, TimedOut), rest, turns(1, TimedOut)}, false},
		"a standing queue":         {[]step{stay, turns(20, Completed), turns(4, TimedOut)}, false},
		"its credit is spent":      {[]step{stay, turns(20, Completed), turns(7, TimedOut)}, true},
		"the queue was empty":      {[]step{timeout(false), turns(20, Completed), turns(2, TimedOut)}, true},
		"callers cancel":           {[]step{turns(9, CanceledByCaller)}, false},
		"waiters are canceled too": {[]step{timeout(true), turns(2, CanceledByCaller)}, true},
		"holders are canceled":     {[]step{canceled}, true},
		"that proves routine":      {[]step{canceled, outlive, canceled}, false},
		"then deadlines pass":      {[]step{canceled, outlive, turns(2, TimedOut)}, true},
		"then a waiter times out":  {[]step{canceled, outlive, timeout(true), canceled}, true},
		"a queue remembers that":   {[]step{stay, canceled, outlive, rest, canceled}, false},
		"then it is forgotten":     {[]step{canceled, outlive, rest, canceled}, true},
		"one patient caller":       {[]step{timeout(true), canceled, outlive, canceled}, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			qs := new(Queues[*int])
			for _, step := range c.steps {
				step(qs)
			}
			w := joinRequest(qs, "orders", cancelable)
			time.Sleep(800 * time.Millisecond)
			if got := w.Queue.atRisk(w); got != c.starts {
				t.Errorf("%s: got at risk %t, want %t", name, got, c.starts)
			}
		})
	}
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
			qs := afterWastedTurns()
			time.Sleep(c.joinsAfter)
			head := joinRequest(qs, "orders", c.head)
			time.Sleep(c.age)
			next := joinRequest(qs, "orders", c.next)
			if got := head.Yield() == Follower; got != c.yields || (len(next.Promoted) == 1) != c.yields {
				t.Errorf("%s: got yielded %t with %d wake-ups, want %t", name, got, len(next.Promoted), c.yields)
			}
		})
	}
}

func TestAWaiterThatYieldsReturnsToItsPosition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		qs := afterWastedTurns()
		waiters := []*Waiter[*int]{joinRequest(qs, "orders", cancelable), joinRequest(qs, "orders", cancelable)}
		q := waiters[0].Queue
		for range 2 {
			time.Sleep(600 * time.Millisecond)
			waiters = append(waiters, joinRequest(qs, "orders", cancelable))
			q.waiters.Front().Yield()
		}
		var got []int
		for w := q.waiters.Front(); w != nil; w = q.waiters.Front() {
			got = append(got, slices.Index(waiters, w))
			w.Leave()
		}
		if want := []int{3, 0, 1, 2}; !slices.Equal(got, want) {
			t.Errorf("got the order %v, want %v", got, want)
		}
	})
}

func TestTheNewestAreAdmittedBeforeAWaiterAtRisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		qs := afterWastedTurns()
		head, old := joinRequest(qs, "orders", cancelable), joinRequest(qs, "orders", cancelable)
		time.Sleep(600 * time.Millisecond)
		newest, room := joinRequest(qs, "orders", cancelable), 1
		head.Admit(true, func(int, time.Time) bool { room--; return room >= 0 })
		if got, want := []Role{old.Role(), newest.Role()}, []Role{Follower, Admitted}; !slices.Equal(got, want) {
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
			w.RecordTimeout(false)
			w.Leave()
		}
		if got := len(qs.overloads.byName); got > 2*overloadMemory {
			t.Errorf("got %d remembered names, want at most %d", got, 2*overloadMemory)
		}
	})
}
