package waitgraph

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// A world is a Source in memory. In it, each client has at most one call and one owner.
type world struct {
	fields  map[string][]string
	reports map[string]Report
	reads   int
	err     error
}

func newWorld() *world { return &world{fields: map[string][]string{}, reports: map[string]Report{}} }

func (w *world) Fields(_ context.Context, keys []string) (map[string][]string, error) {
	w.reads += len(keys)
	return w.fields, w.err
}

func (w *world) Reports(_ context.Context, clients []string) (map[string]Report, error) {
	w.reads += len(clients)
	return maps.Clone(w.reports), w.err
}

func (w *world) Carriers(ctx context.Context, owners []string) (map[string]Report, error) {
	reports, err := w.Reports(ctx, owners)
	for client, report := range reports {
		report.Partial = true
		report.Calls = slices.DeleteFunc(slices.Clone(report.Calls), func(c Call) bool {
			return !slices.ContainsFunc(c.Holds, func(owner string) bool { return slices.Contains(owners, owner) })
		})
		reports[client] = report
	}
	return reports, err
}

// add makes client i hold lock i and wait for the locks of others. Later clients have
// newer calls.
func (w *world) add(i int, detects bool, others ...int) {
	client := fmt.Sprint("c", i)
	call := Call{ID: 1, Since: time.Unix(int64(i), 0), Holds: []string{client + ":1"}, Detects: detects}
	for _, other := range others {
		call.Needs = append(call.Needs, Need{Key: Key(fmt.Sprint("lock", other))})
	}
	w.fields[fmt.Sprint("lock", i)] = call.Holds
	w.reports[client] = Report{Process: client, Seq: 1, Calls: []Call{call}}
}

func ring(n int) *world {
	w := newWorld()
	for i := range n {
		w.add(i, true, (i+1)%n)
	}
	return w
}

func (w *world) change(client string, change func(*Report)) {
	report := w.reports[client]
	report.Calls = slices.Clone(report.Calls)
	change(&report)
	w.reports[client] = report
}

// tick makes the given clients write their next report.
func (w *world) tick(clients ...string) {
	for _, client := range clients {
		w.change(client, func(r *Report) { r.Seq++ })
	}
}

func (w *world) walk(client string) *Graph {
	g, _ := Walk(context.Background(), w, []string{client}, nil)
	return g
}

// victims asks every client for its own victims.
func (w *world) victims() map[string]Cycle {
	victims := map[string]Cycle{}
	for client := range w.reports {
		for _, cycle := range w.walk(client).Victims(client) {
			victims[client] = cycle
		}
	}
	return victims
}

func (w *world) confirm(c *Confirmer) int {
	g := w.walk("c0")
	confirmed, _ := c.Confirm(context.Background(), g, (*Graph).Cycles)
	return len(confirmed)
}

