package ratelimiter

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// wantRefusals checks that every call except Delete fails with an error that has these words.
func wantRefusals(z *fixture.Env, l *holdfast.RateLimiter, words string) {
	z.Helper()
	z.WantRefusal("Acquire", l.Acquire(z.Ctx(), 1), words)
	z.WantRefusal("SetRate", l.SetRate(z.Ctx(), 7, time.Second), words)
	_, err := l.Available(z.Ctx())
	z.WantRefusal("Available", err, words)
}

func TestALimiterIsRefusedWhileItsTwinExists(t *testing.T) {
	for first, second := range map[string]string{name: "{orders}", "{orders}": name} {
		for _, prefix := range []string{"", "app:"} {
			t.Run(prefix+first, func(t *testing.T) {
				fixture.InVirtualTime(t, func(z *fixture.Env) {
					rdb := z.Dial(z.Server.Addr())
					rdb.AddHook(fixture.KeyPrefix(prefix))
					c := z.NewClient(rdb)
					l, twin := c.RateLimiter(first, 5, time.Hour), c.RateLimiter(second, 100, time.Millisecond)
					mustAcquire(z, l, 2)
					wantRefusals(z, twin, "braces")
					if existed, err := twin.Delete(z.Ctx()); existed || err != nil {
						z.Errorf("Delete of the twin: got %v, %v, want false", existed, err)
					}
					wantGrants(z, l, 3)
					_, err := l.Delete(z.Ctx())
					z.WantError("Delete", err, nil)
					mustAcquire(z, twin, 100)
				})
			})
		}
	}
}

// Java or a version before stored format 9 has created the second one.
func TestOfTwoExistingTwinsTheOneInBracesIsRefused(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		l := deploy(z, 5, time.Hour)
		mustAcquire(z, l, 2)
		z.Exec("HSET", "{orders}", "rate", 100, "interval", 1, "type", 0)
		wantRefusals(z, z.Client.RateLimiter("{orders}", 100, time.Millisecond), "braces")
		wantGrants(z, l, 3)
	})
}

func TestSimilarNamesAndOtherDataAreNoTwins(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		z.Exec("SET", "{number}", 5)
		z.Exec("HSET", "plan", "rate", 5, "interval", 30, "type", 0, "price", 9)
		for _, name := range []string{"number", "{plan}", "a:b", "a:{b}", "{a}:b", "{c}", "{{c}}"} {
			wantGrants(z, z.Client.RateLimiter(name, 2, time.Hour), 2)
		}
	})
}

func TestALimiterLeavesOtherDataAlone(t *testing.T) {
	for variant, data := range map[string][]any{
		"a string":             {"SET", name, "text"},
		"a hash with a rate":   {"HSET", name, "rate", 100, "price", 9},
		"a further field":      {"HSET", name, "rate", 100, "interval", 30, "type", 0, "price", 9},
		"an interval in words": {"HSET", name, "rate", 100, "interval", "monthly", "type", 0},
		"a type in words":      {"HSET", name, "rate", 100, "interval", 30, "type", "gold"},
		"text as the counter":  {"SET", counterKey, "text"},
		"a price as a counter": {"SET", counterKey, "19.99"},
		"a hash as the log":    {"HSET", logKey, "parking", 1},
		"a ranking as the log": {"ZADD", logKey, 1, "parking"},
	} {
		t.Run(variant, func(t *testing.T) {
			fixture.InVirtualTime(t, func(z *fixture.Env) {
				z.Exec(data...)
				defer z.WantUnchanged(data[1].(string))()
				l := z.Client.RateLimiter(name, 5, time.Second, holdfast.WithIdleExpiry(time.Minute), holdfast.WithRateUpdate())
				wantRefusals(z, l, "stores other data")
				_, err := l.Delete(z.Ctx())
				z.WantRefusal("Delete", err, "stores other data")
			})
		})
	}
}

func TestATwinOutsideTheACLStaysOutOfTheACLLog(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		if major, _ := z.Server.Version(); major < 7 {
			z.Skip("scripts can test permissions from Redis 7.0")
		}
		z.Exec("ACL", "SETUSER", "default", "resetkeys", "~*{orders}*")
		wantGrants(z, z.Client.RateLimiter("{orders}", 2, time.Hour), 2)
		if entries, err := z.Server.Do(z.Ctx(), "ACL", "LOG").Slice(); len(entries) > 0 || err != nil {
			z.Errorf("ACL LOG: got %v, %v, want no entries", entries, err)
		}
	})
}
