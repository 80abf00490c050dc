package deadlock

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/presence"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A link is the way in which one process of a ring holds a lock, and its predecessor needs
// it. Each side lists the kinds of its members. The first member is the contended lock, and
// any others are free.
type link struct{ held, needed string }

var links = []link{
	{"plain", "plain"},
	{"fair", "fair"},
	{"read", "write"},
	{"fenced", "fenced"},
	{"write", "read"},
	{"plain fair", "plain"},
	{"fenced", "fenced read"},
	{"write", "write"},
	{"fair plain", "fair write"},
	{"read plain", "write plain"},
}

func newLock(kinds, name, side string) (l lock) {
	for i, kind := range strings.Fields(kinds) {
		if l = append(l, member{kind, name}); i > 0 {
			l[i].Name += fmt.Sprint("-", side, i)
		}
	}
	return l
}

// A ring is processes that each hold a lock, and may wait for that of the next one.
type ring struct {
	*testing.T
	seats []*seat
}

type seat struct {
	*process
	name  string // of the lock that it holds
	link  link   // of that lock
	next  *seat
	outer *call // its hold
	inner *call // its wait for the lock of next
}

var lastName atomic.Int64

// unique returns a name that no other test uses.
func unique(prefix string) string { return fmt.Sprint(prefix, lastName.Add(1)) }

// newRing starts a process for each link, which then holds its lock. On a cluster, no
// client key is on the node of the lock that its client holds or needs. ReportLag applies
// only to the first process.
func newRing(t *testing.T, d deployment, links []link) *ring {
	t.Helper()
	r := &ring{T: t}
	for _, link := range links {
		r.seats = append(r.seats, &seat{name: unique("lock"), link: link})
	}
	for i, s := range r.seats {
		s.next = r.seats[(i+1)%len(r.seats)]
		c := d.config
		for c.ID == "" || d.sameNode(presence.KeyPrefix+c.ID, s.name) || d.sameNode(presence.KeyPrefix+c.ID, s.next.name) {
			c.ID = unique("worker")
		}
		if i > 0 {
			c.ReportLag = 0
		}
		s.process = start(t, c)
		s.outer = s.hold(newLock(s.link.held, s.name, "held"))
	}
	return r
}

func (s *seat) needs() lock { return newLock(s.next.link.needed, s.next.name, "needed") }

// wait starts s's nested call. A limit of 0 means none.
func (s *seat) wait(limit time.Duration) { s.inner = s.outer.nest(s.needs(), limit) }

// deadlock makes every process wait, and returns when it did so.
func (r *ring) deadlock() time.Time {
	for _, s := range r.seats {
		s.wait(0)
	}
	return time.Now()
}

// wantOneVictim checks that exactly one call fails, with the whole cycle in its message,
// and that all others acquire their locks once the victim unlocks.
func (r *ring) wantOneVictim(closed time.Time) {
	r.Helper()
	first := -1
	redistest.Eventually(r, redistest.HangTimeout, "a call returns", func() bool {
		first = slices.IndexFunc(r.seats, func(s *seat) bool { return s.inner.returned() })
		return first >= 0
	})
	chosen := r.seats[first].inner.want(victim)
	r.Logf("victim after %v", chosen.at.Sub(closed).Round(time.Millisecond))
	cycle := slices.Concat(r.seats[first:], r.seats[:first])
	if want := describe(r.T, cycle); !want.MatchString(chosen.Error) {
		r.Errorf("got %q, want it to match %q", chosen.Error, want)
	}

	time.Sleep(2 * time.Second) // the others keep looking, and could choose a second victim
	for _, s := range cycle[1:] {
		if s.inner.returned() {
			r.Fatalf("%s: got %q (%s), want it to wait until the victim unlocks", s.ID, s.inner.Outcome, s.inner.Error)
		}
	}
	cycle[0].outer.unlock().want(succeeded)
	unwind(cycle[1:])
}

// unwind lets a chain of waiting processes finish, once the lock at its end is free.
func unwind(chain []*seat) {
	for _, s := range slices.Backward(chain) {
		s.inner.want(succeeded).unlock().want(succeeded)
		s.outer.unlock().want(succeeded)
	}
}

// describe returns the pattern of the error that the first process of cycle gets.
func describe(t *testing.T, cycle []*seat) *regexp.Regexp {
	host, err := os.Hostname()
	check(t, err)
	var steps []string
	for _, s := range cycle {
		step := fmt.Sprintf("%s (pid %d on %s) holds %q and waits for %q at deadlock/worker_test.go:",
			s.ID, s.cmd.Process.Pid, host, s.key(s.name), s.key(s.next.name))
		steps = append(steps, regexp.QuoteMeta(step)+`\d+`)
	}
	return regexp.MustCompile(": deadlock: " + strings.Join(steps, "; ") + "; this call was aborted")
}
