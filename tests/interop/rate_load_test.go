package interop

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// Two Go clients and a Java client saturate one limiter. No interval has more permits
// than the rate, and every client keeps getting some.
func TestGoAndJavaTogetherStayWithinTheRate(t *testing.T) {
	for _, d := range deployments {
		runRateCases(t, d, d.client(t, "Java", settings{}), redissonVersion, []rateCase{
			saturation(10, 100*time.Millisecond, time.Second),
		})
	}
}

// The same holds for longer and at other rates. With -v, the test logs each side's share.
func TestGoAndJavaShareASaturatedRateLimiter(t *testing.T) {
	skipInCore(t)
	const duration = 10 * time.Second
	for _, d := range deployments {
		runRateCases(t, d, d.client(t, "Java", settings{}), redissonVersion, []rateCase{
			saturation(5, time.Second, duration),
			saturation(100, time.Second, duration),
			saturation(1000, time.Second, duration),
			saturation(10, 100*time.Millisecond, duration),
			{"a large request", largeRequest},
			{"Java changes the limiter", javaChangesABusyLimiter},
		})
	}
}

// saturation returns a case that runs until it has used the allowance of the given
// duration, however long that takes.
func saturation(rate int, interval, duration time.Duration) rateCase {
	return rateCase{fmt.Sprintf("%d per %v", rate, interval), func(f *rateFixture) {
		l := f.newRateLoad(rate, interval)
		clients := []*atomic.Int64{l.startGo(16, 1), l.startGo(16, 1), l.startJava(8)}
		l.awaitPermits("permits", &l.total, rate*int(duration/interval))
		// By now all clients compete, so none of them finds unused permits.
		for i, permits := range clients {
			l.awaitPermits(fmt.Sprintf("permits of client %d", i+1), permits, 3)
		}
		l.check()
	}}
}

// Requests for the whole rate complete, although Java takes each permit that returns.
func largeRequest(f *rateFixture) {
	const rate, interval = 10, time.Second
	l := f.newRateLoad(rate, interval)
	// Spread Java's grants over the interval, so that they never return together.
	for range rate {
		l.acquireInJava(f.worker)
		time.Sleep(interval / rate)
	}
	l.awaitPermits("permits of Java", l.startJava(4), rate)
	l.awaitPermits("permits of Go", l.startGo(1, rate), 2*rate)
	l.check()
}

// Go's callers keep getting permits, without errors, while Java changes the limiter.
func javaChangesABusyLimiter(f *rateFixture) {
	const rate, millis = 20, 100
	l := f.newRateLoad(rate, millis*time.Millisecond)
	permits := l.startGo(16, 1)
	for _, change := range []request{
		{Op: "setRate", Permits: 40, Millis: millis},
		{Op: "updateRate", Permits: 10, Millis: millis, KeepState: true},
		{Op: "release", Permits: 7},
		{Op: "updateRate", Permits: 30, Millis: millis, PerClient: true},
		{Op: "updateRate", Permits: 30, Millis: millis},
		{Op: "delete"},
	} {
		l.awaitPermits("permits before "+change.Op, permits, 3*rate)
		f.wantJava(change.Op, change, true)
	}
	l.awaitPermits("permits after delete", permits, 3*rate)
	l.stop()
	f.wantRate(f.limiter(1), "OVERALL", rate, millis*time.Millisecond)
	f.wantJava("acquire", request{Permits: rate}, true)
	f.wantWeights("0 [20]")
}

// A grant is a number of permits that were granted at some time from earliest to latest,
// in microseconds.
type grant struct {
	side             string
	permits          int
	earliest, latest int64
}

// A rateLoad is a set of callers that acquire permits in a loop.
type rateLoad struct {
	*rateFixture
	rate      int
	interval  time.Duration
	recording func() []timedCommand
	callers   sync.WaitGroup
	stopping  atomic.Bool
	total     atomic.Int64 // permits of all callers

	mu    sync.Mutex
	calls []grant // from the start to the end of each call, by the monotonic clock
}

