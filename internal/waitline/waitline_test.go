package waitline

import (
	"runtime"
	"slices"
	"testing"
	"time"
	"weak"

	"pgregory.net/rapid"
)

var orders = Name{Key: "orders"}

// acceptor accepts every handoff.
type acceptor struct{}

func (acceptor) AcceptHandoff(previous int) int { return previous }

// sleeping is the state of a head that has found the lock busy.
type sleeping struct{}

func (sleeping) Sleeps() bool { return true }

// A caller is a waiter together with what its goroutine would know.
type caller struct {
	*Waiter[int]
	role      Role
	handedOff bool
}

// refresh updates the role as a Follower does: only after a signal.
func (c *caller) refresh(qs *Queues[int]) {
	if c.role != Follower {
		return
	}
	select {
	case <-c.Promoted:
		c.role = c.Waiter.Role()
	default:
	}
}

// receiveHandoff checks that the caller learns of a handoff exactly once.
func (c *caller) receiveHandoff(t *rapid.T, started bool) {
	if started != c.handedOff {
		t.Fatalf("got a started handoff: %v, want %v", started, c.handedOff)
	}
	if started {
		<-c.Handoff
	}
	if c.handedOff = false; len(c.Handoff) > 0 {
		t.Fatal("got a second hold, want one")
	}
}

// In any order of operations, each queue is in FIFO order with demands that never
// decrease, its first waiter is awake, and only the head receives handoffs. The head
// learns of each handoff exactly once, and gets none after DisableHandoff. Leave reports
// whether the caller was the last, and no empty queue remains.
func TestQueuesNeverForgetAWaiter(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var qs Queues[int]
		var callers []*caller // in the order of joining
		pick := func(t *rapid.T, roles ...Role) *caller {
			matching := slices.DeleteFunc(slices.Clone(callers), func(c *caller) bool { return !slices.Contains(roles, c.role) })
			if len(matching) == 0 {
				t.Skip("no caller has the role")
			}
			return matching[rapid.IntRange(0, len(matching)-1).Draw(t, "caller")]
		}
		t.Repeat(map[string]func(*rapid.T){
			"join": func(t *rapid.T) {
				name := Name{Key: "orders", Side: rapid.SampledFrom([]Side{"read", "write"}).Draw(t, "side")}
				c := new(caller)
				c.Waiter, c.role = qs.Join(name, Request[int]{
					Demand: rapid.IntRange(1, 3).Draw(t, "demand"), Opens: rapid.Bool().Draw(t, "opens"), Successor: acceptor{},
				})
				callers = append(callers, c)
			},
			"sleep": func(t *rapid.T) {
				c := pick(t, Head)
				c.Waiter.EnableHandoff()
				c.Queue.State = sleeping{}
			},
			"hand off": func(t *rapid.T) {
				c, hold := pick(t, Head), rapid.IntRange(0, 1).Draw(t, "hold")
				enabled := qs.AcceptsHandoff(c.Queue.name)
				if accepted := qs.HandOff(c.Queue.name, hold); accepted != (enabled && hold != 0) || enabled && c.handedOff {
					t.Fatalf("got accepted %v with enabled %v, hold %d and an earlier handoff %v", accepted, enabled, hold, c.handedOff)
				}
				c.handedOff = c.handedOff || enabled // a failed handoff wakes the head too
			},
			"wake": func(t *rapid.T) {
				c := pick(t, Head)
				c.receiveHandoff(t, c.Waiter.DisableHandoff())
				if qs.HandOff(c.Queue.name, 1) {
					t.Fatal("got a handoff after DisableHandoff, want none")
				}
			},
			"admit": func(t *rapid.T) {
				room := rapid.IntRange(0, 6).Draw(t, "room")
				pick(t, Head).Admit(rapid.Bool().Draw(t, "open"), func(demand int, _ time.Time) bool {
					room -= demand
					return room >= 0
				})
			},
			"fail": func(t *rapid.T) {
				c := pick(t, Head, Admitted)
				c.role = c.Waiter.Demote()
			},
			"leave": func(t *rapid.T) {
				c := pick(t, Follower, Admitted, Head)
				callers = slices.DeleteFunc(callers, func(other *caller) bool { return other == c })
				started, last := c.Waiter.Leave()
				c.receiveHandoff(t, started)
				if want := !slices.ContainsFunc(callers, func(other *caller) bool { return other.Queue == c.Queue }); last != want {
					t.Fatalf("got last %v, want %v", last, want)
				}
			},
			"": func(t *rapid.T) {
				previous := map[*Queue[int]]*caller{}
				for _, c := range callers {
					c.refresh(&qs)
					switch ahead := previous[c.Queue]; {
					case ahead == nil && c.role == Follower:
						t.Fatal("got a sleeping first waiter, want it promoted")
					case ahead != nil && c.role == Head:
						t.Fatal("got a head behind another waiter")
					case ahead != nil && ahead.demand > c.demand:
						t.Fatalf("got a demand of %d behind one of %d", c.demand, ahead.demand)
					}
					previous[c.Queue] = c
				}
				if len(qs.byName) != len(previous) {
					t.Fatalf("got %d queues, want %d", len(qs.byName), len(previous))
				}
			},
		})
	})
}

// Callers of an open queue try concurrently. After one fails, new callers wait until the
// head admits them, as far as the free capacity allows. Once all are admitted, the queue
// is open again.
func TestAnOpenQueueAdmitsCallersUntilAnAttemptFails(t *testing.T) {
	var qs Queues[int]
	join := func(want Role) *Waiter[int] {
		t.Helper()
		w, role := qs.Join(orders, Request[int]{Demand: 1, Opens: true})
		if role != want {
			t.Fatalf("got role %d, want %d", role, want)
		}
		return w
	}
	head, second := join(Head), join(Admitted)
	second.Demote()
	third := join(Follower)

	room := 1
	fits := func(demand int, _ time.Time) bool { room -= demand; return room >= 0 }
	if head.Admit(true, fits) || second.Role() != Admitted || third.Role() != Follower {
		t.Errorf("got roles %d and %d with room for one, want only the first admitted", second.Role(), third.Role())
	}
	join(Follower)
	if room = 3; !head.Admit(true, fits) {
		t.Error("got followers left with room for three, want none")
	}
	join(Admitted)
}

// A lane is one of the queues of a name. 300 callers with three demands need three lanes.
// Snapshot counts the callers of all lanes.
func TestCallersOfEqualDemandShareALane(t *testing.T) {
	var qs Queues[int]
	for i := range 300 {
		w, _ := qs.Join(orders, Request[int]{Demand: 3 - i%3})
		w.MarkWaiting()
	}
	if got := qs.Snapshot()["orders"].Callers; got != 300 || len(qs.byName) != 3 {
		t.Errorf("got %d callers in %d lanes, want 300 in 3", got, len(qs.byName))
	}
}

// Each waiter refers to its caller's context, so a queue that never drains must not retain
// former waiters.
func TestAQueueRetainsNoFormerWaiter(t *testing.T) {
	var qs Queues[int]
	first, _ := qs.Join(orders, Request[int]{})
	second, _ := qs.Join(orders, Request[int]{})
	gone := weak.Make(second)
	last, _ := qs.Join(orders, Request[int]{})
	first.Leave()
	second.Leave()
	first, second = nil, nil
	runtime.GC()
	if gone.Value() != nil {
		t.Error("got a reachable former waiter, want it collected")
	}
	last.Leave()
}
