package progress

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

var utilization = flag.Float64("utilization", 0, "unless 0, the fraction of Redis's capacity that each service needs")

// A service is the part of a scenario that describes hundreds of evenly used names on a Redis
// with a finite capacity. A stall builds a backlog at all of them.
type service struct {
	accounts    int     // the number of names
	rate        float64 // calls a second
	utilization float64 // the fraction of Redis's capacity that they need before the stall
	openAccount accountOpener

	// Instead of the stall, each command may take slowdown times as long for a while.
	overload time.Duration
	slowdown int
}

// An accountOpener returns the function that locks an account. c has one client per server.
// size is 1 or 2, and only a multi lock uses the other account.
type accountOpener func(c []*holdfast.Client, account, other string, size int) fixture.AcquireFunc

func (s service) isService() bool { return s.accounts > 0 }

func (s service) String() string {
	return fmt.Sprintf("%.0f calls a second for %d names, %.0f%% of Redis's capacity", s.rate, s.accounts, 100*s.utilization)
}

// The timeline of a service. Redis's capacity is unlimited until the calibration has shown
// how many commands the load needs.
var (
	calibration  = period{time.Second, 2 * time.Second}
	serviceStall = period{3 * time.Second, 5 * time.Second}
)

// recovered returns the period in which calls must succeed again.
func (s service) recovered() period {
	from := serviceStall.to + 5*time.Second
	if s.overload > 0 {
		from += s.overload + 3*time.Second // 10 s after it
	}
	return period{from, from + 2*time.Second}
}

// The classes of a service's calls, by their arrival.
const (
	beforeStall   = "before the stall"
	inBacklog     = "in the stall or up to 5 s after it"
	afterRecovery = "from 5 s after the stall"
	atTheEnd      = "in the last wait of the run"
)

var singleLocks = [3]float64{0.5, 0.45, 0.35}

// serviceKinds has the utilization up to which each type of lock must recover. A fair lock
// always has a queue, and a quorum lock repeats the rounds that slow servers miss.
var serviceKinds = [ServiceKinds]struct {
	kind        kind
	utilization [3]float64 // with up to 6, 20 and 64 clients
	open        accountOpener
}{
	{kinds[0], singleLocks, func(c []*holdfast.Client, name, _ string, _ int) fixture.AcquireFunc { return c[0].RLock(name).Lock }},
	{kinds[1], [3]float64{0.2, 0.2, 0.2}, func(c []*holdfast.Client, name, _ string, _ int) fixture.AcquireFunc { return c[0].FairLock(name).Lock }},
	{kinds[2], singleLocks, func(c []*holdfast.Client, name, _ string, _ int) fixture.AcquireFunc {
		return c[0].FencedLock(name).Lock
	}},
	{kinds[3], singleLocks, func(c []*holdfast.Client, name, _ string, _ int) fixture.AcquireFunc {
		return c[0].ReadWriteLock(name).WriteLock().Lock
	}},
	{kinds[4], singleLocks, func(c []*holdfast.Client, name, _ string, size int) fixture.AcquireFunc {
		if size == 1 {
			return c[0].ReadWriteLock(name).ReadLock().Lock
		}
		return c[0].ReadWriteLock(name).WriteLock().Lock
	}},
	{kinds[5], singleLocks, func(c []*holdfast.Client, name, _ string, size int) fixture.AcquireFunc {
		return fixture.AcquirePermits(c[0].Semaphore(name, holdfast.WithInitialPermits(2)).Acquire, size)
	}},
	{kinds[6], singleLocks, func(c []*holdfast.Client, name, _ string, size int) fixture.AcquireFunc {
		return fixture.AcquirePermits(c[0].PermitSemaphore(name, holdfast.WithInitialPermits(2)).Acquire, size)
	}},
	{groupKinds[0], [3]float64{0.5, 0.4, 0.15}, func(c []*holdfast.Client, name, other string, _ int) fixture.AcquireFunc {
		return c[0].MultiLock(c[0].RLock(name), c[0].RLock(other)).Lock
	}},
	{groupKinds[4], [3]float64{0.3, 0.3, 0.2}, func(c []*holdfast.Client, name, _ string, _ int) fixture.AcquireFunc {
		return c[0].RedLock(c[0].RLock(name), c[1].RLock(name), c[2].RLock(name)).Lock
	}},
}