// This holds for cycles of 1 to MaxDepth calls. The cycle's description starts at the
// victim, and names the lock that each client holds and the one that it waits for.
func TestTheNewestCallOfACycleIsItsOnlyVictim(t *testing.T) {
	for _, n := range []int{1, 2, 3, MaxDepth} {
		victims := ring(n).victims()
		if cycle := victims[fmt.Sprint("c", n-1)]; len(victims) != 1 || len(cycle) != n {
			t.Errorf("%d calls: got victims %v, want only the last call", n, victims)
		}
	}
	const want = `c2 holds "lock2" and waits for "lock0"; c0 holds "lock0" and waits for "lock1"; c1 holds "lock1" and waits for "lock2"`
	if got := ring(3).victims()["c2"].String(); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// A cycle of more than MaxDepth calls is not found. However long the cycle is, the walk
// reads only MaxDepth reports and MaxDepth locks.
func TestAWalkEndsAtTheDepthLimit(t *testing.T) {
	if victims := ring(MaxDepth + 1).victims(); len(victims) > 0 {
		t.Errorf("got victims %v, want none", victims)
	}
	w := ring(100 * MaxDepth)
	if cycles := w.walk("c0").Cycles(); len(cycles) > 0 || w.reads != 2*MaxDepth {
		t.Errorf("got %d cycles after %d reads, want none after %d", len(cycles), w.reads, 2*MaxDepth)
	}
}

// The holder of the starting lock waits for a cycle of two other clients. The walk finds
// that cycle, which does not include the holder.
func TestAWalkFromALockFindsTheCycleBehindIt(t *testing.T) {
	w := ring(2)
	w.add(2, true, 0)
	g, _ := Walk(t.Context(), w, nil, []string{"lock2"})
	if cycles := g.Cycles(); len(cycles) != 1 || len(cycles[0]) != 2 {
		t.Errorf("got %v, want the cycle of c0 and c1", cycles)
	}
}

// Every read returns its data together with an error. Walk finds the cycle, and returns
// the error too.
func TestAWalkContinuesAfterAnError(t *testing.T) {
	w := ring(3)
	w.err = errors.New("a node is down")
	if g, err := Walk(t.Context(), w, []string{"c0"}, nil); err != w.err || len(g.Cycles()) != 1 {
		t.Errorf("got %v and %v, want the cycle and the error", g.Cycles(), err)
	}
}

// Each change removes an edge from a cycle of two clients, so the walk finds no cycle. A
// stale report, a mismatched owner and a reader that needs a read lock create no edge.
func TestThereIsNoEdge(t *testing.T) {
	for name, change := range map[string]func(w *world){
		"to a report that is too old": func(w *world) { w.change("c1", func(r *Report) { r.Age = time.Minute }) },
		"to an earlier owner":         func(w *world) { w.fields["lock1"] = []string{"c1:2"} },
		"to a call that claims another client's owner": func(w *world) {
			w.change("c0", func(r *Report) { r.Calls[0].Holds = []string{"c1:1"} })
		},
		"from a reader to a reader": func(w *world) {
			w.fields["lock1"] = []string{"mode", "c1:1"}
			w.change("c0", func(r *Report) { r.Calls[0].Needs = []Need{{"lock1", Read}} })
		},
	} {
		w := ring(2)
		if change(w); len(w.walk("c0").Cycles()) > 0 {
			t.Errorf("%s: got a cycle, want none", name)
		}
	}
}

// In random graphs, the clients decide separately, each from its own walk. A call is a
// victim exactly if it has deadlock detection and is on a cycle without another victim.
func TestVictimsBreakEveryCycleAndNoneIsSuperfluous(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w, n := newWorld(), rapid.IntRange(1, 8).Draw(t, "calls")
		needs, detects := make([][]int, n), make([]bool, n)
		for i := range n {
			needs[i] = rapid.SliceOfN(rapid.IntRange(0, n), 1, 3).Draw(t, "needs")
			detects[i] = rapid.IntRange(0, 3).Draw(t, "detects") > 0
			w.add(i, detects[i], needs[i]...)
		}
		victims := w.victims()
		isVictim := func(i int) bool { return victims[fmt.Sprint("c", i)] != nil }
		// onCycle reports whether start reaches itself without passing a victim.
		onCycle := func(start int) bool {
			seen := map[int]bool{}
			for todo := slices.Clone(needs[start]); len(todo) > 0; todo = todo[1:] {
				if i := todo[0]; i == start {
					return true
				} else if i < n && !seen[i] && !isVictim(i) {
					seen[i], todo = true, append(todo, needs[i]...)
				}
			}
			return false
		}
		for i := range n {
			if got, want := isVictim(i), detects[i] && onCycle(i); got != want {
				t.Fatalf("call %d is a victim: got %v, want %v", i, got, want)
			}
		}
	})
}

func TestACycleIsConfirmedByTwoNewerReportsOfEveryClient(t *testing.T) {
	w, c := ring(2), &Confirmer{}
	for i, writers := range [][]string{{}, {}, {"c0", "c1"}, {"c0"}, {"c0"}} {
		if w.tick(writers...); w.confirm(c) > 0 {
			t.Fatalf("walk %d: got a confirmed cycle, although c1's report may be older than the first walk", i)
		}
	}
	if w.tick("c1"); w.confirm(c) != 1 {
		t.Error("got no confirmed cycle, want one")
	}
}

func TestReportsWrittenDuringTheFirstWalkConfirmNothing(t *testing.T) {
	w, c := ring(2), &Confirmer{}
	g := w.walk("c0")
	w.tick("c0", "c1", "c0", "c1")
	if _, _ = c.Confirm(t.Context(), g, (*Graph).Cycles); w.confirm(c) > 0 {
		t.Error("got a confirmed cycle, want none")
	}
}

