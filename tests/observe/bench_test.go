//go:build unix

package observe

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// BenchmarkIdle compares one client that observes 10,000 held locks with one that waits for
// them. One iteration is 20 s at rest, so use -benchtime 1x.
func BenchmarkIdle(b *testing.B) {
	const names = 10_000
	for _, role := range []struct {
		name string
		run  func(context.Context, holdfast.Lock)
	}{
		{"waiters", func(ctx context.Context, l holdfast.Lock) { _, _ = l.Lock(ctx) }},
		{"observers", follow},
	} {
		b.Run(role.name, func(b *testing.B) {
			server := redistest.Start(b)
			holder, c := fixture.NewBenchClient(b, server), fixture.NewBenchClient(b, server)
			for i := range names {
				l := holder.RLock(fmt.Sprint("job:", i), holdfast.WithValue("10.0.0.1:8080"))
				if _, err := l.Lock(b.Context(), holdfast.WithLease(time.Hour)); err != nil {
					b.Fatal(err)
				}
			}
			fixture.MeasureAtRest(b, server, names, func(ctx context.Context, i int) { role.run(ctx, c.RLock(fmt.Sprint("job:", i))) })
		})
	}
}

// BenchmarkContended measures the turns of 16 clients that each hold a lock for a
// millisecond, with and without 16 further clients that observe it.
func BenchmarkContended(b *testing.B) {
	for _, observers := range []int{0, 16} {
		b.Run(fmt.Sprint(observers, " observers"), func(b *testing.B) {
			server, turns := redistest.Start(b), new(atomic.Int64)
			defer fixture.StartAll(b, observers, func(ctx context.Context, _ int) { follow(ctx, fixture.NewBenchClient(b, server).RLock("orders")) })()
			defer fixture.StartAll(b, 16, func(ctx context.Context, _ int) {
				l := fixture.NewBenchClient(b, server).RLock("orders")
				for ctx.Err() == nil {
					_ = l.Do(ctx, func(context.Context) error {
						turns.Add(1)
						time.Sleep(time.Millisecond)
						return nil
					})
				}
			})()
			for b.Loop() {
				time.Sleep(5 * time.Second)
			}
			b.ReportMetric(float64(turns.Load())/b.Elapsed().Seconds(), "turns/s")
		})
	}
}

func follow(ctx context.Context, l holdfast.Lock) {
	for range holdfast.Observe(ctx, l) {
	}
}
