package progress

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast"
)

// The classes of callers in an application. Only the first two need the hot name, which may
// be overloaded. The others are bystanders.
const (
	hotSingle = "single lock of the hot name"
	hotMulti  = "multi lock with the hot name"
	single    = "single lock"
	transfer  = "small multi lock"
	batch     = "large multi lock"
)

// An application is the part of a scenario that describes many names and several classes of
// callers. The scenario's load is that of the hot name.
type application struct {
	names      []string // the hot name, and then the others by falling popularity
	skew       float64  // exponent of the Zipf distribution of the other names
	multiShare float64  // the fraction of the hot name's callers that use a multi lock
	otherLoad  float64  // the bystanders' load on the most popular of the other names
	batchSize  int      // 0 means that there are no large multi locks
	batchLoad  float64  // their load, if they all exclude each other
	length     time.Duration

	cancels    bool // callers cancel their context after about the scenario's wait
	stopsWork  bool // the work ends with the caller's context
	minimalACL bool

	latencies []latency
	outage    period        // all servers are down, and lose their data
	retryFor  time.Duration // limit of the retry policy; 0 means the default policy
}

// A latency is a server's round trip from a certain time on.
type latency struct {
	at        time.Duration
	server    int
	roundTrip time.Duration
}

// batchWork is the work of a large multi lock, as a multiple of the scenario's hold time.
const batchWork = 5

// applicationKinds are the types of an application's locks.
var applicationKinds = []kind{
	{name: "plain", servers: 1},
	{name: "fair", servers: 1, fair: true},
	{name: "plain", servers: 3, extraTrips: 1},
	{name: "quorum", servers: 3, extraTrips: 1},
	{name: "plain", servers: 1},
}

// drawApplication returns the scenario of a seed from FirstApplicationSeed on.
func drawApplication(seed uint64) scenario {
	d := newDice(seed, 3)
	s := scenario{
		kind: applicationKinds[seed%uint64(len(applicationKinds))], holders: 1, clients: int(d.between(2, 8)),
		roundTrip: d.duration(200*time.Microsecond, 10*time.Millisecond),
		load:      d.between(0.3, 6), hold: d.duration(10*time.Millisecond, 80*time.Millisecond),
		wait:     d.duration(400*time.Millisecond, 4*time.Second),
		deadline: d.oneIn(3), renewed: d.oneIn(2), lease: 10 * time.Second,
	}
	s.application = application{
		skew: d.between(0.3, 1.2), multiShare: d.between(0.25, 0.9), otherLoad: d.between(0.03, 0.4),
		cancels: !s.deadline && d.oneIn(3), stopsWork: d.oneIn(2), minimalACL: d.oneIn(5),
	}
	if s.kind.isQuorum() { // many waiters on three servers make a run slow
		s.clients, s.wait = min(s.clients, 4), min(s.wait, 30*s.hold)
	}
	names := int(d.between(20, 1001))
	if d.oneIn(3) && !s.kind.isQuorum() {
		s.batchSize, s.batchLoad = int(d.between(30, 501)), d.between(0.3, 1.5)
		names = max(names, 2*s.batchSize)
	}
	for _, n := range d.Perm(names) {
		s.names = append(s.names, fmt.Sprintf("shop:%03d", n))
	}
	if d.oneIn(6) { // an outage, with a wait that outlasts the policy and go-redis's own retries
		s.retryFor, s.wait = d.duration(300*time.Millisecond, 2*time.Second), s.wait+6*time.Second
	}
	// Longer holds keep the number of calls within the budget.
	for 3*s.wait > callBudget/3*min(s.gap(), s.interval()/3) {
		s.hold += s.hold / 4
	}
	s.length = max(3*s.wait, 120*s.interval())
	s.drawFaults(d)
	return s
}

