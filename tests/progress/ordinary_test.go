package progress

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A disturbance makes requests slow although Redis is idle.
type disturbance string

const (
	undisturbed disturbance = "no disturbance"
	jitter      disturbance = "jitter"          // each request takes up to the delay
	move        disturbance = "a move"          // from moveAt on, each takes 80 to 100% of it
	slowClient  disturbance = "one slow client" // only the first client has jitter
	busyPool    disturbance = "a busy pool"     // each waits up to the delay for a connection
)

var disturbances = [Disturbances]disturbance{jitter, move, slowClient, busyPool, undisturbed}

// A client may take learningTime to learn its new distance after a move.
const moveAt, learningTime = 2 * time.Second, 16 * time.Second

// ordinary is the part of a scenario that describes evenly used names, each at 30 to 80% of
// its capacity, on a Redis that is never busy.
type ordinary struct {
	locks       int  // the number of names
	members     int  // of the multi locks; 0 means that there are none
	steady      bool // the names are used in rotation, so they are often busy but have short queues
	nested      bool // their callers use nested locks instead
	disturbance disturbance
	delay       time.Duration
}

func (o ordinary) isOrdinary() bool { return o.locks > 0 }

func (o ordinary) String() string {
	return fmt.Sprintf("%d names (steady: %t), multi locks of %d, %s of %v", o.locks, o.steady, o.members, o.disturbance, o.delay)
}

// ordinaryCalls is about the number of calls in a scenario with multi locks, and half of
// the most in any other.
const ordinaryCalls = 3000

// drawOrdinary returns the scenario of a seed from FirstOrdinarySeed on. Consecutive seeds
// cover all disturbances and types of lock.
func drawOrdinary(seed uint64) scenario {
	d := newDice(seed, 7)
	s := scenario{
		holders: 1, clients: int(d.between(2, 7)), roundTrip: d.duration(200*time.Microsecond, 2*time.Millisecond),
		load: 0.3 + 0.5*d.Float64(), deadline: d.oneIn(2), renewed: true, lease: 30 * time.Second,
		ordinary: ordinary{locks: int(d.between(8, 201)), disturbance: disturbances[seed%Disturbances]},
	}
	s.stopsWork = d.oneIn(2)
	if seed >= FirstOrdinaryMultiSeed {
		s.kind = applicationKinds[seed%3] // plain, fair, or plain on three servers
		s.members, s.steady = min(2+d.IntN(6), s.locks/2), !d.oneIn(3)
		s.load = max(s.load, 0.3+0.5*d.Float64()) // members that are rarely busy prove little
		s.hold, s.delay = d.duration(time.Millisecond, 20*time.Millisecond), d.duration(500*time.Microsecond, 3*time.Millisecond)
		s.roundTrip /= 2
		s.wait = time.Duration(d.between(1.5, 10) * float64(s.members) * float64(s.turn()))
		s.length = max(ordinaryCalls*s.turnGap()/time.Duration(s.locks), 3*s.wait)
	} else {
		// The last but one of the service's kinds is a multi lock.
		singles := slices.Delete(slices.Clone(serviceKinds[:]), ServiceKinds-2, ServiceKinds-1)
		k := singles[seed%uint64(len(singles))]
		s.kind, s.openAccount = k.kind, k.open
		s.hold, s.delay = d.duration(20*time.Millisecond, 200*time.Millisecond), d.duration(30*time.Millisecond, 150*time.Millisecond)
		if s.length = 12 * time.Second; s.disturbance == move {
			s.length = moveAt + learningTime + 8*time.Second
		}
		for s.length*time.Duration(s.locks) > 2*ordinaryCalls*s.turnGap() {
			s.hold += s.hold / 4
		}
		s.wait = d.duration(3*s.turn(), 20*s.turn())
	}
	for n := range s.locks {
		s.names = append(s.names, fmt.Sprintf("shop:%03d", n))
	}
	s.minimalACL = slices.Contains([]string{"plain", "fair", "quorum"}, s.kind.name) && d.oneIn(4)
	return s
}

// turn returns the mean time that a call occupies its lock, with the disturbance.
func (s scenario) turn() time.Duration {
	switch s.disturbance {
	case jitter, slowClient, busyPool:
		s.roundTrip += s.delay / 2
	case move:
		s.roundTrip += s.delay
	}
	return s.hold + s.overhead()
}

// turnGap returns the mean time between two calls for one name.
func (s scenario) turnGap() time.Duration { return time.Duration(float64(s.turn()) / s.load) }

// drawOrdinaryCalls draws so few multi locks that even nested locks, which leave members idle,
// add little to the load.
func (s scenario) drawOrdinaryCalls(d dice) (calls []*call) {
	gap, rotation := s.turnGap()/time.Duration(s.locks), d.Perm(s.locks)
	for at := d.pause(gap); at < s.length; at += d.pause(gap) {
		c := &call{at: at, class: single, client: d.IntN(s.clients), names: []int{d.IntN(s.locks)}, work: d.about(s.hold)}
		switch {
		case s.members > 0 && d.oneIn(s.members*(2*s.members+4)):
			c.class, c.names = transfer, slices.Sorted(slices.Values(d.Perm(s.locks)[:s.members]))
		case s.steady:
			c.names[0] = rotation[len(calls)%s.locks]
		case s.members > 0:
		case s.disturbance == slowClient && c.client == 0:
			c.class += " of the slow client"
		case s.disturbance == move && period{moveAt, moveAt + learningTime}.contains(at):
			c.class += ", soon after the move"
		}
		calls = append(calls, c)
	}
	return calls
}

