//go:build unix

package observe

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// BenchmarkIdle compares one client that observes 10,000 held locks with one that waits for
// them. One iteration is 20 s at rest, so use -benchtime 1x.
func BenchmarkIdle(b *testing.B) {
	const names, window = 10_000, 20 * time.Second
	for _, role := range []struct {
		name string
		run  func(context.Context, holdfast.Lock)
	}{
		{"waiters", func(ctx context.Context, l holdfast.Lock) { _, _ = l.Lock(ctx) }},
		{"observers", follow},
	} {
		b.Run(role.name, func(b *testing.B) {
			server := redistest.Start(b)
			holder, c := newClient(b, server), newClient(b, server)
			for i := range names {
				l := holder.RLock(fmt.Sprint("job:", i), holdfast.WithValue("10.0.0.1:8080"))
				if _, err := l.Lock(b.Context(), holdfast.WithLease(time.Hour)); err != nil {
					b.Fatal(err)
				}
			}
			memory := memoryInUse()
			defer startAll(b, names, func(ctx context.Context, i int) { role.run(ctx, c.RLock(fmt.Sprint("job:", i))) })()
			time.Sleep(window)
			memory = memoryInUse() - memory

			before := readUsage(b, server)
			for b.Loop() {
				time.Sleep(window)
			}
			for unit, after := range readUsage(b, server) {
				b.ReportMetric((after-before[unit])/b.Elapsed().Seconds(), unit)
			}
			b.ReportMetric(memory/names, "B/name")
		})
	}
}

// BenchmarkContended measures the turns of 16 clients that each hold a lock for a
// millisecond, with and without 16 further clients that observe it.
func BenchmarkContended(b *testing.B) {
	for _, observers := range []int{0, 16} {
		b.Run(fmt.Sprint(observers, " observers"), func(b *testing.B) {
			server, turns := redistest.Start(b), new(atomic.Int64)
			defer startAll(b, observers, func(ctx context.Context, _ int) { follow(ctx, newClient(b, server).RLock("orders")) })()
			defer startAll(b, 16, func(ctx context.Context, _ int) {
				l := newClient(b, server).RLock("orders")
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

func newClient(b *testing.B, server *redistest.Server) *holdfast.Client {
	c, err := holdfast.New(server.Client(b), holdfast.WithClientInfo(""), holdfast.WithLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		b.Error(err)
	}
	b.Cleanup(func() { _ = c.Close() })
	return c
}

// startAll runs n tasks until stop is called.
func startAll(b *testing.B, n int, task func(ctx context.Context, i int)) (stop func()) {
	ctx, cancel := context.WithCancel(b.Context())
	var tasks sync.WaitGroup
	for i := range n {
		tasks.Go(func() { task(ctx, i) })
	}
	return func() { cancel(); tasks.Wait() }
}

func memoryInUse() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc + m.StackInuse)
}

// readUsage returns counters of the server and of this process, by the unit of their rate.
func readUsage(b *testing.B, server *redistest.Server) map[string]float64 {
	info, err := server.Do(b.Context(), "INFO").Text()
	var self syscall.Rusage
	if err != nil || syscall.Getrusage(syscall.RUSAGE_SELF, &self) != nil {
		b.Fatal("cannot read the counters: ", err)
	}
	v := map[string]float64{}
	for line := range strings.Lines(info) {
		name, number, _ := strings.Cut(strings.TrimSpace(line), ":")
		v[name], _ = strconv.ParseFloat(number, 64)
	}
	return map[string]float64{
		"commands/s":  v["total_commands_processed"],
		"net-B/s":     v["total_net_input_bytes"] + v["total_net_output_bytes"],
		"redis-cpu%":  100 * (v["used_cpu_sys"] + v["used_cpu_user"]),
		"client-cpu%": 100 * time.Duration(self.Utime.Nano()+self.Stime.Nano()).Seconds(),
	}
}
