package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/cenkalti/backoff/v4"
	"go.opentelemetry.io/otel"

	"github.com/holdfast-go/holdfast"
)

// Options may be kept, as what a configuration asks for.
func ExampleOption() {
	options := []holdfast.Option{holdfast.WithLogger(slog.New(slog.DiscardHandler))}
	if timeout, err := time.ParseDuration("5s"); err == nil {
		options = append(options, holdfast.WithWatchdogTimeout(timeout))
	}
	client, stop := start(options...)
	defer stop()

	fmt.Println(client.Check(context.Background()))
	// Output: <nil>
}

// Options of a call apply to that call alone.
func ExampleAcquireOption() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	orders := client.RLock("lock:orders")
	short := []holdfast.AcquireOption{holdfast.WithWait(time.Second), holdfast.WithLease(5 * time.Second)}

	hold, _ := orders.Lock(ctx, short...)
	left, _ := orders.RemainingTTL(ctx)
	_ = hold.Unlock(ctx)
	fmt.Println(left <= 5*time.Second)
	// Output: true
}

// Three seconds after the last renewal this process's locks are free if it dies.
func ExampleWithWatchdogTimeout() {
	ctx := context.Background()
	client, stop := start(holdfast.WithWatchdogTimeout(3 * time.Second))
	defer stop()
	orders := client.RLock("lock:orders")

	hold, _ := orders.Lock(ctx)
	defer hold.Unlock(ctx)
	left, _ := orders.RemainingTTL(ctx)
	fmt.Println(left <= 3*time.Second)
	// Output: true
}

// A lock's spans are in the trace of whoever wants the lock.
func ExampleWithTracerProvider() {
	client, stop := start(holdfast.WithTracerProvider(otel.GetTracerProvider()))
	defer stop()

	ctx, span := otel.Tracer("shop").Start(context.Background(), "pay")
	defer span.End()
	hold, err := client.RLock("lock:orders").Lock(ctx) // lock.acquire and lock.hold are children of pay
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(hold.Unlock(ctx)) // and so is lock.release
	// Output: <nil>
}

// Each name has series of its own: here two names, however many orders there are.
func ExampleWithMeterProvider() {
	ctx := context.Background()
	client, stop := start(holdfast.WithMeterProvider(otel.GetMeterProvider()))
	defer stop()

	for _, name := range []string{"lock:import", "lock:report"} {
		fmt.Println(client.RLock(name).Do(ctx, func(context.Context) error { return nil }))
	}
	// Output:
	// <nil>
	// <nil>
}

// A lock for each order, and one name for all of them in the metrics. Spans and errors keep the whole name.
func ExampleWithMetricNames() {
	rdb, stop := startRedis()
	defer stop()

	client, err := holdfast.New(rdb,
		holdfast.WithMeterProvider(otel.GetMeterProvider()),
		holdfast.WithMetricNames(func(name string) string {
			prefix, _, _ := strings.Cut(strings.TrimPrefix(name, "lock:"), ":")
			return prefix // "orders" for "lock:orders:42"
		}),
	)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	err = client.RLock("lock:orders:42").Do(context.Background(), func(context.Context) error { return nil })
	fmt.Println(err)
	// Output: <nil>
}

// Traces and metrics with the global providers, which do nothing unless the program
// has set them.
func ExampleNew_telemetry() {
	rdb, stop := startRedis()
	defer stop()
	logger := slog.Default()

	client, err := holdfast.New(rdb,
		holdfast.WithTracerProvider(otel.GetTracerProvider()), // spans
		holdfast.WithMeterProvider(otel.GetMeterProvider()),   // metrics
		holdfast.WithLogger(logger),                           // log lines; slog.Default() without it
	)
	fmt.Println(err)
	_ = client.Close()
	// Output: <nil>
}

func ExampleWithLogger() {
	ctx := context.Background()
	text := slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{
		ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.TimeKey {
				return slog.Attr{}
			}
			return a
		},
	})
	client, stop := start(holdfast.WithLogger(slog.New(text)))
	defer stop()

	hold, _ := client.RLock("lock:orders").Lock(ctx)
	_ = client.Close()
	_ = hold.Unlock(ctx)
	// Output: level=WARN msg="holdfast: client closed with open holds; their locks remain held until their leases expire" holds=1
}

// A client that does not send again what Redis refused for now.
func ExampleWithRetry() {
	client, stop := start(holdfast.WithRetry(func() backoff.BackOff { return &backoff.StopBackOff{} }))
	defer stop()

	fmt.Println(client.RLock("lock:orders").IsLocked(context.Background()))
	// Output: false <nil>
}

func ExampleWithNameMapper() {
	ctx := context.Background()
	rdb, stop := startRedis()
	defer stop()
	client, _ := holdfast.New(rdb, holdfast.WithNameMapper(func(name string) string { return "shop:" + name }))
	defer client.Close()

	hold, _ := client.RLock("lock:orders").Lock(ctx)
	defer hold.Unlock(ctx)
	fmt.Println(hold.Name(), rdb.Keys(ctx, "*").Val())
	// Output: lock:orders [shop:lock:orders]
}

