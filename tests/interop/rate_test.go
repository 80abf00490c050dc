package interop

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// rateCases hold for every supported version of Redisson.
var rateCases = []rateCase{
	{"created by Go", rateCreatedByGo},
	{"created by Java", rateCreatedByJava},
	{"names", rateNames},
	{"large weights", largeWeights},
	{"fractional scores", fractionalScores},
	{"shared entries", sharedEntries},
	{"collected entries", collectedEntries},
	{"a negative counter", negativeCounter},
	{"Java sets the rate", javaSetsTheRate},
	{"Java updates the rate", javaUpdatesTheRate},
	{"Go updates the rate", goUpdatesTheRate},
	{"a constructor lowers the rate", constructorLowersTheRate},
	{"Java releases", javaReleases},
	{"delete", deleteFromEitherSide},
	{"keep-alive from Go", keepAliveFromGo},
	{"keep-alive from Java", keepAliveFromJava},
	{"a fixed TTL from Java", fixedTTLFromJava},
	{"per client", perClientLimiter},
}

// Each side uses a rate limiter that the other has created, changed or deleted, and
// accounts for the other's grants.
func TestRateLimitersAreSharedWithRedisson(t *testing.T) {
	for _, d := range deployments {
		runRateCases(t, d, d.client(t, "Java", settings{}), redissonVersion, rateCases)
	}
}

// Java needs no trySetRate after Go's first call, and a late one changes nothing.
func rateCreatedByGo(f *rateFixture) {
	l := f.limiter(10)
	f.wantJavaError("tryAcquire", request{Permits: 1}, "RateLimiter is not initialized")
	f.goTries(l, 3, true)
	f.wantHash("interval:3600000 keepAliveTime:0 rate:10 type:0")
	f.wantRate(l, "OVERALL", 10, time.Hour)
	f.wantAvailable(l, 7)
	f.javaTries(8, false)
	f.javaTries(7, true)
	f.wantJava("trySetRate", hourly(99), false)
	f.goTries(l, 1, false)
	f.wantWeights("0 [3 7]")
	f.wantTTLs(0, f.sharedKeys()...)
}

// Java's rate wins over the constructor's, and Go credits Java's expired grants.
func rateCreatedByJava(f *rateFixture) {
	l := f.goSide.RateLimiter(f.name, 99, time.Second)
	f.wantJava("trySetRate", hourly(10), true)
	f.wantRate(l, "OVERALL", 10, time.Hour)
	f.goTries(l, 2, true) // Java has not created the counter yet
	f.javaTries(8, true)
	f.wantAvailable(l, 0)
	f.expire(8)
	f.goTries(l, 7, true)
	f.wantWeights("1 [2 7]")
	var refusal *holdfast.RateLimitError
	if err := l.TryAcquire(f.Context(), 2, 0); !errors.As(err, &refusal) || refusal.RetryAfter < 45*time.Minute {
		f.Errorf("TryAcquire: got %v, want a retry in about an hour", err)
	}
}

// Both sides derive the same keys, also from names with braces and through a name mapper.
func rateNames(f *rateFixture) {
	base := f.name
	for i, format := range []string{"%s", "{%s}:tagged", "tagged:{%s}", "%s with spaces, é and 锁", "%s" + strings.Repeat("x", 4000)} {
		f.name = fmt.Sprintf(format, fmt.Sprint(base, i))
		f.goTries(f.limiter(5), 2, true)
		f.javaTries(3, true)
		f.wantWeights("0 [2 3]")
		f.wantKeys(f.sharedKeys()...)
	}

	f.name = base + "-mapped"
	with := settings{prefix: "tenant:"}
	mapped, err := openRemote(f.java.agent, "Java", f.deployment, with)
	f.must("open a Java client", err)
	f.Cleanup(mapped.close)
	f.java, f.goSide = mapped, f.newClient(holdfast.WithNameMapper(func(name string) string { return with.prefix + name }))
	f.goTries(f.limiter(5), 2, true)
	f.javaTries(3, true)
	f.name = with.prefix + f.name
	f.wantWeights("0 [2 3]")
}

