package upgrade

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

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

	awaitOldTurns(1)
	spans, stop := startCrowd(f, kind)
	defer stop()
	redistest.Eventually(f.T, redistest.HangTimeout, "a direct handoff", func() bool { return hadHandoff(spans) })
	awaitOldTurns(10)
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

// startCrowd starts several clients of this version that acquire the lock repeatedly. stop
// returns once none of them holds the lock or waits for it.
func startCrowd(f *fixture, kind string) (spans *tracetest.SpanRecorder, stop func()) {
	const size = 8
	ctx, cancel := context.WithCancel(f.Context())
	var running sync.WaitGroup
	spans, stop = tracetest.NewSpanRecorder(), func() { cancel(); running.Wait() }
	provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans))
	for i := range size {
		rdb := f.server.Client(f.T)
		client, err := holdfast.New(rdb, holdfast.WithTracerProvider(provider),
			holdfast.WithClientID(fmt.Sprint(currentPrefix, i)))
		if err != nil {
			f.Fatal(err)
		}
		f.Cleanup(func() { stop(); _ = client.Close() })
		var l holdfast.Lock = client.RLock(f.name)
		if kind == "write" {
			l = client.ReadWriteLock(f.name).WriteLock()
		}
		running.Go(func() {
			for ctx.Err() == nil {
				h, err := l.Lock(ctx)
				if err == nil {
					if err := checkExclusive(h, rdb, f.name); err != nil {
						f.Error(err)
					}
					err = h.Unlock(context.Background())
				}
				// A stall can outlast the short lease of a grant, so a hold may be lost.
				if err != nil && !errors.Is(err, holdfast.ErrLost) && ctx.Err() == nil {
					f.Errorf("a client of this version: got %v, want no error", err)
					return
				}
			}
		})
	}
	return spans, stop
}

// checkExclusive returns an error if, while h is trusted, Redis has another owner or the
// old worker is inside its critical section.
func checkExclusive(h holdfast.Hold, rdb *redis.Client, name string) error {
	ctx := context.Background()
	owners, err := rdb.HKeys(ctx, name).Result()
	if err != nil {
		return err
	}
	inside, err := rdb.Get(ctx, name+":inside").Int()
	if err != nil {
		return err
	}
	owners = slices.DeleteFunc(owners, func(field string) bool { return field == "mode" })
	if h.Err() == nil && (inside != 0 || !slices.Equal(owners, []string{h.Owner()})) {
		return fmt.Errorf("got the owners %v and %d old workers inside, want only %s", owners, inside, h.Owner())
	}
	return nil
}

// hadHandoff reports whether an acquire has ended by direct handoff.
func hadHandoff(spans *tracetest.SpanRecorder) bool {
	return slices.ContainsFunc(spans.Ended(), func(span sdktrace.ReadOnlySpan) bool {
		return slices.ContainsFunc(span.Events(), func(e sdktrace.Event) bool { return e.Name == tracing.EventDirectHandoff })
	})
}
