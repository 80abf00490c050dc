package demo

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/terminal"
)

var sample = view{
	title: `lock "orders" on embedded Redis`, elapsed: 4100 * time.Millisecond,
	heading: "scenario 2 of 5: lease renewal", description: "A job outlasts its lease (the lock's TTL), so the watchdog keeps renewing it.",
	state: "lock held by worker-2", stateStyle: terminal.Green, ttl: 680 * time.Millisecond, lease: time.Second,
	queue: []string{"worker-1", "worker-3"},
	rows: []workerRow{
		{"worker-1", 4218, "waiting 1.60 s", terminal.Yellow, 4, "orders+stock"},
		{"worker-2", 4219, "INSIDE  1.60 s", terminal.Green, 1, ""},
	},
	statistics: []string{"mutual exclusion violations: 0 (without a lock: 166 in one second)"},
	log:        []string{"  1.787  worker-1 got the lock", "  2.494  worker-2 got the lock 2.1 ms after worker-1 unlocked", "  2.862  watchdog renewed worker-2's lease"},
}

const sampleScreen = `holdfast demo, 4.1 s: lock "orders" on embedded Redis
scenario 2 of 5: lease renewal
A job outlasts its lease (the lock's TTL), so the watchdog keeps
renewing it.

lock held by worker-2   lease =============....... 0.68 s left
queue: worker-1, worker-3

  worker-1  pid 4218    waiting 1.60 s       4 entries    orders+stock
  worker-2  pid 4219    INSIDE  1.60 s       1 entry

mutual exclusion violations: 0 (without a lock: 166 in one second)

  2.494  worker-2 got the lock 2.1 ms after worker-1 unlocked
  2.862  watchdog renewed worker-2's lease
`

// text returns the text of lines, without styles.
func text(lines [][]terminal.Span) string {
	var b strings.Builder
	for _, line := range lines {
		for _, s := range line {
			b.WriteString(s.Text)
		}
		b.WriteString("\n")
	}
	return b.String()
}

func TestViewRendersAsTheSampleScreen(t *testing.T) {
	if got := text(render(sample, 71, 15)); got != sampleScreen {
		t.Errorf("got\n%s\nwant\n%s", got, sampleScreen)
	}
}

func TestViewFitsTheTerminal(t *testing.T) {
	for _, size := range []struct{ width, height int }{{1, 1}, {20, 5}, {33, 11}, {80, 24}, {300, 100}} {
		lines := render(sample, size.width, size.height)
		if len(lines) > size.height {
			t.Errorf("%v: got %d lines", size, len(lines))
		}
		for line := range strings.Lines(text(lines)) {
			if n := utf8.RuneCountInString(strings.TrimSuffix(line, "\n")); n > size.width {
				t.Errorf("%v: got a line of %d columns: %q", size, n, line)
			}
		}
	}
}

// The widest possible row fits in 80 columns.
func TestTheWidestRowIsWhole(t *testing.T) {
	wide := view{rows: []workerRow{{name: "worker-1", pid: 4194304, status: "lock lost, stopping", entries: 100, names: strings.Join(multiLockNames, "+")}}}
	if got := text(render(wide, 80, 24)); !strings.Contains(got, strings.Join(multiLockNames, "+")) || strings.Contains(got, "…") {
		t.Errorf("got\n%s", got)
	}
}

// wrap counts characters rather than bytes, indents the continuation of a log line, keeps
// a number with its unit, and splits a word only if it is longer than a line.
func TestTextIsBrokenBetweenWords(t *testing.T) {
	for _, c := range []struct {
		text  string
		width int
		want  []string
	}{
		{"one two three", 13, []string{"one two three"}},
		{"one two three", 12, []string{"one two", "three"}},
		{"one two three", 7, []string{"one two", "three"}},
		{"  1.0  one two three", 16, []string{"  1.0  one two", "       three"}},
		{"é é é é", 3, []string{"é é", "é é"}},
		{"abcdefgh i", 4, []string{"abcd", "efgh", "i"}},
		{"for all of 10 ms, or so", 14, []string{"for all of", "10 ms, or so"}},
		{"", 4, []string{""}},
	} {
		if got := wrap(c.text, c.width); !slices.Equal(got, c.want) {
			t.Errorf("%q in %d columns: got %q, want %q", c.text, c.width, got, c.want)
		}
	}
}

func TestFrameUsesColorCodesOnlyIfEnabled(t *testing.T) {
	lines := [][]terminal.Span{{terminal.Green.Span("held"), terminal.Plain.Span(" by")}, nil}
	for color, want := range map[bool]string{
		true:  "\x1b[?2026h\x1b[H\x1b[32mheld\x1b[0m by\x1b[K\r\n\x1b[K\x1b[J\x1b[?2026l",
		false: "\x1b[?2026h\x1b[Hheld by\x1b[K\r\n\x1b[K\x1b[J\x1b[?2026l",
	} {
		if got := frame(lines, color); got != want {
			t.Errorf("color %v: got %q, want %q", color, got, want)
		}
	}
}

// The screen enters the alternate screen and hides the cursor, and close undoes both. The
// heading and the log are drawn, and are also kept as a transcript.
func TestScreenLeavesTheTerminalAsItWas(t *testing.T) {
	var out bytes.Buffer
	s := &screen{out: &out, size: func() (int, int) { return 80, 24 }}
	s.open()
	s.beginScenario("scenario 1 of 5: contention", "")
	s.logLine(time.Second, "worker-1 got the lock")
	s.draw(sample)
	s.close()
	if got, want := s.transcript(), "scenario 1 of 5: contention\n  1.000  worker-1 got the lock\n\n"; got != want {
		t.Errorf("transcript: got %q, want %q", got, want)
	}
	got := out.String()
	if !strings.HasPrefix(got, "\x1b[?1049h\x1b[?25l") || !strings.HasSuffix(got, "\x1b[?25h\x1b[?1049l") {
		t.Errorf("got %q, want the alternate screen entered and left, the cursor hidden and shown", got)
	}
	for _, part := range []string{"scenario 1 of 5: contention", "  1.000  worker-1 got the lock"} {
		if !strings.Contains(got, part) {
			t.Errorf("got %q, want %q in it", got, part)
		}
	}
}