// Each side decodes all four bytes of the other's weights.
func largeWeights(f *rateFixture) {
	const fromGo, fromJava = 0x01020304, 0x05060708
	l := f.limiter(fromGo + fromJava + 1)
	f.goTries(l, fromGo, true)
	f.javaTries(fromJava, true)
	f.expire(fromGo)
	f.wantJava("available", request{}, fromGo+1)
	f.javaTries(1, true)
	f.expire(fromJava)
	f.goTries(l, 2, true)
	f.wantWeights(fmt.Sprint(fromGo+fromJava-2, " [1 2]"))
}

// Java computes its delay from a score with microseconds, waits, and then prunes the entry.
func fractionalScores(f *rateFixture) {
	const interval = 300 * time.Millisecond
	l := f.goSide.RateLimiter(f.name, 2, interval)
	f.goTries(l, 2, true)
	_, before := f.state()
	f.wantJava("acquire", request{Permits: 1}, true)
	f.wantWeights("1 [1]")
	_, after := f.state()
	if got := after[0].Score - before[0].Score; got < float64(interval.Milliseconds()) {
		f.Errorf("Java's grant: got it %.3f ms after Go's, want at least %v", got, interval)
	}
	if got := after[0].Score; got != math.Floor(got) {
		f.Errorf("Java's score: got %f, want whole milliseconds", got)
	}
}

// Java credits every permit of an entry that several Go callers share.
func sharedEntries(f *rateFixture) {
	l := f.limiter(3)
	f.goTries(l, 3, true)
	granted := make(chan error, 3)
	for range 3 {
		go func() { granted <- l.Acquire(f.Context(), 1) }()
	}
	// A further caller's turn is two intervals away once all three are waiting.
	redistest.Eventually(f, 0, "three callers are waiting", func() bool {
		var refusal *holdfast.RateLimitError
		return errors.As(l.TryAcquire(f.Context(), 1, 0), &refusal) && refusal.RetryAfter > 90*time.Minute
	})
	f.must("SetRate", l.SetRate(f.Context(), 6, time.Hour))
	for range 3 {
		f.must("Acquire", redistest.Await(f, 0, "a grant", granted))
	}
	f.rdb.settle()
	f.wantWeights("0 [3 3]")
	f.expire(3)
	f.expire(3)
	f.javaTries(6, true)
	f.wantWeights("0 [6]")
}

// Java cannot take the permits that a large Go request has collected, until its caller
// gives up.
func collectedEntries(f *rateFixture) {
	l := f.limiter(7)
	f.wantJava("trySetRate", hourly(7), true)
	for _, n := range []int{1, 2, 4} {
		f.javaTries(n, true)
	}
	ctx, giveUp := context.WithCancel(f.Context())
	defer giveUp()
	result := make(chan error, 1)
	go func() { result <- l.Acquire(ctx, 7) }()
	redistest.Eventually(f, 0, "Go has a claim", func() bool {
		return f.admin.Exists(f.Context(), f.key("holdfast_turns")).Val() == 1
	})

	// Java overtakes the request until Go has noticed and is the first to find the permits.
	letGoTry := func() {
		f.must("SetRate", l.SetRate(f.Context(), 7, time.Hour)) // wakes Go's waiters
		time.Sleep(20 * time.Millisecond)                       // Go ignores a turn that slips by less than 10 ms
	}
	redistest.Eventually(f, 0, "Go has collected permits", func() bool {
		letGoTry()
		f.expire(2)
		letGoTry()
		return f.await(f.send(f.worker, "tryAcquire", request{Permits: 2})) == "false"
	})
	f.wantWeights("0 [1 2 4]")
	f.wantJava("available", request{}, 0)

	f.rdb.settle()
	giveUp()
	if err := redistest.Await(f, 0, "Acquire returns", result); !errors.Is(err, context.Canceled) {
		f.Errorf("Acquire: got %v, want context.Canceled", err)
	}
	redistest.Eventually(f, 0, "the collected permits are free", func() bool { return f.weights() == "2 [1 4]" })
	f.javaTries(2, true)
}

