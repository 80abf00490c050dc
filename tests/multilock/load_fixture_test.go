package multilock_test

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

// A loadFixture is a few servers, and callers that keep locking names on them in closed
// loops. It fails the test if a name ever has two holders.
type loadFixture struct {
	*testing.T
	servers []*redistest.Server
	ctx     context.Context // canceled by stop
	stop    func()          // stops the callers and waits for them
	callers sync.WaitGroup
	inside  sync.Map // by name, an *atomic.Int32 that counts its holders
}

func newLoadFixture(t *testing.T, servers int, roundTrip time.Duration) *loadFixture {
	ctx, cancel := context.WithCancel(t.Context())
	f := &loadFixture{T: t, ctx: ctx}
	f.stop = func() { cancel(); f.callers.Wait() }
	for range servers {
		s := redistest.Start(t)
		s.SetRoundTrip(roundTrip)
		f.servers = append(f.servers, s)
	}
	slices.SortFunc(f.servers, func(a, b *redistest.Server) int { return strings.Compare(a.Addr(), b.Addr()) })
	return f
}

// A process has one client for each server.
type process []*holdfast.Client

func (f *loadFixture) newProcess(opts ...holdfast.Option) (p process) {
	for _, s := range f.servers {
		p = append(p, newClient(f.T, s.Addr(), opts...))
	}
	return p
}

// quorum returns the quorum lock of name on all servers.
func (p process) quorum(name string) holdfast.Lock { return p[0].RedLock(p.everywhere(name)...) }

// everywhere returns the plain locks of name on all servers.
func (p process) everywhere(name string) (locks []holdfast.Lock) {
	for _, c := range p {
		locks = append(locks, c.RLock(name))
	}
	return locks
}

// work occupies the names for between half of mean and one and a half times as long.
func (f *loadFixture) work(mean time.Duration, names ...string) func(context.Context) error {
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

// A loop is a caller that repeats one call until the fixture stops.
type loop struct {
	calls   atomic.Int64 // the number that have succeeded
	longest atomic.Int64 // the duration of the longest one
}

func (l *loop) longestCall() time.Duration { return time.Duration(l.longest.Load()) }

// repeat starts a loop, with a pause of the given mean length between two calls.
func (f *loadFixture) repeat(pause time.Duration, call func(context.Context) error) *loop {
	l := &loop{}
	f.callers.Go(func() {
		for f.ctx.Err() == nil {
			start := time.Now()
			err := call(f.ctx)
			l.longest.Store(max(l.longest.Load(), int64(time.Since(start))))
			if err == nil {
				l.calls.Add(1)
			} else if f.ctx.Err() == nil {
				f.Errorf("a caller got %v, want nil", err)
				return
			}
			time.Sleep(rand.N(2*pause + 1))
		}
	})
	return l
}

// keepBusy starts a loop that holds l for about the given time, without a pause.
func (f *loadFixture) keepBusy(l holdfast.Lock, hold time.Duration, opts ...holdfast.AcquireOption) *loop {
	return f.repeat(0, func(ctx context.Context) error { return l.Do(ctx, f.work(hold, l.Name()), opts...) })
}

// A tally is what some loops achieved in a period.
type tally struct {
	perSecond  float64
	leastShare float64 // of the least successful loop; 1 is an even share
	requests   float64 // per successful call, to all servers
}

// measure sleeps for d and returns what the loops achieved meanwhile.
func (f *loadFixture) measure(d time.Duration, loops []*loop) tally {
	requests := -f.requestCount()
	for _, l := range loops {
		l.calls.Store(0)
	}
	time.Sleep(d)
	total, least := 0.0, float64(loops[0].calls.Load())
	for _, l := range loops {
		total, least = total+float64(l.calls.Load()), min(least, float64(l.calls.Load()))
	}
	requests += f.requestCount()
	return tally{total / d.Seconds(), least * float64(len(loops)) / max(total, 1), float64(requests) / max(total, 1)}
}

func (f *loadFixture) requestCount() (n int64) {
	for _, s := range f.servers {
		n += (&fixture.Env{T: f.T, Server: s}).RequestCount()
	}
	return n
}

// nest acquires the locks one inside the other, and then calls fn.
func nest(ctx context.Context, locks []holdfast.Lock, fn func(context.Context) error) error {
	if len(locks) == 0 {
		return fn(ctx)
	}
	return locks[0].Do(ctx, func(ctx context.Context) error { return nest(ctx, locks[1:], fn) })
}
