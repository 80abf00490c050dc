package waitline

import (
	"runtime"
	"slices"
	"testing"
	"time"
	"weak"

	"pgregory.net/rapid"
)

// A plain caller is handed locks.
type plain struct{}

func (plain) AcceptHandoff(before int) int { return before }

// However waiters come and go, and are handed the lock: the one that came first is the head, exactly one is,
// and it has been told; only the head is handed anything, and learns of it once, also when it leaves;
// nobody is forgotten, and an empty line is gone.
func TestLinesNeverForgetAWaiter(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var ls Queues[int]
		sides := []Name{{"orders", "read"}, {"orders", "write"}}
		var out []*Waiter[int]
		inLine := map[Name][]*Waiter[int]{}
		given := map[*Waiter[int]]bool{}
		names := rapid.SampledFrom(sides)
		head := func(t *rapid.T) *Waiter[int] {
			name := names.Draw(t, "line")
			if len(inLine[name]) == 0 {
				t.Skip("nobody waits")
			}
			return inLine[name][0]
		}
		learns := func(t *rapid.T, w *Waiter[int], chosen bool) {
			if chosen != given[w] {
				t.Fatalf("chosen: got %v, want %v", chosen, given[w])
			}
			if chosen {
				<-w.Handoff
			}
			if given[w] = false; len(w.Handoff) > 0 {
				t.Fatal("it is given more than one hold")
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"join": func(t *rapid.T) {
				name := names.Draw(t, "line")
				inLine[name] = append(inLine[name], ls.Join(name, plain{}))
			},
			"open": func(t *rapid.T) {
				w := head(t)
				ls.EnableHandoff(w)
				w.Queue.BusyUntil = time.Now() // the next one becomes the head open
			},
			"hand over": func(t *rapid.T) {
				w := head(t)
				open := ls.AcceptsHandoff(w.Queue.name)
				if handed := ls.HandOff(w.Queue.name, 1); handed != open || handed && given[w] {
					t.Fatalf("handed over: %v, to one that was open: %v, and had been given one: %v", handed, open, given[w])
				} else if handed {
					given[w] = true
				}
			},
			"hand over nothing": func(t *rapid.T) {
				w := head(t)
				open := ls.AcceptsHandoff(w.Queue.name)
				if ls.HandOff(w.Queue.name, 0) {
					t.Fatal("nothing was a hold")
				}
				given[w] = given[w] || open // it is woken all the same
			},
			"close": func(t *rapid.T) {
				w := head(t)
				learns(t, w, ls.DisableHandoff(w))
				if ls.HandOff(w.Queue.name, 1) {
					t.Fatal("it was handed the lock though it was closed")
				}
			},
			"leave": func(t *rapid.T) {
				name := names.Draw(t, "line")
				if len(inLine[name]) == 0 {
					t.Skip("nobody waits")
				}
				i := rapid.IntRange(0, len(inLine[name])-1).Draw(t, "position")
				learns(t, inLine[name][i], ls.Leave(inLine[name][i]))
				inLine[name] = slices.Delete(inLine[name], i, i+1)
			},
			"let out": func(t *rapid.T) {
				w := head(t)
				ls.DismissFollowers(w)
				all := inLine[w.Queue.name]
				out, inLine[w.Queue.name] = append(out, all[1:]...), all[:1]
			},
			"leave from outside": func(t *rapid.T) {
				if len(out) == 0 {
					t.Skip("nobody was let out")
				}
				learns(t, out[0], ls.Leave(out[0]))
				out = out[1:]
			},
			"": func(t *rapid.T) {
				for _, w := range out {
					if !w.Dismissed || !isHead(w) {
						t.Fatal("who was let out does not know it")
					}
				}
				for _, name := range sides {
					if _, there := ls.queues[name]; there != (len(inLine[name]) > 0) {
						t.Fatalf("line %v: there is one: %v, with %d waiters", name, there, len(inLine[name]))
					}
					for i, w := range inLine[name] {
						if isHead(w) != (i == 0) {
							t.Fatalf("line %v: waiter %d of %d is the head: %v", name, i, len(inLine[name]), isHead(w))
						}
					}
				}
			},
		})
	})
}

// isHead tells whether a waiter knows that it is the head.
func isHead(w *Waiter[int]) bool {
	if w.BecameHead == nil {
		return true
	}
	select {
	case <-w.BecameHead:
		return true
	default:
		return false
	}
}

// A line that is never empty does not keep those who have left it: each has its caller, and the caller's ctx.
func TestALineKeepsNobodyWhoHasLeft(t *testing.T) {
	var ls Queues[int]
	first, second := ls.Join(Name{Key: "orders"}, plain{}), ls.Join(Name{Key: "orders"}, plain{})
	gone := weak.Make(second)
	last := ls.Join(Name{Key: "orders"}, plain{})
	ls.Leave(first)
	ls.Leave(second)
	first, second = nil, nil
	runtime.GC()
	if gone.Value() != nil {
		t.Error("who has left is still there")
	}
	ls.Leave(last)
}