// drawService returns the scenario of a seed from FirstServiceSeed on. Consecutive seeds cover
// all kinds with 6, 64, 2 and 20 clients, first with short waits and then with long ones.
func drawService(seed uint64) scenario {
	d, n := newDice(seed, 6), seed-FirstServiceSeed
	k := serviceKinds[n%ServiceKinds]
	s := scenario{
		kind: k.kind, holders: 1, clients: []int{6, 64, 2, 20}[n/ServiceKinds%4],
		roundTrip: d.duration(200*time.Microsecond, 2*time.Millisecond), hold: d.duration(5*time.Millisecond, 15*time.Millisecond),
		wait: d.duration(time.Second, 3*time.Second), deadline: d.oneIn(2),
		renewed: true, lease: 30 * time.Second, stall: serviceStall.length(),
		service: service{accounts: int(d.between(200, 400)), rate: d.between(700, 1400), openAccount: k.open},
	}
	if s.kind.openGroup != nil {
		s.rate /= 2
	}
	if n/ServiceKinds/4%2 == 1 {
		s.wait *= 4
	}
	fleet, _ := slices.BinarySearch([]int{6, 20, 64}, s.clients)
	s.utilization = k.utilization[fleet]
	if s.kind.name == "multi" && s.clients > 20 && s.wait > 3*time.Second {
		s.utilization = 0.1
	}
	if *utilization > 0 {
		s.utilization = *utilization
	}
	s.minimalACL = (s.kind.name == "plain" || s.kind.openGroup != nil) && d.oneIn(3)
	s.load = s.rate * s.interval().Seconds()
	return s
}

// drawServiceCalls keeps up the load for the whole wait of the calls that are measured. They
// would otherwise succeed even in a lasting backlog.
func (s scenario) drawServiceCalls(d dice) (calls []*call) {
	recovered := s.recovered()
	for at := time.Duration(0); at < recovered.to+s.wait; at += d.pause(s.gap()) {
		c := &call{at: at, class: inBacklog, client: d.IntN(s.clients), size: 1 + d.IntN(2), work: d.about(s.hold)}
		c.accounts = [2]string{fmt.Sprint("shop:", d.IntN(s.accounts)), fmt.Sprint("shop:", d.IntN(s.accounts))}
		if at < serviceStall.from {
			c.class = beforeStall
		} else if recovered.contains(at) {
			c.class = afterRecovery
		} else if at >= recovered.to {
			c.class = atTheEnd
		}
		calls = append(calls, c)
	}
	return calls
}

// limitCapacity gives each server the capacity at which the busiest has the scenario's
// utilization.
func (r *run) limitCapacity() {
	var processors []*redistest.Processor
	for _, server := range r.servers {
		p, err := server.LimitCapacity()
		if err != nil {
			r.Fatal(err)
		}
		processors = append(processors, p)
	}
	commands := func() (n int64) {
		for _, p := range processors {
			n = max(n, p.Commands())
		}
		return n
	}
	r.at(calibration.from, func() {
		before := commands()
		time.Sleep(calibration.length())
		serviceTime := time.Duration(r.utilization * float64(calibration.length()) / float64(commands()-before))
		var busy []int64
		for r.now() < r.recovered().to {
			current := serviceTime
			if (period{serviceStall.from, serviceStall.from + r.overload}).contains(r.now()) {
				current *= time.Duration(r.slowdown)
			}
			for _, p := range processors {
				p.SetServiceTime(current)
			}
			before = commands()
			time.Sleep(time.Second)
			busy = append(busy, 100*(commands()-before)*int64(current)/int64(time.Second))
		}
		r.Logf("%v a command; Redis's utilization in each second from %v: %v", serviceTime, calibration.to, busy)
	})
}

// checkRecovery requires that 95% of the calls succeed in the period of service.recovered.
func (r *run) checkRecovery(report Report) {
	if o := report.Classes[afterRecovery]; 100*o.Completed < 95*o.Calls() {
		r.Errorf("recovery: got %v, want 95%% completed", o)
	}
}

func TestAServiceRecoversFromABacklog(t *testing.T) {
	redistest.Long(t) // tests/waiting/backlog_test.go covers each rule
	t.Parallel()
	first, count := uint64(FirstServiceSeed), *seeds/4
	if count == 0 {
		first, count = FirstServiceSeed+7, 1 // multi locks, which need every rule for a backlog
	}
	for i := range count {
		seed := first + i
		redistest.RunVirtual(t, fmt.Sprint(seed), func(t *testing.T) { check(t, drawService(seed), seed) })
	}
}

// The clients must not learn the delay as a longer distance.
func TestAServiceRecoversFromALongOverload(t *testing.T) {
	redistest.Long(t) // TestALastingDelayIsADistanceOnlyIfItIsSteadyAndPlausible covers the rule
	t.Parallel()
	const seed = FirstServiceSeed
	for _, slowdown := range []int{2, 3} {
		s := drawService(seed)
		s.stall, s.overload, s.slowdown = 0, 25*time.Second, slowdown
		redistest.RunVirtual(t, fmt.Sprint(slowdown, " times slower"), func(t *testing.T) { check(t, s, seed) })
	}
}
