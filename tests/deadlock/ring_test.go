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

// A link specifies how one process of a ring holds a lock, and how its predecessor
// requests it. Each side lists lock kinds, several for a multi lock. The first is the
// contended lock, and any others are free.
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

// newLock returns the lock for one side of a link. Its first member has the given name.
func newLock(kinds, name, side string) (l lock) {
	for i, kind := range strings.Fields(kinds) {
		if l = append(l, member{kind, name}); i > 0 {
			l[i].Name += fmt.Sprint("-", side, i)
		}
	}
	return l
}

// A ring is a list of processes that each hold a lock, and may wait for that of the next
// one.
type ring struct {
	*testing.T
	participants []*participant
}

// A participant is a process in a ring.
type participant struct {
	*process
	name  string // of the lock that it holds
	link  link   // of that lock
	next  *participant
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
		r.participants = append(r.participants, &participant{name: unique("lock"), link: link})
	}
	for i, s := range r.participants {
		s.next = r.participants[(i+1)%len(r.participants)]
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

// needs returns the lock that s waits for.
func (s *participant) needs() lock { return newLock(s.next.link.needed, s.next.name, "needed") }

// wait starts s's nested call. A limit of 0 means none.
func (s *participant) wait(limit time.Duration) { s.inner = s.outer.nest(s.needs(), limit) }

// deadlock makes every process wait, and returns the time at which the cycle closed.
func (r *ring) deadlock() time.Time {
	for _, s := range r.participants {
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
		first = slices.IndexFunc(r.participants, func(s *participant) bool { return s.inner.returned() })
		return first >= 0
	})
	chosen := r.participants[first].inner.want(victim)
	r.Logf("victim after %v", chosen.at.Sub(closed).Round(time.Millisecond))
	cycle := slices.Concat(r.participants[first:], r.participants[:first])
	if want := errorPattern(r.T, cycle); !want.MatchString(chosen.Error) {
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
func unwind(chain []*participant) {
	for _, s := range slices.Backward(chain) {
		s.inner.want(succeeded).unlock().want(succeeded)
		s.outer.unlock().want(succeeded)
	}
}

// errorPattern returns the pattern of the error that the first process of cycle gets.
func errorPattern(t *testing.T, cycle []*participant) *regexp.Regexp {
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
