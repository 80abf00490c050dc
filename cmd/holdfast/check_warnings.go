package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/script"
)

// checkWarnings is a log handler that prints what Client.Check logs as warnings of the
// command, and counts them.
type checkWarnings struct {
	*options

	mu       sync.Mutex
	others   int
	pause    *script.RecoveryError // the recovery delay or grace period of a server, if any
	inactive bool                  // the grace period does not protect some server
}

func (w *checkWarnings) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn
}
func (w *checkWarnings) WithAttrs([]slog.Attr) slog.Handler { return w }
func (w *checkWarnings) WithGroup(string) slog.Handler      { return w }

func (w *checkWarnings) Handle(_ context.Context, record slog.Record) error {
	var err error
	record.Attrs(func(a slog.Attr) bool {
		err, _ = a.Value.Any().(error)
		return err == nil
	})
	if err == nil && strings.HasSuffix(record.Message, "wait for the failover grace period") {
		return nil // Check reports the period too, with the server and the time left
	} else if err == nil {
		err = errors.New(record.Message)
	} else if !strings.HasSuffix(record.Message, engine.AdviceMessage) {
		err = fmt.Errorf("%s: %w", record.Message, err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !errors.As(err, &w.pause) {
		w.others++
	}
	w.inactive = w.inactive || strings.Contains(err.Error(), "grace period is inactive")
	w.warn("%s", checkText(err))
	return nil
}

// add prints and counts a warning that the command itself has found.
func (w *checkWarnings) add(text string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.others++
	w.warn("%s", inspect.Text(text))
}

// lacksGrace reports whether Check has warned that the grace period is inactive.
func (w *checkWarnings) lacksGrace() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.inactive
}

// summary returns the result of a check that did not fail.
func (w *checkWarnings) summary() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.pause != nil && w.pause.Grace:
		return "locks will work once the failover grace period has ended"
	case w.pause != nil:
		return "locks will work once the recovery delay has ended"
	case w.others > 0:
		return "locks work, with " + cli.Plural(w.others, "warning")
	}
	return "no problems found"
}

// checkText returns a finding as one printable line, without the library's name inside it.
func checkText(err error) string {
	return inspect.Text(strings.ReplaceAll(strings.TrimPrefix(err.Error(), "holdfast: "), ": holdfast: ", ": "))
}
