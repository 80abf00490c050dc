package presence

import (
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/holding"
)

// Config is what a Presence is made of.
type Config struct {
	Client *holding.Client
	Key    func(name string) string // what Redis calls something of that name; nil: the same
	ID     string                   // of the client
	Name   string                   // that people gave it; may be empty
}

// A Presence is a client as people on call know it. It is the client's attendant, whose looks come one after the other.
type Presence struct {
	*holding.Client
	report report
	freed  freed
	long   long
}

// New makes a presence. It does nothing until the first look.
func New(c Config) *Presence {
	if c.Key == nil {
		c.Key = func(name string) string { return name }
	}
	p := &Presence{Client: c.Client}
	p.report.init(c)
	p.freed.init(c)
	p.long.Client = c.Client
	return p
}

// briefly is what nobody has to know of: it is over before anybody could look.
const briefly = time.Second

// Look looks at all that lasts: each second until something does, then a few times for each report, and of many thousands only as often
// as that.
func (p *Presence) Scan() (again time.Duration) {
	holds, waits, n, subscribe := p.lasting(time.Now().Add(-briefly))
	lasts := len(holds)+len(waits) > 0
	p.freed.listen(subscribe) // who waits for long has the lock soon
	p.long.look(holds)
	p.report.look(holds, waits)
	if n == 0 && !p.report.isThere() {
		return 0
	}
	again = briefly
	if lasts {
		again = max(again, p.report.every/4)
	}
	return min(again*time.Duration(1+n/5000), p.report.every)
}

// Leave ends all that there is of the client for others to see.
func (p *Presence) Stop() {
	p.freed.listen(false)
	p.report.leave()
}

// lasting are the holds and waits that began before then, the oldest of n that there are.
// subscribe reports whether any that began before then is on a lock without WithPolling.
func (p *Presence) lasting(before time.Time) (holds, waits []holding.Activity, n int, subscribe bool) {
	h, w := oldest{before: before}, oldest{before: before}
	for _, lease := range p.Watchdog.Leases() {
		l, ok := lease.(interface {
			Activity() (holding.Activity, bool)
		})
		if !ok {
			continue
		}
		switch l, ok := l.Activity(); {
		case !ok:
		case l.Waits:
			w.add(l)
		default:
			h.add(l)
			subscribe = subscribe || !l.Polling && l.Since.Before(before)
		}
		n++
	}
	lines := p.WaitQueues.Snapshot()
	for _, line := range lines {
		w.add(holding.Activity{Key: line.Key, Since: line.Since, Waits: true, Waiters: line.Callers})
	}
	holds, waits = h.sorted(), w.sorted()
	for i := range holds {
		holds[i].Waiters = lines[holds[i].Key].Callers
	}
	return holds, waits, n + len(lines), subscribe || len(waits) > 0 // polling waits are not listed
}

// most bounds what a client tells of, holds and waits each.
const most = 250

// oldest keeps the oldest of many, without sorting them all.
type oldest struct {
	before time.Time // later ones are of no interest
	all    []holding.Activity
}

func (o *oldest) add(l holding.Activity) {
	if !l.Since.Before(o.before) {
		return
	}
	o.all = append(o.all, l)
	if len(o.all) == 4*most {
		o.all = o.sorted()
		o.before = o.all[most-1].Since
	}
}

// sorted are those that are kept, the oldest first.
func (o *oldest) sorted() []holding.Activity {
	slices.SortFunc(o.all, func(a, b holding.Activity) int { return a.Since.Compare(b.Since) })
	return o.all[:min(len(o.all), most)]
}