// drawFaults adds unequal latencies, and perhaps an outage, a stall or a slow server.
func (s *scenario) drawFaults(d dice) {
	for server := range s.kind.servers {
		s.latencies = append(s.latencies, latency{0, server, d.duration(s.roundTrip/2, s.roundTrip)})
	}
	switch at := s.length / 3; {
	case s.retryFor > 0:
		s.outage = period{at, at + s.wait}
	case d.oneIn(6):
		s.stall = d.duration(500*time.Millisecond, 2*time.Second)
		s.length += s.stall
	case s.kind.isQuorum() || d.oneIn(4):
		slow := s.roundTrip + d.duration(15*time.Millisecond, 100*time.Millisecond)
		s.latencies = append(s.latencies, latency{at, d.IntN(s.kind.servers), slow})
	}
}

func (a application) isApplication() bool { return len(a.names) > 0 }

// drawApplicationCalls returns the calls of all classes, in the order of their arrival.
func (s scenario) drawApplicationCalls(d dice) (calls []*call) {
	popularity := make([]float64, len(s.names)) // cumulative, without the hot name
	for i := 1; i < len(popularity); i++ {
		popularity[i] = popularity[i-1] + math.Pow(float64(i), -s.skew)
	}
	total := popularity[len(popularity)-1]
	// fill adds different names until there are n.
	fill := func(n int, names ...int) []int {
		for len(names) < n {
			if i, _ := slices.BinarySearch(popularity, (1-d.Float64())*total); !slices.Contains(names, i) {
				names = append(names, i)
			}
		}
		return names
	}
	add := func(class string, load float64, hold time.Duration, names func() []int) {
		if load == 0 {
			return
		}
		gap := time.Duration(float64(hold+s.overhead()) / load)
		for at := d.pause(gap); at < s.length; at += d.pause(gap) {
			calls = append(calls, &call{
				at: at, class: class, client: d.IntN(s.clients), names: names(), work: d.about(hold), cancelAfter: d.about(s.wait),
			})
		}
	}
	add(hotSingle, s.load*(1-s.multiShare), s.hold, func() []int { return fill(1, 0) })
	add(hotMulti, s.load*s.multiShare, s.hold, func() []int { return fill(2, 0) })
	load := min(s.otherLoad*total/4, 1) // a call of each class needs four names on average
	add(single, load, s.hold, func() []int { return fill(1) })
	add(transfer, load, s.hold, func() []int { return fill(2 + d.IntN(3)) })
	if s.batchSize > 0 {
		add(batch, s.batchLoad, batchWork*s.hold, func() []int { return fill(s.batchSize) })
	}
	slices.SortStableFunc(calls, func(a, b *call) int { return cmp.Compare(a.at, b.at) })
	return calls
}

// openNames returns the lock for the names with the given indexes. c has one client per server.
func (s scenario) openNames(c []*holdfast.Client, names []int) holdfast.Lock {
	var locks []holdfast.Lock
	for _, i := range names {
		switch name := s.names[i]; {
		case s.kind.isQuorum():
			locks = append(locks, c[0].RedLock(c[0].RLock(name), c[1].RLock(name), c[2].RLock(name)))
		case s.kind.fair:
			locks = append(locks, c[i%len(c)].FairLock(name))
		default:
			locks = append(locks, c[i%len(c)].RLock(name))
		}
	}
	if len(locks) == 1 {
		return locks[0]
	}
	return c[0].MultiLock(locks...)
}

func (a application) String() string {
	return fmt.Sprintf("%d names with skew %.1f, hot name %s (%.0f%% multi locks), other load %.2f, "+
		"batches of %d at load %.1f, cancels: %t, work stops: %t, minimal ACL: %t, latencies %v, outage %v (retries for %v)",
		len(a.names), a.skew, a.names[0], 100*a.multiShare, a.otherLoad, a.batchSize, a.batchLoad,
		a.cancels, a.stopsWork, a.minimalACL, a.latencies, a.outage.length(), a.retryFor)
}

func (l latency) String() string { return fmt.Sprintf("%d:%v@%v", l.server, l.roundTrip, l.at) }