// If a call or an owner in a suspected cycle changes, or a walk no longer finds the
// cycle, the earlier observation does not count toward its confirmation.
func TestConfirmationStartsOver(t *testing.T) {
	for name, change := range map[string]func(*world, *Confirmer){
		"for another call": func(w *world, _ *Confirmer) { w.change("c1", func(r *Report) { r.Calls[0].ID++ }) },
		"for another owner": func(w *world, _ *Confirmer) {
			w.fields["lock1"] = []string{"c1:2"}
			w.change("c1", func(r *Report) { r.Calls[0].Holds = []string{"c1:2"} })
		},
		"after a walk without the cycle": func(_ *world, c *Confirmer) { newWorld().confirm(c) },
	} {
		w, c := ring(2), &Confirmer{}
		w.confirm(c)
		change(w, c)
		if w.tick("c0", "c1", "c0", "c1"); w.confirm(c) > 0 {
			t.Errorf("%s: got a confirmed cycle, want none yet", name)
		}
		if w.tick("c0", "c1", "c0", "c1"); w.confirm(c) != 1 {
			t.Errorf("%s: got no confirmed cycle, want one", name)
		}
	}
}

// The writer c9 is in a lasting cycle with c5. It is also in one with the reader c0,
// whose call is replaced after each walk. The cycle with c5 is confirmed, and only that
// one, whether or not c0 has deadlock detection.
func TestShortLivedCallsDoNotHideALastingCycle(t *testing.T) {
	for _, detects := range []bool{false, true} {
		w, c := newWorld(), &Confirmer{}
		w.add(9, true, 100, 101)
		w.add(5, true, 9)
		w.add(0, detects, 9)
		w.fields["lock100"] = []string{"c0:1", "c5:1", "mode"}
		var victims []Cycle
		for range 3 {
			victims, _ = c.Confirm(t.Context(), w.walk("c9"), func(g *Graph) []Cycle { return g.Victims("c9") })
			w.tick("c0", "c5", "c9")
			w.change("c0", func(r *Report) { r.Calls[0].ID++ })
		}
		if len(victims) != 1 || victims[0][1].Client != "c5" {
			t.Errorf("got %v, want the cycle with c5", victims)
		}
	}
}

// The client that holds lock1 waits for lock2, but in a call that does not carry lock1's
// owner. The walk does not go on to read lock2.
func TestAWalkIgnoresTheOtherCallsOfAHoldersClient(t *testing.T) {
	w := newWorld()
	w.add(0, true, 1)
	w.add(1, true, 2)
	w.change("c1", func(r *Report) { r.Calls[0].Holds = []string{"c1:2"} })
	if w.walk("c0"); w.reads != 3 {
		t.Errorf("got %d reads, want 3: both reports and one lock", w.reads)
	}
}

// A key of arbitrary bytes, including invalid UTF-8, is unchanged by a JSON round trip.
func TestAKeySurvivesJSON(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		want := Need{Key: Key(rapid.SliceOf(rapid.Byte()).Draw(t, "key"))}
		text, _ := json.Marshal(want)
		var got Need
		if err := json.Unmarshal(text, &got); err != nil || got != want {
			t.Fatalf("got %q and %v, want %q", got, err, want)
		}
	})
}

// c0 waits to read a lock whose holder waits for c0. If that holder is a reader, c0 may
// overtake the queued writers, and there is no victim. If it is a writer, c0 may not, and
// the deadlock has one victim.
func TestAReaderOvertakesOnlyIfNoWriterHoldsTheLock(t *testing.T) {
	for holder, want := range map[string]int{"c1:1": 1, "c1:1:write": 0} {
		w := ring(2)
		w.fields["lock1"] = []string{"mode", holder}
		w.change("c0", func(r *Report) { r.Calls[0].Needs = []Need{{"lock1", Read}} })
		w.change("c1", func(r *Report) { r.Calls[0].Holds = []string{holder} })
		if got, victims := w.walk("c0").Overtakers("c0"), w.victims(); len(got) != want || len(victims) != 1-want {
			t.Errorf("held by %s: got overtakers %v and victims %v, want %d and %d", holder, got, victims, want, 1-want)
		}
	}
}

func TestACycleShortensLongNames(t *testing.T) {
	long := Key(strings.Repeat("a", 4096))
	if got := (Cycle{{Holds: long, Needs: Need{Key: long}}}).String(); len(got) > 1000 {
		t.Errorf("got %d bytes, want at most 1000", len(got))
	}
}
