package progress

import (
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A kind is a type of lock. open returns the call that requests the given size.
type kind struct {
	name    string
	fair    bool
	counted bool // the size is a number of permits
	limits  bool // it is a rate limiter, and has no open function
	sizes   int  // the number of sizes, unless it is counted
	open    func(c *holdfast.Client, permits, size int) fixture.AcquireFunc

	// For a multi or quorum lock, instead of open:
	openGroup  func(c []*holdfast.Client, size int) holdfast.Lock // c has one client per server
	servers    int
	extraTrips int // the round trips that a turn takes beyond those of a single lock
}

func (k kind) isQuorum() bool { return k.name == "quorum" }

var kinds = []kind{
	{name: "plain", sizes: 1, open: func(c *holdfast.Client, _, _ int) fixture.AcquireFunc {
		return c.RLock("orders").Lock
	}},
	{name: "fair", sizes: 1, fair: true, open: func(c *holdfast.Client, _, _ int) fixture.AcquireFunc {
		return c.FairLock("orders").Lock
	}},
	{name: "fenced", sizes: 1, open: func(c *holdfast.Client, _, _ int) fixture.AcquireFunc {
		return c.FencedLock("orders").Lock
	}},
	{name: "write", sizes: 1, open: func(c *holdfast.Client, _, _ int) fixture.AcquireFunc {
		return c.ReadWriteLock("orders").WriteLock().Lock
	}},
	{name: "read and write", sizes: 2, open: func(c *holdfast.Client, _, size int) fixture.AcquireFunc {
		if size == 1 {
			return c.ReadWriteLock("orders").ReadLock().Lock
		}
		return c.ReadWriteLock("orders").WriteLock().Lock
	}},
	{name: "semaphore", counted: true, open: func(c *holdfast.Client, permits, size int) fixture.AcquireFunc {
		return fixture.AcquirePermits(c.Semaphore("orders", holdfast.WithInitialPermits(permits)).Acquire, size)
	}},
	{name: "permit semaphore", counted: true, open: func(c *holdfast.Client, permits, size int) fixture.AcquireFunc {
		return fixture.AcquirePermits(c.PermitSemaphore("orders", holdfast.WithInitialPermits(permits)).Acquire, size)
	}},
}

// groupKinds are drawn from FirstGroupSeed on. With two sizes, the callers of size 1 lock
// only the member that all callers need.
var groupKinds = []kind{
	{name: "multi", sizes: 1, servers: 1, extraTrips: 2, openGroup: func(c []*holdfast.Client, _ int) holdfast.Lock {
		return c[0].MultiLock(c[0].RLock("orders"), c[0].RLock("stock"))
	}},
	{name: "multi and plain", sizes: 2, servers: 1, extraTrips: 2, openGroup: func(c []*holdfast.Client, size int) holdfast.Lock {
		if size == 1 {
			return c[0].RLock("orders")
		}
		return c[0].MultiLock(c[0].RLock("accounts"), c[0].RLock("orders"))
	}},
	{name: "multi and fair", sizes: 2, servers: 2, extraTrips: 2, openGroup: func(c []*holdfast.Client, size int) holdfast.Lock {
		if size == 1 {
			return c[0].FairLock("orders")
		}
		return c[0].MultiLock(c[0].FairLock("orders"), c[1].FairLock("stock"))
	}},
	{name: "multi on three servers", sizes: 1, servers: 3, extraTrips: 2, openGroup: func(c []*holdfast.Client, _ int) holdfast.Lock {
		return c[0].MultiLock(c[0].RLock("orders"), c[1].RLock("orders"), c[2].RLock("orders"))
	}},
	{name: "quorum", sizes: 1, servers: 3, extraTrips: 1, openGroup: func(c []*holdfast.Client, _ int) holdfast.Lock {
		return c[0].RedLock(c[0].RLock("orders"), c[1].RLock("orders"), c[2].RLock("orders"))
	}},
}

// A scenario is a lock, its clients and the load on it.
type scenario struct {
	kind      kind
	sizes     int // requests have a size from 1 to sizes
	holders   int // how many requests of any size fit at one time
	clients   int
	roundTrip time.Duration
	load      float64       // offered calls, as a multiple of the limit
	hold      time.Duration // mean time of the work
	wait      time.Duration
	deadline  bool          // a context deadline limits the wait, instead of WithWait
	lease     time.Duration // always more than twice the stall
	renewed   bool
	stall     time.Duration // how long Redis pauses; 0 means that it does not
	turns     int           // length of each measurement, in acquisitions at the limit

	application // zero if all callers need the same lock
	pool        // zero if calls arrive in an open loop
	service     // zero if Redis's capacity is unlimited
	ordinary    // zero unless the load is compared with a simple control
}

// recovery is how long service may stay below its usual level after a stall.
const recovery = time.Second

// callBudget is roughly the most calls in one phase of a scenario. It keeps the test quick.
const callBudget = 2000

// drawScenario returns the scenario of a seed. Consecutive seeds cover all kinds.
func drawScenario(seed uint64) scenario {
	if seed >= FirstOrdinarySeed {
		return drawOrdinary(seed)
	}
	if seed >= FirstServiceSeed {
		return drawService(seed)
	}
	if seed >= FirstPoolSeed {
		return drawPool(seed)
	}
	if seed >= FirstApplicationSeed {
		return drawApplication(seed)
	}
	d := newDice(seed, 0)
	s := scenario{
		kind: kinds[seed%uint64(len(kinds))], holders: 1, clients: int(d.between(1, 33)),
		roundTrip: d.duration(100*time.Microsecond, 20*time.Millisecond),
		load:      d.between(0.5, 20), hold: d.duration(100*time.Microsecond, 200*time.Millisecond),
		deadline: d.oneIn(2), renewed: d.oneIn(2), lease: d.duration(time.Second, 30*time.Second),
	}
	if seed >= FirstGroupSeed {
		s.kind = groupKinds[seed%uint64(len(groupKinds))]
	}
	if d.oneIn(2) {
		s.load = d.between(5, 20) // most faults need a heavy overload
	}
	if s.sizes = s.kind.sizes; s.kind.counted {
		s.sizes, s.holders = int(d.between(1, 30)), int(d.between(1, 5))
	}
	if d.oneIn(2) {
		s.stall = d.duration(100*time.Millisecond, 2*time.Second)
		for s.stall+recovery > callBudget*s.gap() {
			s.hold *= 2
		}
	}
	s.lease = max(s.lease, 2*(s.stall+2*s.hold)).Round(time.Millisecond)
	s.wait = d.duration(5*s.overhead(), 40*s.interval()+5*s.overhead())
	s.turns = min(max(60, 15*s.clients), int(callBudget/s.load))
	return s
}

// drawCalls returns the calls of a scenario, in the order of their arrival.
func (s scenario) drawCalls(seed uint64) (calls []*call) {
	d := newDice(seed, 1)
	if s.isOrdinary() {
		return s.drawOrdinaryCalls(d)
	}
	if s.isApplication() {
		return s.drawApplicationCalls(d)
	}
	if s.isPool() {
		return s.drawJobs(d)
	}
	if s.isService() {
		return s.drawServiceCalls(d)
	}
	measured, _ := s.phases()
	for at := time.Duration(0); at < measured[len(measured)-1].to; at += d.pause(s.gap()) {
		c := &call{at: at, class: "small request", client: d.IntN(s.clients), size: 1 + d.IntN(s.sizes), work: d.about(s.hold)}
		if c.size > s.sizes/2 {
			c.class = "large request"
		}
		calls = append(calls, c)
	}
	return calls
}

// isMixed reports whether multi locks compete with single locks.
func (s scenario) isMixed() bool { return s.kind.openGroup != nil && s.sizes > 1 }

// overhead returns what a turn takes besides the work: a round trip to acquire, one to
// release and notify the next waiter, and those for the other members of a group.
func (s scenario) overhead() time.Duration { return time.Duration(2+s.kind.extraTrips) * s.roundTrip }

// interval returns the time between two acquisitions at the limit.
func (s scenario) interval() time.Duration {
	return (s.hold + s.overhead()) / time.Duration(s.holders)
}

// gap returns the mean time between two calls.
func (s scenario) gap() time.Duration { return time.Duration(float64(s.interval()) / s.load) }

// A period is a part of a run, measured from its start. It excludes its end.
type period struct{ from, to time.Duration }

func (p period) contains(t time.Duration) bool { return p.from <= t && t < p.to }
func (p period) length() time.Duration         { return p.to - p.from }

// within returns the part of p that is in q. Its length is negative if there is none.
func (p period) within(q period) period { return period{max(p.from, q.from), min(p.to, q.to)} }

// phases returns the periods in which throughput is measured, and the stall between them.
// The first begins after the first calls have given up.
func (s scenario) phases() (measured []period, stall period) {
	if s.isApplication() {
		return nil, period{s.length / 3, s.length/3 + s.stall}
	}
	if s.isService() {
		return nil, period{serviceStall.from, serviceStall.from + s.stall}
	}
	length, start := time.Duration(s.turns)*s.interval(), s.wait+10*s.interval()
	measured = []period{{start, start + length}}
	stall = period{start + length, start + length + s.stall}
	if s.stall > 0 {
		measured = append(measured, period{stall.to + recovery, stall.to + recovery + length})
	}
	return measured, stall
}

func (s scenario) String() string {
	shape := fmt.Sprintf("%d holders, %d sizes", s.holders, s.sizes)
	if s.isOrdinary() {
		shape = s.ordinary.String()
	} else if s.isApplication() {
		shape = s.application.String()
	} else if s.isPool() {
		shape = s.pool.String()
	} else if s.isService() {
		shape = s.service.String()
	}
	return fmt.Sprintf("%s, %s, %d clients, round trip %v, load %.1f, hold %v, "+
		"wait %v (deadline: %t), lease %v (renewed: %t), stall %v", s.kind.name, shape, s.clients,
		s.roundTrip, s.load, s.hold, s.wait, s.deadline, s.lease, s.renewed, s.stall)
}
