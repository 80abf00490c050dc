package guard

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"testing"
	"testing/slogtest"
)

// The default logger's handler passes the slog conformance tests, and uses the level of
// the handler that it forwards to.
func TestDynamicHandlerBehavesLikeTheHandlerThatItWraps(t *testing.T) {
	var text bytes.Buffer
	slogtest.Run(t, func(*testing.T) slog.Handler {
		text.Reset()
		return dynamicHandler{func() slog.Handler { return slog.NewJSONHandler(&text, nil) }}
	}, func(t *testing.T) (line map[string]any) {
		if err := json.Unmarshal(text.Bytes(), &line); err != nil {
			t.Fatal(err)
		}
		return line
	})
	quiet := dynamicHandler{func() slog.Handler { return slog.NewJSONHandler(&text, &slog.HandlerOptions{Level: slog.LevelError}) }}
	if slog.New(quiet).With("a", 1).WithGroup("b").Enabled(t.Context(), slog.LevelWarn) {
		t.Error("Enabled(LevelWarn) with a wrapped handler at LevelError: got true, want false")
	}
}
