package upgrade

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"go.opentelemetry.io/otel/attribute"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/presence"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tracing"
)

// lastWithoutCalls is a version whose client keys have no calls, sites or spans.
const lastWithoutCalls = "03cc1ee"

// In these scenarios, worker a runs alongside clients of this version that detect deadlocks
// and trace. Worker b is not used.
func init() {
	for i := range versions {
		if v := &versions[i]; v.commit == lastWithoutCalls {
			v.tests = append(v.tests, scenario{"a chain of nested waits", chain}, scenario{"a deadlock of others", deadlockOfOthers})
		}
	}
}

// chain makes a nested call wait for the worker, which in turn waits for that call's
// hold. The worker's hold and wait are unrelated, so this is not a deadlock.
func chain(f *fixture) {
	theirs, ours := f.name, f.name+":ours"
	f.a.do("1 lock plain "+theirs, "held")
	c := newObserver(f.T, f.server, "checkout")
	outer := c.hold(c.RLock(ours))
	f.a.send("2 lock plain " + ours)
	result := c.nest(outer, c.RLock(theirs))

	owners, err := f.server.Do(f.Context(), "HKEYS", theirs).StringSlice()
	if err != nil || len(owners) != 1 {
		f.Fatalf("owners: got %q, %v, want one", owners, err)
	}
	id, _, _ := strings.Cut(owners[0], ":")
	reader := presence.Reader{Redis: f.server.Client(f.T), Key: func(name string) string { return name }}
	var report presence.Report
	redistest.Eventually(f.T, redistest.HangTimeout, "the worker publishes its hold and its wait", func() bool {
		reports, err := reader.Read(f.Context(), []string{id}, "holds", "waits", "calls")
		if err != nil {
			f.Fatal(err)
		}
		report = reports[id]
		return len(report.Holds) > 0 && len(report.Waits) > 0
	})
	if h := report.Holds[0]; h.Lock != theirs || h.Owner != owners[0] || report.Waits[0].Lock != ours || len(report.Calls) > 0 {
		f.Errorf("got %+v, want a hold of %q by %s, a wait for %q and no calls", report, theirs, owners[0], ours)
	}
	process := fmt.Sprintf("worker (pid %d on ", f.a.process.Process.Pid)
	redistest.Eventually(f.T, redistest.HangTimeout, "the waiting call's span names the worker", func() bool {
		return slices.ContainsFunc(c.spans.Started(), func(span sdktrace.ReadWriteSpan) bool {
			// The span still uses this slice, so attribute.NewSet must not sort it.
			return slices.ContainsFunc(span.Attributes(), func(kv attribute.KeyValue) bool {
				return kv.Key == tracing.AttrHolderProcess && strings.HasPrefix(kv.Value.AsString(), process)
			})
		})
	})
	redistest.Eventually(f.T, redistest.HangTimeout, "the detector has had time to confirm a cycle", func() bool {
		seq, _ := f.server.Do(f.Context(), "HGET", presence.KeyPrefix+c.id, "seq").Int()
		return seq > 5 || len(result) > 0
	})

	f.a.do("1 unlock", "unlocked")
	if err := redistest.Await(f.T, redistest.HangTimeout, "the nested call returns", result); err != nil {
		f.Errorf("the nested call: got %v, want the lock", err)
	}
	f.a.await("2", "held")
}

// deadlockOfOthers makes the worker share a read lock that is part of a cycle, and wait
// for the cycle's other lock. The deadlock must still be detected and resolved.
func deadlockOfOthers(f *fixture) {
	shared, other := f.name, f.name+":other"
	f.a.do("1 lock read "+shared, "held")
	reader, writer := newObserver(f.T, f.server, "reader"), newObserver(f.T, f.server, "writer")
	reads, holds := reader.hold(reader.ReadWriteLock(shared).ReadLock()), writer.hold(writer.RLock(other))
	f.a.send("2 lock plain " + other)
	survivor, victim := reader.nest(reads, reader.RLock(other)), writer.nest(holds, writer.ReadWriteLock(shared).WriteLock())
	if err := redistest.Await(f.T, redistest.HangTimeout, "the writer returns", victim); !errors.Is(err, holdfast.ErrDeadlock) {
		f.Errorf("the writer: got %v, want ErrDeadlock", err)
	}
	f.a.await("2", "held")
	f.a.do("2 unlock", "unlocked")
	if err := redistest.Await(f.T, redistest.HangTimeout, "the reader returns", survivor); err != nil {
		f.Errorf("the reader: got %v, want the lock", err)
	}
}

// An observer is a client of this version with deadlock detection and tracing. A warning in
// its log fails the test.
type observer struct {
	*holdfast.Client
	t     *testing.T
	id    string
	spans *tracetest.SpanRecorder
}

func newObserver(t *testing.T, server *redistest.Server, name string) *observer {
	t.Helper()
	id, spans := rand.Text(), tracetest.NewSpanRecorder()
	client, err := holdfast.New(server.Client(t),
		holdfast.WithClientID(id), holdfast.WithClientInfo(name), holdfast.WithDeadlockDetection(),
		holdfast.WithTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans))),
		holdfast.WithLogger(slog.New(slog.NewTextHandler(failOnWrite{t}, &slog.HandlerOptions{Level: slog.LevelWarn}))))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return &observer{client, t, id, spans}
}

// A failOnWrite is a log destination that fails the test if anything is logged.
type failOnWrite struct{ t *testing.T }

func (u failOnWrite) Write(line []byte) (int, error) {
	u.t.Errorf("got the log message %s, want none", line)
	return len(line), nil
}

func (o *observer) hold(l holdfast.Lock) holdfast.Hold {
	o.t.Helper()
	h, err := l.Lock(o.t.Context())
	if err != nil {
		o.t.Fatal(err)
	}
	o.t.Cleanup(func() { _ = h.Unlock(context.Background()) }) // it may be unlocked already
	return h
}

// nest acquires and releases l within outer, and then unlocks outer.
func (o *observer) nest(outer holdfast.Hold, l holdfast.Lock) <-chan error {
	result := make(chan error, 1)
	go func() { // ends with the test at the latest
		err := l.Do(outer.Context(o.t.Context()), func(context.Context) error { return nil })
		result <- errors.Join(err, outer.Unlock(o.t.Context()))
	}()
	return result
}
