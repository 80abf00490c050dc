package inspect_test

import (
	"encoding/binary"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// grants are n log entries with the same weight and age.
type grants struct {
	n      int
	weight uint32
	age    time.Duration
}

func describeLimiter(l inspect.Lock) string {
	if l.Limiter == nil {
		return string(l.Kind)
	} else if l.Limiter.Problem != "" {
		return l.Limiter.Problem
	}
	bound := map[bool]string{true: ">="}
	return fmt.Sprintf("free %s%d, next %s%v", bound[l.Limiter.FreeAtLeast], *l.Value,
		bound[l.Limiter.NextAtLeast], l.Limiter.Next.Round(time.Hour).Hours())
}

// Each limiter has 10,000 permits per 10 hours, unless its case changes that.
func TestReaderComputesTheStateOfRateLimiters(t *testing.T) {
	const hour, expired = time.Hour, 11 * time.Hour
	cases := []struct {
		name    string
		config  []any
		counter any
		log     []grants
		want    string
	}{
		{"new", nil, nil, nil, "free 10000, next 0"},
		{"{eu}:used", nil, 9988, []grants{{1, 2, expired}, {2, 5, 3 * hour}}, "free 9990, next 7"},
		{"idle", nil, 3, []grants{{600, 2, expired}}, "free 10000, next 0"},
		{"many live", nil, 8795, []grants{{1, 5, expired}, {600, 2, hour}}, "free 8800, next 9"},
		{"many expired", nil, 8795, []grants{{600, 2, expired}, {1, 5, hour}}, "free 9995, next 9"},
		{"many of both", nil, 7600, []grants{{600, 2, expired}, {600, 2, hour}}, "free >=8700, next 9"},
		{"lowered", []any{"rate", 2}, -2, []grants{{2, 1, 9 * hour}, {1, 1, 5 * hour}, {1, 1, hour}}, "free 0, next 5"},
		{"lowered far", []any{"rate", 2}, -600, []grants{{600, 1, 9 * hour}, {2, 1, hour}}, "free 0, next >=1"},
		{"no counter", nil, nil, []grants{{2, 5, hour}}, "free 9990, next 9"},
		{"text counter", nil, "nan", []grants{{2, 5, hour}}, "free 9990, next 9"},
		{"high counter", nil, 20000, []grants{{600, 1, hour}}, "free >=0, next 9"},
		{"zero rate", []any{"rate", 0}, nil, nil, `the rate is "0"`},
		{"long rate", []any{"rate", strings.Repeat("9", 100)}, nil, nil, `the rate is "…"`},
		{"interval", []any{"interval", "1e3\n"}, nil, nil, `the interval is "1e3\n"`},
		{"keep-alive", []any{"keepAliveTime", -1}, nil, nil, `the keep-alive is "-1"`},
		{"type", []any{"type", 2, "keepAliveTime", 0}, nil, nil, `the type is "2"`},
		{"short entry", nil, 1, nil, "the log has an invalid entry"},
		{"wrong type", nil, nil, nil, "the counter or the log has the wrong Redis type"},
		{"loan", []any{"type", "fixed"}, nil, nil, "other"},
		{"plan", []any{"price", 5}, nil, nil, "other"},
	}
	for name, connect := range map[string]func(*testing.T) redis.UniversalClient{
		"single":  func(t *testing.T) redis.UniversalClient { return redistest.Start(t).Client(t) },
		"cluster": func(t *testing.T) redis.UniversalClient { return redistest.StartCluster(t, 3, 0).Client(t) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rdb, ctx := connect(t), t.Context()
			r := inspect.New(rdb, prefix)
			names := []string{"rate:1"}
			rdb.HSet(ctx, prefix+"rate:1", "mode", "read", "rate:1", 1, "interval:1", 1, "type:1", 1)
			rdb.ZAdd(ctx, keys.RateLog(prefix+"short entry"), redis.Z{Score: 1e15, Member: "x"}, redis.Z{Member: "y"})
			rdb.Set(ctx, keys.RateLog(prefix+"wrong type"), 1, 0)
			want := map[string]string{"rate:1": "rw"}
			for _, c := range cases {
				key := prefix + c.name
				rdb.HSet(ctx, key, append([]any{"rate", 10000, "interval", 36_000_000, "type", 0}, c.config...)...)
				if c.counter != nil {
					rdb.Set(ctx, keys.RateCounter(key), c.counter, 0)
				}
				seedLog(t, rdb, key, c.log...)
				names, want[c.name] = append(names, c.name), c.want
			}
			shown, err := r.Locks(ctx, names...)
			if err == nil {
				err = r.Count(ctx, shown)
			}
			listed, listErr := r.List(ctx, "*")
			if err != nil || listErr != nil || len(listed) != len(names)-2 {
				t.Fatalf("got %q, %v and %v, want all names except loan and plan", namesOf(listed), err, listErr)
			}
			for _, l := range slices.Concat(shown, listed) {
				if got := describeLimiter(l); got != want[l.Name] {
					t.Errorf("%s: got %s, want %s", l.Name, got, want[l.Name])
				}
			}
		})
	}
}

func seedLog(t *testing.T, rdb redis.UniversalClient, key string, log ...grants) {
	var entries []redis.Z
	for _, g := range log {
		for range g.n {
			member := binary.LittleEndian.AppendUint32(fmt.Appendf(nil, "\x10%16d", len(entries)), g.weight)
			entries = append(entries, redis.Z{Score: float64(time.Now().Add(-g.age).UnixMilli()), Member: member})
		}
	}
	if len(entries) > 0 {
		rdb.ZAdd(t.Context(), keys.RateLog(key), entries...)
	}
}

// A scan runs no script unless it finds a limiter, and then one that does not write.
func TestListRunsAScriptOnlyForRateLimiters(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	rdb, ctx := s.Client(t), t.Context()
	scripts := func() (n int) {
		s.Do(ctx, "CONFIG", "RESETSTAT")
		if _, err := inspect.New(rdb, prefix).List(ctx, "*"); err != nil {
			t.Fatal(err)
		}
		if m := regexp.MustCompile(`evalsha:calls=(\d+)`).FindStringSubmatch(rdb.Info(ctx, "commandstats").Val()); m != nil {
			n, _ = strconv.Atoi(m[1])
		}
		return n
	}
	rdb.HSet(ctx, prefix+"orders", "billing-7:1", 1)
	rdb.HSet(ctx, prefix+"loan", "rate", 5, "type", 0)
	if n := scripts(); n != 0 {
		t.Errorf("without a limiter: got %d scripts, want 0", n)
	}
	if err := newClient(t, rdb).RateLimiter("api", 5, time.Hour).Acquire(ctx, 1); err != nil {
		t.Fatal(err)
	}
	s.Do(ctx, "ACL", "SETUSER", "default", "-@write")
	if n := scripts(); n != 1 {
		t.Errorf("with a limiter: got %d scripts, want 1", n)
	}
}
