package relay

import (
	"bytes"
	"context"
	"encoding/json"
	"log"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/slogtest"
	"testing/synctest"
	"time"
)

// A funcHandler is a slog.Handler that calls enabled and handle.
type funcHandler struct {
	slog.Handler
	enabled func()
	handle  func(slog.Record)
}

func (h funcHandler) Enabled(context.Context, slog.Level) bool { h.enabled(); return true }

func (h funcHandler) Handle(_ context.Context, r slog.Record) error { h.handle(r); return nil }

func TestTheLoggerConformsToSlog(t *testing.T) {
	t.Parallel()
	var text bytes.Buffer
	var r Relay
	logger := r.Logger(slog.New(slog.NewJSONHandler(&text, nil)))
	slogtest.Run(t, func(*testing.T) slog.Handler {
		text.Reset()
		return logger.Handler()
	}, func(t *testing.T) (line map[string]any) {
		r.Flush(t.Context())
		if err := json.Unmarshal(text.Bytes(), &line); err != nil {
			t.Fatal(err)
		}
		return line
	})
}

func TestTheLoggerRespectsTheLevelOfItsTarget(t *testing.T) {
	t.Parallel()
	var text bytes.Buffer
	var r Relay
	target := slog.New(slog.NewTextHandler(&text, &slog.HandlerOptions{Level: slog.LevelError}))
	logger := r.Logger(target).With("a", 1).WithGroup("b")
	logger.Warn("below")
	logger.Error("reached")
	r.Flush(t.Context())
	if got := text.String(); strings.Contains(got, "below") || !strings.Contains(got, "reached") {
		t.Errorf("got %q, want only the error", got)
	}
}

// A record keeps the time at which it was logged.
func TestOnlyFlushLogsWaitsForASlowHandler(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var r Relay
		var recorded time.Time
		start := time.Now()
		r.Logger(slog.New(funcHandler{
			enabled: func() { time.Sleep(time.Minute) },
			handle:  func(record slog.Record) { time.Sleep(time.Minute); recorded = record.Time },
		})).Warn("slow")
		if got := time.Since(start); got != 0 {
			t.Errorf("Warn: got a wait of %v, want none", got)
		}
		r.FlushLogs(t.Context(), time.Second)
		if got := time.Since(start); got != time.Second {
			t.Errorf("FlushLogs: got a wait of %v, want its limit of 1s", got)
		}
		r.FlushLogs(t.Context(), time.Hour)
		if !recorded.Equal(start) {
			t.Errorf("got a record of %v, want one of %v", recorded, start)
		}
	})
}

func TestAPanicInTheHandlerDropsOnlyItsRecord(t *testing.T) {
	t.Parallel()
	var r Relay
	var got []string
	calls := 0
	logger := r.Logger(slog.New(funcHandler{
		enabled: func() {
			if calls++; calls == 1 {
				panic("a bug in Enabled")
			}
		},
		handle: func(record slog.Record) {
			if calls == 2 {
				panic("a bug in Handle")
			}
			got = append(got, record.Message)
		},
	}))
	for _, message := range []string{"first", "second", "third"} {
		logger.Warn(message)
	}
	r.Flush(t.Context())
	if want := []string{"third"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A record goes to the default of the moment at which it is logged, even if it is still
// queued when the default changes.
func TestWithoutATargetEachRecordGoesToTheCurrentDefault(t *testing.T) {
	before, output, flags := slog.Default(), log.Writer(), log.Flags()
	defer func() {
		slog.SetDefault(before)
		log.SetOutput(output)
		log.SetFlags(flags)
	}()
	var r Relay
	logger := r.Logger(nil).With("a", 1)
	resume := block(&r.Logs)
	texts := map[string]*bytes.Buffer{"one": {}, "another": {}}
	for message, text := range texts {
		slog.SetDefault(slog.New(slog.NewTextHandler(text, nil)))
		logger.Warn(message)
	}
	resume()
	r.Flush(t.Context())
	for message, text := range texts {
		if _, got, _ := strings.Cut(text.String(), "msg="); got != message+" a=1\n" {
			t.Errorf("got %q, want only the message %q", text, message)
		}
	}
}

// Flush also waits for the report.
func TestDropsAreLoggedWithTheirSink(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var text bytes.Buffer
		var r Relay
		r.Logger(slog.New(slog.NewTextHandler(&text, nil)))
		for sink, q := range map[string]*Queue{"logs": &r.Logs, "spans": &r.Spans, "metrics": &r.Metrics} {
			text.Reset()
			resume := fill(q)
			q.Add(func() {})
			q.Add(func() {})
			resume()
			r.Flush(t.Context())
			want := `"holdfast: telemetry was dropped because its sink was blocked" sink=` + sink + " dropped=2\n"
			if _, got, _ := strings.Cut(text.String(), "msg="); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	})
}
