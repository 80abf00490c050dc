package presence

import (
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/holding"
)

// Config configures a Presence.
type Config struct {
	Client *holding.Client
	Key    func(name string) string // maps a name to its Redis key; nil: identity
	ID     string                   // client ID
	Name   string                   // client name for operators; may be empty

	Disabled   bool        // the backend never scans it, and it looks up no holder
	HasBacklog func() bool // see advisory.Bound
}

// A Presence publishes a client's long-running holds and waits, finds out what blocks those
// waits, and listens for force-unlocks. It implements backend.Monitor, and the backend
// never runs two scans concurrently.
type Presence struct {
	client       *holding.Client
	enabled      bool
	hasBacklog   func() bool
	info         clientInfo
	forceUnlocks forceUnlockListener
	longHolds    longHoldLogger
	watched      waitList
	deadlocks    deadlockDetector
	links        spanLinker
	activityDue  time.Time // when scanActivity runs next
}

// New returns a Presence. It does nothing until the first Scan.
func New(c Config) *Presence {
	if c.Key == nil {
		c.Key = func(name string) string { return name }
	}
	p := &Presence{client: c.Client, enabled: !c.Disabled, hasBacklog: c.HasBacklog}
	p.info.init(c)
	p.forceUnlocks.init(c)
	reader := Reader{Redis: c.Client.Backend.Redis, Key: c.Key, MayPipeline: func() bool { return p.client.Backend.Topology.MayPipeline(p.info.key) }}
	p.longHolds.client = c.Client
	p.deadlocks.client, p.deadlocks.reader = c.Client, reader
	p.links.client, p.links.reader = c.Client, reader
	return p
}

// minAge is how long a hold or wait must last before a scan considers it. Shorter ones
// end before an operator could inspect them.
const minAge = time.Second

// Scan examines the client's holds and waits and returns the delay until the next scan,
// or 0 if there is nothing left to monitor. The delay is at most a second, because a
// watched call can begin at any time.
func (p *Presence) Scan() (next time.Duration) {
	now := time.Now()
	if !now.Before(p.activityDue) {
		p.activityDue = now.Add(p.scanActivity())
	}
	seq := p.info.nextSeq() // before the calls are collected; see package waitgraph
	waits, watching := p.watched.before(now.Add(-minAge))
	calls, published := encodeCalls(waits)
	p.info.update(seq, calls)
	if p.info.mayExist() { // a walk starts from this key
		p.deadlocks.scan(published)
	}
	p.links.start(&p.links.scanTask, waits)
	switch {
	case p.activityDue.After(now):
		return min(p.activityDue.Sub(now), minAge)
	case watching || p.info.mayExist():
		return minAge
	}
	return 0
}

// scanActivity visits all holds and waits, and returns when to do so again, or 0 if there
// are none. The delay is one second with tracing, or until something has lasted for minAge.
// Otherwise it is a quarter of the client info interval, but at least a second. It grows
// with every 5,000 holds and waits, up to the full interval.
func (p *Presence) scanActivity() (next time.Duration) {
	found := p.collectActivity(time.Now().Add(-minAge))
	// A long wait counts too, because the waiter may soon hold the lock.
	p.forceUnlocks.setSubscribed(found.subscribe)
	p.longHolds.scan(found.holds)
	p.info.setActivity(found)
	if found.total == 0 {
		return 0
	}
	next = minAge
	if len(found.holds)+len(found.waits) > 0 && !p.client.Backend.Tracer.HasSpans() {
		next = max(next, p.info.interval/4)
	}
	return min(next*time.Duration(1+found.total/5000), p.info.interval)
}

// Stop ends the lookups, unsubscribes and deletes the client key.
func (p *Presence) Stop() {
	p.watched.stopFirstLookup()
	p.forceUnlocks.setSubscribed(false)
	p.info.stop()
}

// An activityScan describes the holds and waits that began before a cutoff.
type activityScan struct {
	holds, waits []holding.Activity      // oldest first, and at most maxEntries of each
	acquirers    map[string]AcquirerWait // by the owner of a hold
	subscribe    bool                    // one of them is on a lock without WithPolling
	total        int                     // all holds and waits, regardless of age
}

func (p *Presence) collectActivity(cutoff time.Time) (found activityScan) {
	h, w := oldestActivities{cutoff: cutoff}, oldestActivities{cutoff: cutoff}
	var fairWaits []holding.Activity
	for lease := range p.client.Backend.Watchdog.All {
		l, ok := lease.(interface {
			Activity() (holding.Activity, bool)
		})
		if !ok {
			continue
		}
		switch l, ok := l.Activity(); {
		case !ok:
		case l.Waits:
			if w.add(l); l.Site.Goroutine() != 0 {
				fairWaits = append(fairWaits, l)
			}
		default:
			h.add(l)
			found.subscribe = found.subscribe || !l.Polling && l.Since.Before(cutoff)
		}
		found.total++
	}
	queues := p.client.WaitQueues.Snapshot()
	for _, queue := range queues {
		w.add(holding.Activity{Key: queue.Key, Since: queue.Since, Waits: true, Site: queue.Site, Waiters: queue.Callers})
	}
	found.total += len(queues)
	found.holds, found.waits = h.sorted(), w.sorted()
	for i, hold := range found.holds {
		found.holds[i].Waiters = queues[hold.Key].Callers
	}
	if len(found.waits) > 0 {
		// Waits that poll are not listed, so any wait justifies the subscription.
		found.subscribe, found.acquirers = true, p.acquirerWaits(found.holds, fairWaits, cutoff)
	}
	return found
}

// oldestActivities selects the maxEntries oldest activities without sorting all of them
// together.
type oldestActivities struct {
	cutoff time.Time // later activities are ignored
	items  []holding.Activity
}

func (o *oldestActivities) add(a holding.Activity) {
	if !a.Since.Before(o.cutoff) {
		return
	}
	o.items = append(o.items, a)
	if len(o.items) == 4*maxEntries {
		o.items = o.sorted()
		o.cutoff = o.items[maxEntries-1].Since
	}
}

// sorted returns the selected activities, oldest first.
func (o *oldestActivities) sorted() []holding.Activity {
	slices.SortFunc(o.items, func(a, b holding.Activity) int { return a.Since.Compare(b.Since) })
	return o.items[:min(len(o.items), maxEntries)]
}
