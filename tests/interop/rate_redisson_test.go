package interop

import (
	"strings"
	"testing"
	"time"
)

// Redisson on its own stores a rate limiter as package ratelimiter describes it, and has
// the defects that docs/internals/redisson-defects.md lists.
func TestRedissonsRateLimiterBehavesAsDocumented(t *testing.T) {
	skipInCore(t)
	for _, d := range deployments {
		runRateCases(t, d, d.client(t, "Java", settings{}), redissonVersion, []rateCase{
			{"format", redissonFormat},
			{"per client", redissonPerClientKeys},
			{"TTLs", redissonTTLs},
			{"release", redissonRelease},
			{"arguments", redissonArguments},
			{"defect: a retry counts twice", redissonCountsARetryTwice},
			{"defect: a lower rate is ignored", redissonIgnoresALowerRate},
			{"defect: a query removes a TTL", redissonQueryRemovesATTL},
			{"defect: a wrong counter is not repaired", redissonKeepsAWrongCounter},
		})
	}
}

func redissonFormat(f *rateFixture) {
	f.wantJava("config", request{}, `"OVERALL 0/0"`)
	f.wantJava("updateRate", hourly(10), false)
	for _, op := range []string{"tryAcquire", "release", "available"} {
		f.wantJavaError(op, request{Permits: 1}, "RateLimiter is not initialized")
	}
	f.wantJava("trySetRate", hourly(1000), true)
	f.wantHash("interval:3600000 keepAliveTime:0 rate:1000 type:0")
	f.wantKeys(f.name)

	before := time.Now().UnixMilli()
	f.javaTries(258, true)
	after := time.Now().UnixMilli()
	f.wantKeys(f.sharedKeys()...)
	f.wantWeights("742 [258]")
	if _, log := f.state(); log[0].Score < float64(before) || log[0].Score > float64(after) {
		f.Errorf("score: got %f, want %d to %d", log[0].Score, before, after)
	}
	f.wantJava("setRate", hourly(5), true)
	f.wantKeys(f.name)
}

// The client's ID follows the suffix, and a name with a hash tag gets no further braces.
func redissonPerClientKeys(f *rateFixture) {
	create := hourly(5)
	create.PerClient = true
	for _, f.name = range []string{f.name, "tagged:{" + f.name + "}"} {
		f.wantJava("trySetRate", create, true)
		f.wantHash("interval:3600000 keepAliveTime:0 rate:5 type:1")
		f.javaTries(1, true)
		own := []string{f.name, f.key("value:" + f.java.id()), f.key("permits:" + f.java.id())}
		f.wantKeys(own...)
		f.wantTTLs(0, own...)
		f.wantJava("delete", request{}, true)
		f.wantKeys()
	}
}

func redissonTTLs(f *rateFixture) {
	create := hourly(5)
	create.KeepAlive = time.Minute.Milliseconds()
	f.wantJavaError("trySetRate", create, "keepAliveTime")
	create.KeepAlive = 4 * time.Hour.Milliseconds()
	f.wantJava("trySetRate", create, true)
	f.wantTTLs(4*time.Hour, f.name)
	f.javaTries(1, true)
	f.wantTTLs(4*time.Hour, f.sharedKeys()...)

	f.setTTLs(2*time.Hour, f.sharedKeys()...)
	f.wantJava("trySetRate", create, false)
	f.wantJava("available", request{}, 4)
	f.wantTTLs(2*time.Hour, f.sharedKeys()...)
	f.wantJava("release", request{Permits: 1}, true)
	f.wantTTLs(4*time.Hour, f.name, f.key("value"))

	// The TTL survives a keep-alive of 0, and is copied to the other keys.
	f.setTTLs(2*time.Hour, f.name)
	f.wantJava("setRate", hourly(5), true)
	f.javaTries(1, true)
	f.wantTTLs(2*time.Hour, f.sharedKeys()...)
	f.wantJava("clearExpire", request{}, true)
	f.wantTTLs(0, f.sharedKeys()...)
}

// A release takes weight from the oldest entries. The rest keeps its ID and its score.
func redissonRelease(f *rateFixture) {
	f.wantJava("trySetRate", hourly(10), true)
	f.javaTries(2, true)
	time.Sleep(2 * time.Millisecond) // for distinct scores
	f.javaTries(5, true)
	_, before := f.state()
	f.wantJava("release", request{Permits: 3}, true)
	f.wantWeights("6 [4]")
	_, after := f.state()
	if got, want := after[0], before[1]; got.Score != want.Score || got.Member.(string)[:17] != want.Member.(string)[:17] {
		f.Errorf("partly released entry: got %#v, want the ID and the score of %#v", got, want)
	}
	f.wantJava("release", request{Permits: 99}, true)
	f.wantWeights("10 []")
}

func redissonArguments(f *rateFixture) {
	f.wantJava("trySetRate", hourly(5), true)
	f.wantJavaError("tryAcquire", request{Permits: 6}, "cannot exceed")
	f.wantJavaError("release", request{Permits: -1}, "")
	f.javaTries(0, true)
	f.wantWeights("5 [0]")
	f.javaTries(-1, true)
	f.wantWeights("6 [0 4294967295]")
	f.wantJava("setRate", request{}, true)
	f.wantHash("interval:0 keepAliveTime:0 rate:0 type:0")
}

// The test repeats Redisson's command, as Redisson does after a timeout.
func redissonCountsARetryTwice(f *rateFixture) {
	f.wantJava("trySetRate", hourly(5), true)
	stop := f.record()
	f.javaTries(2, true)
	var retry []any
	for _, c := range stop() {
		if strings.HasPrefix(c.args[0], "EVAL") {
			retry = nil
			for _, arg := range c.args {
				retry = append(retry, arg)
			}
		}
	}
	f.deployment.serverOf(f.name).Do(f.Context(), retry...) // a grant's reply is nil
	f.wantWeights("1 [2]")
	f.expire(2)
	f.wantJava("available", request{}, 3)

	// Go restores the counter once the log is empty.
	f.goTries(f.limiter(5), 5, true)
}

// Each grant that expires is replaced, although the log is far above the new rate.
func redissonIgnoresALowerRate(f *rateFixture) {
	f.wantJava("trySetRate", hourly(5), true)
	for range 5 {
		f.javaTries(1, true)
	}
	update := hourly(2)
	update.KeepState = true
	f.wantJava("updateRate", update, true)
	for range 10 {
		f.expire(1)
		f.javaTries(1, true)
	}
	f.wantWeights("0 [1 1 1 1 1]")
}

func redissonQueryRemovesATTL(f *rateFixture) {
	create := hourly(5)
	create.KeepAlive = 4 * time.Hour.Milliseconds()
	f.wantJava("trySetRate", create, true)
	f.javaTries(2, true)
	f.expire(2)
	f.wantJava("available", request{}, 5)
	f.wantTTLs(0, f.key("value"))
}

// Without a counter, Redisson ignores the log. Without a log, it fails.
func redissonKeepsAWrongCounter(f *rateFixture) {
	f.wantJava("trySetRate", hourly(5), true)
	f.javaTries(5, true)
	f.must("DEL", f.admin.Del(f.Context(), f.key("value")).Err())
	f.javaTries(5, true)
	f.wantWeights("0 [5 5]")
	f.must("DEL", f.admin.Del(f.Context(), f.key("permits")).Err())
	f.wantJavaError("tryAcquire", request{Permits: 1}, "nil value")
}
