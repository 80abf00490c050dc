package demo

import (
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
)

// A summary is what the show has come to.
type summary struct {
	kind      string
	workers   int
	without   int // how often two were inside at once while there was no lock
	visits    int // with the lock, as all that follows
	handoffs  []time.Duration
	most      int // inside at once, as it is allowed
	overtaken int
	longHold  time.Duration
	renewals  int
	lease     time.Duration
	kill      *takeover
	force     *takeover
	latest    time.Duration // how long the one that was forced out went on beside its successor
	learned   time.Duration // from the force-unlock until its context ended
	surprises int           // holds lost though nobody forced them
	overlaps  int

	outage                 *outage
	neighbours, inversions int // in a fair lock's queue
}

// An outage is a server of a quorum lock that was killed.
type outage struct{ server, before, after int } // visits in the same act

// A takeover is how a lock went on after a holder that did not release it.
type takeover struct {
	from, to  string
	visit     *visit        // of the one that was killed
	at        time.Time     // of the kill or the force-unlock
	took      time.Duration // from then to the return of Lock
	leaseLeft time.Duration // at the kill
}

// summaryWidth is that of a small terminal.
const summaryWidth = 80

// String tells it to somebody who has never seen the code.
func (s summary) String() string {
	lines := []string{"What you saw", ""}
	add := func(text string) { lines = append(lines, wrap(text, summaryWidth)...) }
	crowd, _ := crowdOf(s.kind)
	add(fmt.Sprintf("  %-14s %s %s in a second", "without a lock", crowd, times(s.without)))
	add(fmt.Sprintf("  %-14s %s, in %s of %d processes", "with the lock", s.verdict(), cli.Plural(s.visits, "visit"), s.workers))
	for _, part := range s.parts() {
		if part.text != "" {
			add(fmt.Sprintf("  %-14s %s", part.name, part.text))
		}
	}
	if s.overlaps == 0 && s.inversions == 0 {
		lines = append(lines, "", fmt.Sprintf(whatNext, beginning+ofKind(s.kind)))
	}
	return strings.Join(lines, "\n")
}

func (s summary) verdict() string {
	if s.overlaps > 0 {
		return "THE LOCK IS BROKEN: two relied on it at once " + times(s.overlaps)
	}
	return "never"
}

// A part is what one thing has come to; without a text it was not in the show.
type part struct{ name, text string }

func (s summary) parts() []part {
	return []part{
		{"handing on", s.handingOn()},
		{"who is next", s.order()},
		{"together", s.together()},
		{"a long job", s.longJob()},
		{"a dead server", s.deadServer()},
		{"kill -9", s.killed()},
		{"force-unlock", s.forced()},
		{"locks lost", s.lost()},
	}
}

func (s summary) handingOn() string {
	if len(s.handoffs) == 0 {
		return ""
	}
	return fmt.Sprintf("%s a worker unlocked and one that waited got the lock: half of them within %s, 99 of 100 within %s",
		times(len(s.handoffs)), millis(percentile(s.handoffs, 50)), millis(percentile(s.handoffs, 99)))
}

// order tells what a lock promises of it, and what was seen.
func (s summary) order() string {
	switch {
	case s.kind == fairKind && s.inversions > 0:
		return fmt.Sprintf("THE QUEUE IS BROKEN: %s two neighbours in it got the lock the other way round", times(s.inversions))
	case s.kind == fairKind:
		return fmt.Sprintf("always the first in the queue (%s of neighbours were watched)", cli.Plural(s.neighbours, "pair"))
	case s.kind == plainKind:
		return fmt.Sprintf("%s a newcomer got the lock before those who waited. A plain lock allows that, and is faster for it. "+
			"Where nobody may be passed, take a fair lock: see it with --kind fair", times(s.overtaken))
	}
	return ""
}

func (s summary) together() string {
	switch s.kind {
	case rwKind:
		return fmt.Sprintf("up to %d read at once. A reader that comes while a writer waits lets it go first", s.most)
	case semaphoreKind:
		return fmt.Sprintf("up to %d had one of the %d permits at once", s.most, permits)
	}
	return ""
}

func (s summary) longJob() string {
	if s.longHold == 0 {
		return ""
	}
	return fmt.Sprintf("%s of work on a lease of %s, which was renewed %s", seconds(s.longHold), seconds(s.lease), times(s.renewals))
}

func (s summary) deadServer() string {
	o := s.outage
	if o == nil {
		return ""
	}
	return fmt.Sprintf("%s in the second before server %d of %d was killed, %d in the second after",
		cli.Plural(o.before, "visit"), o.server, quorumServers, o.after)
}

func (s summary) killed() string {
	k := s.kill
	if k == nil {
		return ""
	}
	return fmt.Sprintf("%s died with the lock; its lease ended %s later, and %s had the lock after %s",
		k.from, seconds(k.leaseLeft), k.to, seconds(k.took))
}

func (s summary) forced() string {
	f := s.force
	if f == nil {
		return ""
	}
	return fmt.Sprintf("%s had the lock after %s. %s was told after %s; both were at work for %s",
		f.to, millis(f.took), f.from, millis(s.learned), millis(s.latest))
}

func (s summary) lost() string {
	if s.surprises == 0 {
		return ""
	}
	return fmt.Sprintf("%s, though nobody forced it: this machine or Redis stood still for longer than a lease", times(s.surprises))
}

// whatNext is what to type after the show.
const whatNext = `Now in your program

  go mod edit -replace github.com/holdfast-go/holdfast=<path of your clone>
  go mod edit -require github.com/holdfast-go/holdfast@v0.0.0

%s

  Then run "go mod tidy". README.md in the clone links to the documentation.`

// beginning and the line of each kind are compiled in summary_test.go.
const beginning = `  rdb := redis.NewClient(&redis.Options{Addr: "localhost:6379"})
  client, err := holdfast.New(rdb)
`

var lastLine = map[string]string{
	plainKind:     `client.RLock("lock:orders").Do(ctx, work) // one process at a time`,
	fairKind:      `client.FairLock("lock:orders").Do(ctx, work) // one after the other`,
	rwKind:        `client.ReadWriteLock("lock:orders").ReadLock().Do(ctx, work) // or WriteLock()`,
	semaphoreKind: `client.Semaphore("semaphore:orders", holdfast.WithInitialPermits(2)).Do(ctx, 1, work)`,
}

func ofKind(kind string) string {
	line, ok := lastLine[kind]
	if !ok {
		line = lastLine[plainKind]
	}
	return "  err = " + line
}
