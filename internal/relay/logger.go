package relay

import (
	"context"
	"log/slog"
	"time"

	"github.com/holdfast-go/holdfast/internal/abridge"
)

// Logger returns a logger that passes its records to target through r.Logs. If target is nil,
// it looks up slog.Default for each record, because a program may call slog.SetDefault after
// it has created the client. Call Logger at most once, before r is used.
//
// Dropped records and spans are reported to the same logger.
func (r *Relay) Logger(target *slog.Logger) *slog.Logger {
	handler := func() slog.Handler { return slog.Default().Handler() }
	if target != nil {
		handler = target.Handler
	}
	logger := slog.New(queuedHandler{&r.Logs, handler})
	for sink, q := range map[string]*Queue{"logs": &r.Logs, "spans": &r.Spans, "metrics": &r.Metrics} {
		q.OnDropped = func(n int) {
			logger.Warn("holdfast: telemetry was dropped because its sink was blocked", "sink", sink, "dropped", n)
		}
	}
	return logger
}

// FlushLogs waits until the records so far have been logged, limit has passed or ctx is done.
func (r *Relay) FlushLogs(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	r.Logs.Flush(ctx)
}

// A queuedHandler queues each record for the handler that its function returns at that moment.
type queuedHandler struct {
	queue   *Queue
	handler func() slog.Handler
}

// Enabled returns true, because the application's Enabled may block too.
func (queuedHandler) Enabled(context.Context, slog.Level) bool { return true }

func (h queuedHandler) Handle(ctx context.Context, record slog.Record) error {
	handler, record := h.handler(), record.Clone()
	h.queue.Add(func() {
		defer func() { _ = recover() }() // the application could not recover on this goroutine
		if handler.Enabled(ctx, record.Level) {
			_ = handler.Handle(ctx, withShortName(record))
		}
	})
	return nil
}

// withShortName returns a copy of record whose attribute "lock" has a readable length.
func withShortName(record slog.Record) slog.Record {
	short := slog.NewRecord(record.Time, record.Level, record.Message, record.PC)
	for attr := range record.Attrs {
		if attr.Key == "lock" {
			attr = slog.String(attr.Key, abridge.Name(attr.Value.String()))
		}
		short.AddAttrs(attr)
	}
	return short
}

func (h queuedHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return queuedHandler{h.queue, func() slog.Handler { return h.handler().WithAttrs(attrs) }}
}

func (h queuedHandler) WithGroup(name string) slog.Handler {
	return queuedHandler{h.queue, func() slog.Handler { return h.handler().WithGroup(name) }}
}