// disturb returns the Redis client of a process, with the scenario's disturbance. A hook stands
// for the busy pool, because go-redis cannot wait for a connection in virtual time.
func (r *run) disturb(options *redis.Options, process int) *redis.Client {
	var mu sync.Mutex
	d := newDice(*variant, 8+uint64(process))
	upTo := func(limit time.Duration) time.Duration {
		mu.Lock()
		defer mu.Unlock()
		if !r.started.Load() {
			return 0
		}
		return time.Duration(d.Int64N(int64(limit)))
	}
	switch {
	case r.disturbance == jitter, r.disturbance == slowClient && process == 0:
		options.Dialer = redistest.SlowPath(func() time.Duration { return upTo(r.delay) })
	case r.disturbance == move:
		options.Dialer = redistest.SlowPath(func() time.Duration {
			if !r.started.Load() || r.now() < min(moveAt, r.length/4) {
				return 0
			}
			return r.delay - upTo(r.delay/5)
		})
	}
	rdb := redistest.NewClient(options)
	if r.disturbance == busyPool {
		rdb.AddHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
			if name := cmds[0].Name(); name != "hello" && name != "client" { // see redistest.SlowPath
				time.Sleep(upTo(r.delay))
			}
			return send()
		}))
	}
	return rdb
}

// lockNested locks the names one by one within the scenario's wait, in the order of a multi
// lock. It returns the first hold, whose Unlock releases all.
func (r *run) lockNested(ctx context.Context, c *call) (holdfast.Hold, error) {
	serverOf := func(name int) string { return r.servers[name%len(r.servers)].Addr() }
	order := slices.SortedStableFunc(slices.Values(c.names), func(a, b int) int { return cmp.Compare(serverOf(a), serverOf(b)) })
	end, all := time.Now().Add(r.wait), nestedHolds{}
	for _, name := range order {
		h, err := r.openNames(r.fleet[c.client], []int{name}).Lock(ctx, holdfast.WithWait(max(time.Until(end), 0)))
		if err != nil {
			r.mustSucceed("Unlock", all.Unlock(r.Context()))
			return nil, err
		}
		all.holds = append(all.holds, h)
	}
	return all, nil
}

// nestedHolds supports only Unlock.
type nestedHolds struct {
	holdfast.Hold
	holds []holdfast.Hold
}

func (n nestedHolds) Unlock(ctx context.Context) (err error) {
	for _, h := range slices.Backward(n.holds) {
		err = cmp.Or(err, h.Unlock(ctx))
	}
	return err
}

// checkAgainstNestedLocks repeats the calls with nested locks. Multi locks must serve nine
// tenths of the calls that those serve within half of the wait, and must not make more single
// locks fail.
func (r *run) checkAgainstNestedLocks(seed uint64, report Report) {
	s := r.scenario
	s.nested = true
	control, inTime := play(r.T, s, seed), 0
	for _, c := range control.served() {
		if c.class == transfer && c.waited.length() <= s.wait/2 {
			inTime++
		}
	}
	r.Logf("with nested locks, %d acquired within half of the wait:", inTime)
	singles, multi := control.report().Classes[single], report.Classes[transfer]
	if got := multi.Calls() - multi.Failed; got < inTime*9/10-1 {
		r.Errorf("multi locks: got %d acquisitions, want nine tenths of %d", got, inTime)
	}
	if got := report.Classes[single].Failed; got > singles.Failed+singles.Failed/4+singles.Calls()/200 {
		r.Errorf("single locks: got %d failures, want about %d at most", got, singles.Failed)
	}
}

// The control for the ordinary loads without multi locks is the last release; see "make
// test-progress".
func TestMultiLocksServeOrdinaryLoadsAsNestedLocksDo(t *testing.T) {
	redistest.Long(t) // TestAMultiLockWorksWithAShortWait in tests/multilock is quicker
	t.Parallel()
	first, count := uint64(FirstOrdinaryMultiSeed), *seeds/6
	if count == 0 {
		first, count = FirstOrdinaryMultiSeed+45, 1 // members that are rarely free together
	}
	for i := range count {
		seed := first + i
		redistest.RunVirtual(t, fmt.Sprint(seed), func(t *testing.T) { check(t, drawOrdinary(seed), seed) })
	}
}

// Requests take up to 71 ms, which looks like a lasting backlog. Without any rule for a backlog,
// 1.5% of the calls fail, and 3 to 4% if all repeated attempts wait for the window.
func TestJitterRarelyDelaysRepeatedAttempts(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const seed = FirstOrdinarySeed
		if o := play(t, drawOrdinary(seed), seed).report().Classes[single]; o.Failed > o.Calls()/40 {
			t.Errorf("got %v, want at most 2.5%% failed", o)
		}
	})
}
