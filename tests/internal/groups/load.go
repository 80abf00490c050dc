package groups

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

const ms = time.Millisecond

// A Load is a few servers, and callers that keep locking names on them in closed
// loops. It fails the test if a name ever has two holders.
type Load struct {
	*testing.T
	Servers []*redistest.Server
	Ctx     context.Context // canceled by Stop
	Stop    func()          // stops the callers and waits for them
	Callers sync.WaitGroup
	inside  sync.Map // by name, an *atomic.Int32 that counts its holders
}

func NewLoad(t *testing.T, servers int, roundTrip time.Duration) *Load {
	ctx, cancel := context.WithCancel(t.Context())
	f := &Load{T: t, Ctx: ctx}
	f.Stop = func() { cancel(); f.Callers.Wait() }
	for range servers {
		s := redistest.Start(t)
		s.SetRoundTrip(roundTrip)
		f.Servers = append(f.Servers, s)
	}
	slices.SortFunc(f.Servers, func(a, b *redistest.Server) int { return strings.Compare(a.Addr(), b.Addr()) })
	return f
}

// A Process has one client for each server.
type Process []*holdfast.Client

func (f *Load) NewProcess(opts ...holdfast.Option) (p Process) {
	for _, s := range f.Servers {
		p = append(p, NewClient(f.T, s.Addr(), opts...))
	}
	return p
}

// Quorum returns the quorum lock of name on all servers.
func (p Process) Quorum(name string) holdfast.Lock { return p[0].RedLock(p.Everywhere(name)...) }

// Everywhere returns the plain locks of name on all servers.
func (p Process) Everywhere(name string) (locks []holdfast.Lock) {
	for _, c := range p {
		locks = append(locks, c.RLock(name))
	}
	return locks
}

// Work occupies the names for between half of mean and one and a half times as long.
func (f *Load) Work(mean time.Duration, names ...string) func(context.Context) error {
	return func(context.Context) error {
		for _, name := range names {
			holders, _ := f.inside.LoadOrStore(name, new(atomic.Int32))
			if n := holders.(*atomic.Int32).Add(1); n > 1 {
				f.Errorf("%s: got %d holders, want 1", name, n)
			}
			defer holders.(*atomic.Int32).Add(-1)
		}
		time.Sleep(mean/2 + rand.N(mean))
		return nil
	}
}

// A Loop is a caller that repeats one call until the fixture stops.
type Loop struct {
	Calls   atomic.Int64 // the number that have succeeded
	Longest atomic.Int64 // the duration of the longest one
}

func (l *Loop) LongestCall() time.Duration { return time.Duration(l.Longest.Load()) }

// Repeat starts a loop, with a pause of the given mean length between two calls.
func (f *Load) Repeat(pause time.Duration, call func(context.Context) error) *Loop {
	l := &Loop{}
	f.Callers.Go(func() {
		for f.Ctx.Err() == nil {
			start := time.Now()
			err := call(f.Ctx)
			l.Longest.Store(max(l.Longest.Load(), int64(time.Since(start))))
			if err == nil {
				l.Calls.Add(1)
			} else if f.Ctx.Err() == nil {
				f.Errorf("a caller got %v, want nil", err)
				return
			}
			time.Sleep(rand.N(2*pause + 1))
		}
	})
	return l
}

// KeepBusy starts a loop that holds l for about the given time, without a pause.
func (f *Load) KeepBusy(l holdfast.Lock, hold time.Duration, opts ...holdfast.AcquireOption) *Loop {
	return f.Repeat(0, func(ctx context.Context) error { return l.Do(ctx, f.Work(hold, l.Name()), opts...) })
}

// StartContenders starts n processes that compete for one lock, with 10 ms of work.
func (f *Load) StartContenders(n int, open func(Process) holdfast.Lock, opts ...holdfast.AcquireOption) (loops []*Loop) {
	for range n {
		l := open(f.NewProcess())
		loops = append(loops, f.Repeat(0, func(ctx context.Context) error {
			err := l.Do(ctx, f.Work(10*ms, "orders"), opts...)
			for len(opts) > 0 && err != nil && ctx.Err() == nil { // its wait has ended
				err = l.Do(ctx, f.Work(10*ms, "orders"), opts...)
			}
			return err
		}))
	}
	time.Sleep(time.Duration(n) * 15 * ms)
	return loops
}

// OpenQuorum returns the quorum lock that most tests contend for.
func OpenQuorum(p Process) holdfast.Lock { return p.Quorum("orders") }

// A Tally is what some loops achieved in a period.
type Tally struct {
	PerSecond  float64
	LeastShare float64 // of the least successful loop; 1 is an even share
	Requests   float64 // per successful call, to all servers
}

// Measure sleeps for d and returns what the loops achieved meanwhile.
func (f *Load) Measure(d time.Duration, loops []*Loop) Tally {
	requests := -f.RequestCount()
	for _, l := range loops {
		l.Calls.Store(0)
	}
	time.Sleep(d)
	total, least := 0.0, float64(loops[0].Calls.Load())
	for _, l := range loops {
		total, least = total+float64(l.Calls.Load()), min(least, float64(l.Calls.Load()))
	}
	requests += f.RequestCount()
	return Tally{total / d.Seconds(), least * float64(len(loops)) / max(total, 1), float64(requests) / max(total, 1)}
}

func (f *Load) RequestCount() (n int64) {
	for _, s := range f.Servers {
		n += (&fixture.Env{T: f.T, Server: s}).RequestCount()
	}
	return n
}

// Nest acquires the locks one inside the other, and then calls fn.
func Nest(ctx context.Context, locks []holdfast.Lock, fn func(context.Context) error) error {
	if len(locks) == 0 {
		return fn(ctx)
	}
	return locks[0].Do(ctx, func(ctx context.Context) error { return Nest(ctx, locks[1:], fn) })
}
