package telemetry

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel/sdk/metric"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// BenchmarkUncontendedDo measures Do on a real server, without and with sampled spans and
// metrics. Nothing is exported.
func BenchmarkUncontendedDo(b *testing.B) {
	rdb := redis.NewClient(&redis.Options{Addr: redistest.Start(b).Addr()})
	defer rdb.Close()
	for _, c := range []struct {
		name    string
		options []holdfast.Option
	}{
		{"plain", nil},
		{"telemetry", []holdfast.Option{
			holdfast.WithTracerProvider(sdktrace.NewTracerProvider()),
			holdfast.WithMeterProvider(metric.NewMeterProvider(metric.WithReader(metric.NewManualReader()))),
		}},
	} {
		for _, callers := range []int{1, 64} {
			b.Run(fmt.Sprintf("%s/callers=%d", c.name, callers), func(b *testing.B) {
				client, err := holdfast.New(rdb, c.options...)
				if err != nil {
					b.Fatal(err)
				}
				defer client.Close()
				b.ReportAllocs()
				var all sync.WaitGroup
				for i := range callers {
					lock := client.RLock(fmt.Sprint("orders:", i))
					all.Go(func() {
						for n := i; n < b.N; n += callers {
							if err := lock.Do(context.Background(), func(context.Context) error { return nil }); err != nil {
								b.Error(err)
							}
						}
					})
				}
				all.Wait()
			})
		}
	}
}
