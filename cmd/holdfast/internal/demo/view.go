package demo

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/terminal"
)

// A view is all that one frame shows. Who holds is taken from what the workers have told, and
// nothing else, so that no two lines of a frame can tell different things. Redis adds
// how much is left of the lease, and the order of a queue.
type view struct {
	title   string // what is locked, and where
	elapsed time.Duration
	heading string // of the act
	text    string
	state   string // of the lock
	look    terminal.Style
	ttl     time.Duration // of whoever the state names; 0: it names nobody with a lease
	lease   time.Duration
	queue   []string // workers in a fair lock's queue, the next one first
	rows    []row
	numbers []string
	log     []string
}

// A row is one worker.
type row struct {
	name     string
	pid      int
	doing    string
	style    terminal.Style
	acquired int
	names    string // what it locks, where that is not always the same
}

// view looks at the stage as it is now.
func (s *stage) view(now time.Time) view {
	v := view{
		title: fmt.Sprintf("%s on %s", titleOf(s.kind), s.server.Label), elapsed: now.Sub(s.began),
		heading: s.heading, text: s.text, lease: s.lease, numbers: s.numbers(),
	}
	v.state, v.look, v.ttl = s.state(now)
	if s.kind == fairKind && !s.unlocked {
		v.queue = s.line()
	}
	for _, a := range s.actors {
		doing, look := a.describe(now)
		if v.look == terminal.Red && a.doing == holds {
			look = terminal.Red
		}
		r := row{name: a.name, pid: a.cmd.Process.Pid, doing: doing, style: look, acquired: a.acquired}
		if s.kind == multiKind && (a.doing == holds || a.doing == waits) {
			r.names = strings.Join(slices.Sorted(slices.Values(a.names)), "+")
		}
		v.rows = append(v.rows, r)
	}
	return v
}

// state tells who has the lock, and how much is left of that one's lease.
func (s *stage) state(now time.Time) (text string, look terminal.Style, ttl time.Duration) {
	var inside []string
	var holder, dead *actor
	for _, a := range s.actors {
		switch {
		case a.doing == holds && !a.visit.forced:
			holder, inside = a, append(inside, a.name)
		case a.doing == died && a.visit != nil && now.Before(a.visit.leaseEnd):
			dead = a
		}
	}
	switch {
	case crowded(s.kind, inside):
		return fmt.Sprintf("%d ARE INSIDE AT ONCE", len(inside)), terminal.Red, 0
	case len(inside) > 1 && s.unlocked:
		return strings.Join(inside, ", ") + " are inside", terminal.Plain, 0
	case holder != nil && s.unlocked:
		return holder.name + " is inside", terminal.Plain, 0
	case holder != nil && shared(s.kind):
		return company(s.kind, inside), terminal.Green, 0
	case holder != nil:
		return "held by " + holder.name, terminal.Green, s.leaseOf(holder.visit, now)
	case dead != nil:
		return dead.name + " is dead, its lease goes on", terminal.Red, dead.visit.leaseEnd.Sub(now)
	}
	return "free", terminal.Dim, 0
}

// leaseOf tells what is left of a lease: as Redis said last, or, if it was not asked since
// the lock was had, as it was set then.
func (s *stage) leaseOf(v *visit, now time.Time) time.Duration {
	end := v.acquired.Add(s.lease)
	if ttl, _ := s.now.left(v.owner); ttl > 0 {
		end = s.now.sent.Add(ttl)
	}
	return max(0, end.Sub(now))
}

// line is who waits, the next one first: in the order of the queue in Redis, and behind
// them those who have come since Redis was asked.
func (s *stage) line() (names []string) {
	var waiting []*actor
	for _, a := range s.actors {
		if a.doing == waits {
			waiting = append(waiting, a)
		}
	}
	place := map[string]int{}
	for i, owner := range s.now.queue {
		place[workerOf(owner)] = i - len(s.now.queue)
	}
	slices.SortStableFunc(waiting, func(a, b *actor) int {
		if place[a.name] != place[b.name] {
			return place[a.name] - place[b.name]
		}
		return a.from.Compare(b.from)
	})
	for _, a := range waiting {
		names = append(names, a.name)
	}
	return names
}

// numbers are what the show has come to so far.
func (s *stage) numbers() []string {
	_, crowd := crowdOf(s.kind)
	if s.unlocked {
		return []string{crowd + ": " + times(s.book.overlaps(false))}
	}
	ever := "never"
	if s.sums.overlaps > 0 {
		ever = times(s.sums.overlaps)
	}
	return []string{
		fmt.Sprintf("%s: %s; without the lock it was %s in a second", crowd, ever, times(s.sums.without)),
		s.flow(durations(s.book.handoffs())),
	}
}

// flow tells how the lock goes from one to the next, or how many have it at once.
func (s *stage) flow(handoffs []time.Duration) string {
	if shared(s.kind) {
		return fmt.Sprintf("at most %d inside at once", s.book.most)
	}
	return handedOn(handoffs)
}

// describe tells what a worker is doing, and how that looks.
func (a *actor) describe(now time.Time) (string, terminal.Style) {
	since := seconds(max(0, now.Sub(a.from)))
	switch {
	case a.doing == holds && a.visit.forced:
		return "LOCK LOST, not told", terminal.Red
	case a.doing == holds:
		return "INSIDE  " + since, terminal.Green
	case a.doing == waits:
		return "waits   " + since, terminal.Yellow
	case a.doing == leaves:
		return "unlocks", terminal.Dim
	case a.doing == lost:
		return "lost its lock, stops", terminal.Red
	case a.doing == died:
		return "killed  " + since + " ago", terminal.Red
	case a.doing == "":
		return "starts", terminal.Dim
	}
	return "rests", terminal.Dim
}