// After Go has lowered the rate, Java grants nothing until the log is below the new rate.
func negativeCounter(f *rateFixture) {
	l := f.limiter(10)
	f.goTries(l, 5, true)
	f.javaTries(3, true)
	f.javaTries(2, true)
	f.must("SetRate", l.SetRate(f.Context(), 4, time.Hour))
	f.wantRate(l, "OVERALL", 4, time.Hour)
	f.wantAvailable(l, -6)
	f.javaTries(1, false)
	f.expire(5)
	f.javaTries(1, false)
	f.wantWeights("-1 [2 3]")
	f.expire(3)
	f.javaTries(3, false)
	f.javaTries(2, true)
	f.wantWeights("0 [2 2]")
}

// Java's setRate discards all grants, and Go uses the new rate.
func javaSetsTheRate(f *rateFixture) {
	l := f.limiter(5)
	f.goTries(l, 5, true)
	f.wantJava("setRate", request{Permits: 8, Millis: 2 * time.Hour.Milliseconds()}, true)
	f.wantRate(l, "OVERALL", 8, 2*time.Hour)
	f.goTries(l, 6, true)
	f.wantAvailable(l, 2)
}

// Java's updateRate counts Go's grants if it keeps the state.
func javaUpdatesTheRate(f *rateFixture) {
	if !f.hasRedisson(4, 4) {
		f.Skip("updateRate needs Redisson 4.4.0")
	}
	l, update := f.limiter(5), hourly(8)
	f.goTries(l, 5, true)
	update.KeepState = true
	f.wantJava("updateRate", update, true)
	f.wantAvailable(l, 3)
	f.goTries(l, 3, true)

	// Java stores 0 instead of -4. Go must not let the counter grow beyond the rate.
	update.Permits = 4
	f.wantJava("updateRate", update, true)
	f.expire(5)
	f.goTries(l, 1, true)
	f.wantWeights("0 [1 3]")

	f.wantJava("updateRate", hourly(6), true)
	f.goTries(l, 6, true)
}

// WithRateUpdate replaces Java's rate and keeps Java's grants, and Java uses the new rate.
func goUpdatesTheRate(f *rateFixture) {
	f.wantJava("trySetRate", hourly(5), true)
	f.javaTries(5, true)
	l := f.limiter(9, holdfast.WithRateUpdate())
	f.goTries(l, 1, true)
	f.wantRate(l, "OVERALL", 9, time.Hour)
	f.javaTries(4, false)
	f.javaTries(3, true)
	f.wantWeights("0 [1 3 5]")
}

// A constructor's lower rate applies to Java too. Once Java has set a rate, that one stays.
func constructorLowersTheRate(f *rateFixture) {
	f.goTries(f.limiter(9), 1, true)
	f.goTries(f.limiter(3), 1, true)
	f.javaTries(2, false)
	f.javaTries(1, true)

	f.wantJava("setRate", hourly(8), true)
	for _, rate := range []int{3, 8, 1, 20} {
		l := f.limiter(rate)
		f.goTries(l, 2, true)
		f.wantRate(l, "OVERALL", 8, time.Hour)
	}
	f.javaTries(1, false)
}

// Go can take the permits that Java releases, and they are not credited again on expiry.
func javaReleases(f *rateFixture) {
	l := f.limiter(10)
	f.goTries(l, 10, true)
	f.wantJava("release", request{Permits: 3}, true)
	f.wantAvailable(l, 3)
	f.goTries(l, 2, true)
	if f.hasRedisson(4, 8) {
		f.expire(7)
	} else {
		f.expire(10) // release changed only the counter
	}
	f.goTries(l, 1, true)
	f.wantWeights("7 [1 2]")
}