// newRateLoad creates the limiter from Go, and starts recording.
func (f *rateFixture) newRateLoad(rate int, interval time.Duration) *rateLoad {
	f.must("SetRate", f.limiter(rate).SetRate(f.Context(), rate, interval))
	l := &rateLoad{rateFixture: f, rate: rate, interval: interval}
	l.recording = f.record()
	return l
}

// startGo starts a new Go client whose callers each acquire n permits at a time.
func (l *rateLoad) startGo(callers, n int) (permits *atomic.Int64) {
	limiter := l.newClient().RateLimiter(l.name, l.rate, l.interval)
	return l.start(callers, func(int) int { return l.acquireInGo(limiter, n) })
}

// startJava starts Java threads that each acquire one permit at a time.
func (l *rateLoad) startJava(threads int) (permits *atomic.Int64) {
	return l.start(threads, func(i int) int { return l.acquireInJava(fmt.Sprint(l.worker, "-", i)) })
}

// start runs callers until stop is called or acquire returns no permits. It returns the
// counter of their permits.
func (l *rateLoad) start(callers int, acquire func(caller int) (permits int)) *atomic.Int64 {
	var permits atomic.Int64
	for i := range callers {
		l.callers.Go(func() {
			for n := -1; n != 0 && !l.stopping.Load(); {
				n = acquire(i)
				permits.Add(int64(n))
			}
		})
	}
	l.Cleanup(l.callers.Wait) // after a failure, the canceled context ends them
	return &permits
}

func (l *rateLoad) acquireInGo(limiter *holdfast.RateLimiter, n int) (permits int) {
	start := now()
	if err := limiter.Acquire(l.Context(), n); err != nil {
		if l.Context().Err() == nil {
			l.Errorf("Acquire(%d): %v", n, err)
		}
		return 0
	}
	return l.add(grant{"Go", n, start / 1000, now()/1000 + 1})
}

func (l *rateLoad) acquireInJava(worker string) (permits int) {
	select {
	case got := <-l.send(worker, "acquire", request{Permits: 1}):
		if got.Error != "" {
			l.Errorf("Java's acquire: %s: %s", got.Error, got.Message)
			return 0
		}
		// Redisson rounds its clock down, so a grant can count from before its call.
		return l.add(grant{"Java", 1, got.Start/1000 - 1000, got.End/1000 + 1})
	case <-l.Context().Done():
		return 0
	}
}

func (l *rateLoad) add(g grant) (permits int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.calls = append(l.calls, g)
	l.total.Add(int64(g.permits))
	return g.permits
}

// awaitPermits waits until the counter has grown by n. It fails only if the counter stalls.
func (l *rateLoad) awaitPermits(what string, permits *atomic.Int64, n int) {
	l.Helper()
	before := permits.Load()
	redistest.AwaitCount(l, what, n, func() int { return int(permits.Load() - before) })
}

// stop lets every call finish, so that each grant reaches its caller.
func (l *rateLoad) stop() {
	l.Helper()
	l.stopping.Store(true)
	stopped := make(chan struct{})
	go func() { l.callers.Wait(); close(stopped) }()
	select {
	case <-stopped:
		l.rdb.settle()
	case <-time.After(callLimit):
		l.Fatalf("timed out after %v waiting for the last calls", callLimit)
	}
}

