package main

import (
	"context"
	"log/slog"
	"regexp"
)

// libraryPrefix matches "holdfast: " at the start of a wrapped error. It also matches
// quoted strings, so that a name with the same text is skipped.
var libraryPrefix = regexp.MustCompile(`("(?:[^"\\]|\\.)*")|(^|[:;,] |[\n(])holdfast: `)

// errorText returns an error's message without the library's prefix, because the command
// prints that once at the start of the line.
func errorText(err error) string { return libraryPrefix.ReplaceAllString(err.Error(), "$1$2") }

// withoutLostHolds drops the library's warning about a lost hold, which "holdfast run"
// reports itself.
type withoutLostHolds struct{ slog.Handler }

func (h withoutLostHolds) Handle(ctx context.Context, record slog.Record) error {
	if record.Message == "holdfast: hold lost" {
		return nil
	}
	return h.Handler.Handle(ctx, record)
}