// Either side's delete removes the other's keys, and Go creates the limiter again.
func deleteFromEitherSide(f *rateFixture) {
	l := f.limiter(5)
	f.goTries(l, 5, true)
	f.wantJava("delete", request{}, true)
	f.wantKeys()
	f.goTries(l, 2, true)
	f.javaTries(3, true)
	if existed, err := l.Delete(f.Context()); !existed || err != nil {
		f.Errorf("Delete: got %v, %v, want true", existed, err)
	}
	f.wantKeys()
	f.wantJavaError("tryAcquire", request{Permits: 1}, "RateLimiter is not initialized")
}

// Java's attempts restart the idle time that Go has set. After the expiry, only Go can
// create the limiter again.
func keepAliveFromGo(f *rateFixture) {
	l := f.limiter(5, holdfast.WithIdleExpiry(4*time.Hour))
	f.goTries(l, 1, true)
	f.wantHash("interval:3600000 keepAliveTime:14400000 rate:5 type:0")
	for _, granted := range []bool{true, false} {
		f.setTTLs(time.Hour, f.sharedKeys()...)
		f.javaTries(4, granted)
		f.wantTTLs(4*time.Hour, f.sharedKeys()...)
	}
	f.setTTLs(0, f.sharedKeys()...)
	f.wantJavaError("tryAcquire", request{Permits: 1}, "RateLimiter is not initialized")
	f.goTries(l, 1, true)
	f.javaTries(4, true)
}

// Go's attempts restart the keep-alive that Java has set, whatever Go's own option is.
func keepAliveFromJava(f *rateFixture) {
	create := hourly(5)
	create.KeepAlive = 4 * time.Hour.Milliseconds()
	f.wantJava("trySetRate", create, true)
	f.goTries(f.limiter(5), 4, true)
	f.wantTTLs(4*time.Hour, f.sharedKeys()...)
	f.setTTLs(time.Hour, f.sharedKeys()...)
	f.goTries(f.limiter(5, holdfast.WithIdleExpiry(2*time.Hour)), 4, false)
	f.wantTTLs(4*time.Hour, f.sharedKeys()...)
}

// Go copies the TTL of Java's expire to the keys that it creates, and does not extend it.
func fixedTTLFromJava(f *rateFixture) {
	f.wantJava("trySetRate", hourly(5), true)
	f.wantJava("expire", request{Millis: 2 * time.Hour.Milliseconds()}, true)
	f.goTries(f.limiter(5), 1, true)
	f.wantTTLs(2*time.Hour, f.sharedKeys()...)
}

// Every client of a per-client limiter has its own allowance, and SetRate keeps the type.
func perClientLimiter(f *rateFixture) {
	create := hourly(5)
	create.PerClient = true
	f.wantJava("trySetRate", create, true)
	f.javaTries(5, true)
	want := []string{f.name, f.key("value:" + f.java.id()), f.key("permits:" + f.java.id())}
	var l *holdfast.RateLimiter
	for range 2 {
		id := fmt.Sprint("go-", clientNumber.Add(1))
		l = f.newClient(holdfast.WithClientID(id)).RateLimiter(f.name, 5, time.Hour)
		f.goTries(l, 5, true)
		f.goTries(l, 1, false)
		for _, key := range strings.Fields("value: permits: holdfast_rate:") {
			want = append(want, f.key(key+id))
			f.wantTTLs(time.Hour+time.Millisecond, f.key(key+id))
		}
	}
	f.javaTries(1, false)
	f.wantKeys(want...)

	f.must("SetRate", l.SetRate(f.Context(), 7, time.Hour))
	f.wantRate(l, "PER_CLIENT", 7, time.Hour)
	create.Permits = 8
	f.wantJava("setRate", create, true) // resets only Java's own allowance
	f.javaTries(8, true)
	if got, err := l.Available(f.Context()); got != 3 || err != nil {
		f.Errorf("Available after Java's setRate: got %d, %v, want 3", got, err)
	}
}
