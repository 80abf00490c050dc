//go:build unix

package ratelimiter

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// BenchmarkIdle measures one client that has used up 10,000 limiters, without and with a
// caller that waits for each. Use -benchtime 1x.
func BenchmarkIdle(b *testing.B) {
	for _, waiters := range []int{0, 1} {
		b.Run(fmt.Sprint(waiters, " waiters per name"), func(b *testing.B) {
			server := redistest.Start(b)
			c := fixture.NewBenchClient(b, server)
			fixture.MeasureAtRest(b, server, 10_000, func(ctx context.Context, i int) {
				l := c.RateLimiter(fmt.Sprint("customer:", i), 1, time.Hour, holdfast.WithIdleExpiry(time.Hour))
				for range 1 + waiters {
					if err := l.Acquire(ctx, 1); err != nil && ctx.Err() == nil {
						b.Error(err)
					}
				}
			})
		})
	}
}

// BenchmarkLongLog reports the longest time that a call blocks Redis, if the log has a million
// entries of which none, half or all have expired. Use -benchtime 1x.
func BenchmarkLongLog(b *testing.B) {
	const grants = 1_000_000
	for _, expired := range []int{0, grants / 2, grants} {
		b.Run(fmt.Sprint(expired, " expired"), func(b *testing.B) {
			server, ctx := redistest.Start(b), b.Context()
			rdb, l := server.Client(b), fixture.NewBenchClient(b, server).RateLimiter(name, grants, time.Hour)
			must := func(err error) {
				if err != nil {
					b.Fatal(err)
				}
			}
			for b.Loop() {
				must(l.SetRate(ctx, grants, time.Hour))
				for from := 0; from < grants; from += 10_000 {
					at := time.Now()
					if from < expired {
						at = at.Add(-2 * time.Hour)
					}
					must(rdb.Eval(ctx, `for i = ARGV[1], ARGV[1] + 9999 do
						redis.call('ZADD', KEYS[1], ARGV[2], string.format('\16%016d', i) .. '\1\0\0\0') end return 0`,
						[]string{logKey}, from, at.UnixMilli()).Err())
				}
				must(rdb.Set(ctx, counterKey, 0, 0).Err())
				must(rdb.ConfigSet(ctx, "slowlog-log-slower-than", "0").Err())
				must(rdb.ConfigSet(ctx, "slowlog-max-len", "100000").Err())
				must(rdb.Do(ctx, "SLOWLOG", "RESET").Err())

				if err := l.TryAcquire(ctx, max(expired, 1), 0); (err == nil) != (expired > 0) {
					b.Fatalf("TryAcquire: got %v", err)
				}
				_, err := l.Available(ctx)
				must(err)
				must(l.SetRate(ctx, 1, time.Hour))
				_, err = l.Delete(ctx)
				must(err)

				var longest time.Duration
				for _, command := range rdb.SlowLogGet(ctx, 100_000).Val() {
					longest = max(longest, command.Duration)
				}
				b.ReportMetric(longest.Seconds()*1000, "longest-ms")
			}
		})
	}
}

// BenchmarkMemoryPerLimiter reports Redis's memory for a limiter with one grant and an idle
// expiry, as for one request from each of many addresses. Use -benchtime 1x.
func BenchmarkMemoryPerLimiter(b *testing.B) {
	const limiters = 32_000
	server := redistest.Start(b)
	rdb, c := server.Client(b), fixture.NewBenchClient(b, server)
	used := func() float64 {
		bytes, err := strconv.ParseFloat(rdb.InfoMap(b.Context(), "memory").Item("Memory", "used_memory"), 64)
		if err != nil {
			b.Fatal(err)
		}
		return bytes
	}
	for b.Loop() {
		before := used()
		for i := range limiters {
			l := c.RateLimiter(fmt.Sprintf("rate:ip:10.0.%d.%d", i/256, i%256), 60, time.Minute, holdfast.WithIdleExpiry(time.Hour))
			if err := l.TryAcquire(b.Context(), 1, 0); err != nil {
				b.Fatal(err)
			}
		}
		b.ReportMetric((used()-before)/limiters, "bytes/limiter")
	}
}