// An id tells people which process holds a lock. It must be of one client alone.
func ExampleWithClientID() {
	ctx := context.Background()
	client, stop := start(holdfast.WithClientID("billing-7"))
	defer stop()

	hold, _ := client.RLock("lock:orders").Lock(ctx)
	defer hold.Unlock(ctx)
	fmt.Println(strings.HasPrefix(hold.Owner(), "billing-7:"))
	// Output: true
}

// When this lock has been held for 10 seconds, "holdfast show lock:orders" names its process so.
func ExampleWithClientInfo() {
	client, stop := start(holdfast.WithClientInfo("billing, eu-1"))
	defer stop()

	fmt.Println(client.RLock("lock:orders").Do(context.Background(), func(context.Context) error { return nil }))
	// Output: <nil>
}

// A hold with a lease is not renewed: it ends with its lease.
func ExampleWithLease() {
	ctx := context.Background()
	client, stop := start()
	defer stop()

	hold, _ := client.RLock("lock:orders").Lock(ctx, holdfast.WithLease(2*time.Second))
	<-hold.Done()
	fmt.Println(hold.Err())
	// Output: holdfast: hold lost
}

func ExampleWithWait() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	orders := client.RLock("lock:orders")
	hold, _ := orders.Lock(ctx)
	defer hold.Unlock(ctx)

	_, err := orders.Lock(ctx, holdfast.WithWait(2*time.Second))
	fmt.Println(errors.Is(err, holdfast.ErrNotAcquired))
	// Output: true
}

// Work that hangs must not hold the lock for ever.
func ExampleWithMaxHold() {
	ctx := context.Background()
	client, stop := start(holdfast.WithWatchdogTimeout(2 * time.Second))
	defer stop()

	err := client.RLock("lock:orders").Do(ctx, func(ctx context.Context) error {
		<-ctx.Done() // hangs
		return nil
	}, holdfast.WithMaxHold(time.Second))
	fmt.Println(errors.Is(err, holdfast.ErrLost))
	// Output: true
}

// Redisson's spin lock: wait by trying again, never subscribe.
func ExampleWithPolling() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	policy := func() backoff.BackOff {
		return backoff.NewExponentialBackOff(
			backoff.WithInitialInterval(time.Millisecond),
			backoff.WithMaxInterval(128*time.Millisecond),
			backoff.WithMultiplier(2),
			backoff.WithMaxElapsedTime(0), // until ctx or wait ends
		)
	}
	first, _ := client.RLock("lock:orders").Lock(ctx)
	time.AfterFunc(20*time.Millisecond, func() { _ = first.Unlock(ctx) })

	hold, err := client.RLock("lock:orders", holdfast.WithPolling(policy)).Lock(ctx)
	fmt.Println(err)
	_ = hold.Unlock(ctx)
	// Output: <nil>
}

// A policy of one's own: the same pause, for ever.
type steady struct{ pause time.Duration }

func (s steady) NextBackOff() time.Duration { return s.pause }
func (s steady) Reset()                     {}

func ExamplePolicyOf() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	policy := holdfast.PolicyOf(func() steady { return steady{10 * time.Millisecond} })

	hold, err := client.RLock("lock:orders", holdfast.WithPolling(policy)).Lock(ctx)
	fmt.Println(err)
	_ = hold.Unlock(ctx)
	// Output: <nil>
}

// A waiter that dies keeps its place in the queue for a second, one that lives for as
// long as it waits. Give all users of a lock the same.
func ExampleWithWaiterLease() {
	ctx := context.Background()
	client, stop := start()
	defer stop()
	orders := client.FairLock("lock:orders", holdfast.WithWaiterLease(time.Second))

	first, _ := orders.Lock(ctx)
	time.AfterFunc(20*time.Millisecond, func() { _ = first.Unlock(ctx) })
	second, err := orders.Lock(ctx) // waits in the queue
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(second.Unlock(ctx))
	// Output: <nil>
}

// An option that a kind of lock does not support is an error of its first call.
func ExampleLockOption() {
	client, stop := start()
	defer stop()

	patient := []holdfast.LockOption{holdfast.WithWaiterLease(time.Second)}
	_, err := client.RLock("lock:orders", patient...).Lock(context.Background())
	fmt.Println(err)
	// Output: acquire "lock:orders": holdfast: a plain lock does not support WithWaiterLease
}

// Behind a sharding proxy, each lock's operations are sent as separate scripts.
func ExampleWithoutBatching() {
	client, stop := start(holdfast.WithoutBatching())
	defer stop()

	both := client.MultiLock(client.RLock("lock:orders"), client.RLock("lock:stock"))
	fmt.Println(both.Do(context.Background(), func(context.Context) error { return nil }))
	// Output: <nil>
}

// The client never sends RESTORE, so busy locks never count as Redis errors.
func ExampleWithoutRestore() {
	client, stop := start(holdfast.WithoutRestore())
	defer stop()

	fmt.Println(client.RLock("lock:orders").Do(context.Background(), func(context.Context) error { return nil }))
	// Output: <nil>
}
