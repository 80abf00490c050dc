package upgrade

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/redis/go-redis/v9"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tracing"
)

// format5 covers direct handoff. It runs with a version that shares the advisory queue,
// but whose entries never name an owner.
var format5 = []scenario{
	{"direct handoff of a plain lock", func(f *fixture) { directHandoff(f, "plain") }},
	{"direct handoff of a write lock", func(f *fixture) { directHandoff(f, "write") }},
}

// currentPrefix starts the client IDs of a crowd.
const currentPrefix = "current-"

// directHandoff makes the old worker contend with clients of this version that hand the
// lock to each other. The old worker must get turns, but no grant, and holds must not
// overlap.
func directHandoff(f *fixture, kind string) {
	const enough, maxRounds = 10, 5
	old := f.a
	if old.process.Path == f.current {
		old = f.b
	}
	oldTurns := func() int {
		if old.hasReplied("old", "failed") {
			f.Fatal("the old worker: got an error, want none")
		}
		turns, _ := f.server.Do(f.Context(), "HGET", f.name+":turns", "old").Int()
		return turns
	}
	awaitOldTurns := func(n int) {
		want := oldTurns() + n
		redistest.Eventually(f.T, redistest.HangTimeout, "the old worker gets turns", func() bool { return oldTurns() >= want })
	}
	f.forbidGrantsToOthers()
	old.send(fmt.Sprintf("old contend %s %s", kind, f.name))

	// A stall can outlast the short lease of a grant, and holds may then overlap. Such a
	// round is repeated, but not forever: a false grant also ends as a lost hold.
	for round := 1; ; round++ {
		awaitOldTurns(1)
		c := startCrowd(f, kind, round)
		redistest.Eventually(f.T, redistest.HangTimeout, "a direct handoff", c.hadHandoff)
		awaitOldTurns(enough)
		c.stop()
		awaitOldTurns(1) // it has now recorded every turn that it had during the round
		together, err := f.server.Do(f.Context(), "SMEMBERS", f.name+":together").Int64Slice()
		if err != nil {
			f.Fatal(err)
		}
		switch lost := c.lost.Load(); {
		case !lost && slices.Equal(together, []int64{1}):
			return
		case !lost:
			f.Fatalf("concurrent holders: got %v, want only 1", together)
		case round == maxRounds:
			f.Fatalf("got lost holds in each of %d rounds, want a round without any", round)
		}
		if err := f.server.Do(f.Context(), "DEL", f.name+":together").Err(); err != nil {
			f.Fatal(err)
		}
	}
}

// forbidGrantsToOthers fails the test if a grant is published to a client outside a crowd.
// Its pattern omits the shared channel, where a subscriber would prevent all grants.
func (f *fixture) forbidGrantsToOthers() {
	sub := f.server.Client(f.T).PSubscribe(f.Context(), keys.TurnChannel(f.name, "*", "")+"*")
	if _, err := sub.ReceiveTimeout(f.Context(), redistest.HangTimeout); err != nil {
		f.Fatal(err)
	}
	done, seen := make(chan struct{}), false
	go func() { // ends with sub
		defer close(done)
		for {
			m, err := sub.ReceiveMessage(context.Background())
			if err != nil {
				return
			}
			if strings.HasPrefix(m.Payload, "grant ") {
				seen = true
				if !strings.Contains(m.Channel, ":"+currentPrefix) {
					f.Errorf("got %q on %s, want no grant to the old worker", m.Payload, m.Channel)
				}
			}
		}
	}()
	f.Cleanup(func() {
		_ = sub.Close()
		<-done
		if !seen {
			f.Error("got no grant on the clients' channels, want the subscription to see them")
		}
	})
}

// A crowd is several clients of this version that acquire one lock repeatedly.
type crowd struct {
	spans *tracetest.SpanRecorder
	lost  atomic.Bool // a hold ended before its Unlock
	stop  func()      // returns once no client holds the lock or waits for it
}

func startCrowd(f *fixture, kind string, round int) *crowd {
	const size = 8
	ctx, cancel := context.WithCancel(f.Context())
	var running sync.WaitGroup
	c := &crowd{spans: tracetest.NewSpanRecorder(), stop: func() { cancel(); running.Wait() }}
	provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(c.spans))
	for i := range size {
		rdb := f.server.Client(f.T)
		client, err := holdfast.New(rdb, holdfast.WithTracerProvider(provider),
			holdfast.WithClientID(fmt.Sprintf("%s%d-%d", currentPrefix, round, i)))
		if err != nil {
			f.Fatal(err)
		}
		f.Cleanup(func() { c.stop(); _ = client.Close() })
		var l holdfast.Lock = client.RLock(f.name)
		if kind == "write" {
			l = client.ReadWriteLock(f.name).WriteLock()
		}
		running.Go(func() {
			for ctx.Err() == nil {
				switch err := takeTurn(ctx, l, rdb, f.name); {
				case errors.Is(err, holdfast.ErrLost):
					c.lost.Store(true)
				case err != nil && ctx.Err() == nil:
					f.Errorf("a client of this version: got %v, want no error", err)
					return
				}
			}
		})
	}
	return c
}

// takeTurn holds l once, and records how many holders are inside as the worker does.
func takeTurn(ctx context.Context, l holdfast.Lock, rdb *redis.Client, name string) error {
	h, err := l.Lock(ctx)
	if err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx)
	inside, err := rdb.Incr(ctx, name+":inside").Result()
	if err == nil {
		_, err = rdb.Pipelined(ctx, func(p redis.Pipeliner) error {
			p.SAdd(ctx, name+":together", inside)
			return p.Decr(ctx, name+":inside").Err()
		})
	}
	return errors.Join(err, h.Unlock(ctx))
}

// hadHandoff reports whether an acquire has ended by direct handoff.
func (c *crowd) hadHandoff() bool {
	return slices.ContainsFunc(c.spans.Ended(), func(span sdktrace.ReadOnlySpan) bool {
		return slices.ContainsFunc(span.Events(), func(e sdktrace.Event) bool { return e.Name == tracing.EventDirectHandoff })
	})
}
