package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const (
	roundLine = `{"k":"round","round":{"Name":"test"}}` + "\n"
	// The lock's name contains the start of a line.
	acquiredLine = `{"k":"got","t":1,"l":"{\"k\":"}` + "\n"
	unlockedLine = `{"k":"end","t":2,"l":"{\"k\":"}` + "\n"
)

func parseHistory(t *testing.T, text string) ([]event, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "history.jsonl")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	_, events, err := readHistory(path)
	return events, err
}

// A line is cut off at every possible length, and the next event follows on the same
// line. Reading succeeds and returns only that next event.
func TestAHistoryOmitsALineThatAKilledWorkerDidNotFinish(t *testing.T) {
	for n := range len(acquiredLine) {
		events, err := parseHistory(t, roundLine+acquiredLine[:n]+unlockedLine)
		if err != nil || len(events) != 1 || events[0].Kind != kindUnlocked {
			t.Errorf("after %q: got %+v and the error %v, want only the next event", acquiredLine[:n], events, err)
		}
	}
}

// Any damage other than a killed worker's unfinished line makes reading fail, with an
// error that names the line.
func TestAHistoryWithOtherDamageIsInvalid(t *testing.T) {
	for name, rest := range map[string]string{
		"a truncated file":    acquiredLine[:10],
		"a truncated line":    acquiredLine[:10] + "\n" + unlockedLine,
		"text before a line":  "text" + unlockedLine,
		"a line without JSON": "text\n",
	} {
		if _, err := parseHistory(t, roundLine+rest); err == nil || !strings.Contains(err.Error(), "line 2") {
			t.Errorf("%s: got the error %v, want one for line 2", name, err)
		}
	}
}
