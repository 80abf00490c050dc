package guard

import (
	"context"
	"log/slog"
)

// A dynamicHandler forwards each call to the handler that its function returns at that
// moment. It drops a record if that handler panics, because most records are logged on
// the library's goroutines, where the application could not recover.
type dynamicHandler struct{ handler func() slog.Handler }

// Logger returns a logger that forwards to logger, and drops a record if that panics.
func Logger(logger *slog.Logger) *slog.Logger { return slog.New(dynamicHandler{logger.Handler}) }

// DefaultLogger returns a logger that looks up slog.Default for each record, because a
// program may call slog.SetDefault after it has created the client.
func DefaultLogger() *slog.Logger {
	return slog.New(dynamicHandler{func() slog.Handler { return slog.Default().Handler() }})
}

func (l dynamicHandler) Enabled(ctx context.Context, level slog.Level) bool {
	defer func() { _ = recover() }()
	return l.handler().Enabled(ctx, level)
}

func (l dynamicHandler) Handle(ctx context.Context, record slog.Record) error {
	defer func() { _ = recover() }()
	return l.handler().Handle(ctx, record)
}

func (l dynamicHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return dynamicHandler{func() slog.Handler { return l.handler().WithAttrs(attrs) }}
}

func (l dynamicHandler) WithGroup(name string) slog.Handler {
	return dynamicHandler{func() slog.Handler { return l.handler().WithGroup(name) }}
}