// check stops the callers and verifies the limit twice: from the times that Redis has
// recorded, which are precise, and from the callers' own, which do not rely on the format.
func (l *rateLoad) check() {
	l.Helper()
	saturatedUntil := time.Now().UnixMicro()
	l.stop()
	recorded := l.recordedGrants()
	for source, grants := range map[string][]grant{"Redis": recorded, "the callers": l.calls} {
		if got := busiestInterval(grants, l.interval); got > l.rate {
			l.Errorf("according to %s: got %d permits within %v, want at most %d", source, got, l.interval, l.rate)
		}
	}
	for _, side := range []string{"Go", "Java"} {
		if got, want := permitsOf(recorded, side), permitsOf(l.calls, side); got < want {
			l.Errorf("%s's permits in Redis: got %d, want the %d that its callers received", side, got, want)
		}
	}
	l.logShares(slices.DeleteFunc(recorded, func(g grant) bool { return g.latest > saturatedUntil }))
}

// claimant matches the ID in a claim of the key holdfast_turns.
var claimant = regexp.MustCompile(`;(\S{16}) `)

// recordedGrants returns the grants that scripts have added to the log.
//
// A Go grant happens at its score, which is the server's time. Java's score is its own
// clock before the request is sent, so its grant happens between that and the command.
func (l *rateLoad) recordedGrants() (grants []grant) {
	l.Helper()
	claimants, byMember := map[string]bool{}, map[string]grant{}
	for _, c := range l.recording() {
		switch {
		case c.args[0] == "SET" && c.args[1] == l.key("holdfast_turns"):
			for _, found := range claimant.FindAllStringSubmatch(c.args[2], -1) {
				claimants[found[1]] = true
			}
		case c.args[0] == "ZADD" && c.args[1] == l.key("permits"):
			id, weight, err := decodeMember(c.args[3])
			l.must("ZADD", err)
			score, err := strconv.ParseFloat(c.args[2], 64)
			l.must("ZADD", err)
			at := int64(math.Round(score * 1000))
			if at > c.at {
				l.Fatalf("score: got %d µs, want at most the server's time %d", at, c.at)
			}
			// Permits collected under a claimant's ID are not a grant. A duplicate moves
			// its entry, and callers receive only the last one.
			if claimants[id] {
				continue
			}
			if strings.Contains(c.args[2], ".") {
				byMember[c.args[3]] = grant{"Go", weight, at, at}
			} else {
				byMember[c.args[3]] = grant{"Java", weight, at, c.at}
			}
		}
	}
	for _, g := range byMember {
		grants = append(grants, g)
	}
	return grants
}

// busiestInterval returns the most permits that were certainly granted less than an
// interval apart.
func busiestInterval(grants []grant, interval time.Duration) (most int) {
	grants = slices.SortedFunc(slices.Values(grants), func(a, b grant) int { return cmp.Compare(a.earliest, b.earliest) })
	for i, first := range grants {
		end, permits := first.earliest+interval.Microseconds(), 0
		for _, g := range grants[i:] {
			if g.earliest >= end {
				break
			}
			if g.latest < end {
				permits += g.permits
			}
		}
		most = max(most, permits)
	}
	return most
}

func permitsOf(grants []grant, side string) (permits int) {
	for _, g := range grants {
		if g.side == side {
			permits += g.permits
		}
	}
	return permits
}

// logShares logs Java's share and the utilization. Both depend on the machine's load.
func (l *rateLoad) logShares(grants []grant) {
	l.Helper()
	var times []int64 // of each permit
	for i, g := range grants {
		grants[i].earliest = g.latest
		times = append(times, slices.Repeat([]int64{g.latest}, g.permits)...)
	}
	slices.Sort(times)
	// With full use, each permit follows the one that it replaces by exactly an interval.
	// Dividing by the duration instead would depend on where the last burst falls.
	var cycles, elapsed int64
	for i := l.rate; i < len(times); i++ {
		cycles++
		elapsed += times[i] - times[i-l.rate]
	}
	java := 100 * float64(permitsOf(grants, "Java")) / float64(len(times))
	l.Logf("%d permits: Go %.1f%%, Java %.1f%%; utilization %.1f%%; at most %d per interval by the time of execution",
		len(times), 100-java, java, 100*float64(cycles*l.interval.Microseconds())/float64(elapsed), busiestInterval(grants, l.interval))
}
