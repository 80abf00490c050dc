package terminal

import (
	"strings"
	"testing"

	"github.com/mattn/go-runewidth"
)

// Rows fit the width, even with double-width characters, and truncation is marked.
func TestFitAndClipRespectTheWidth(t *testing.T) {
	rows := [][]Span{{Bold.Span("NAME"), Bold.Span("HOLDER")}, {Plain.Span(strings.Repeat("注文", 30)), Red.Span(strings.Repeat("b", 50))}, {Plain.Span("a"), Plain.Span("b")}, {Plain.Span("alone   ")}}
	for _, width := range []int{200, 80, 40, 12, 3} {
		for _, row := range Fit(rows, width) {
			if line := Text(Clip(row, width)); runewidth.StringWidth(line) > width {
				t.Errorf("%d columns: got %q", width, line)
			}
		}
	}
	if cut := Text(Fit(rows, 60)[1]); strings.Count(cut, "…") != 2 {
		t.Errorf("got %q, want a mark where it is cut", cut)
	}
	for width, want := range map[int]string{20: "one two three", 13: "one two three", 12: "one two thr…", 8: "one two…", 7: "one tw…", 4: "one…", 3: "on…", 1: "…"} {
		if got := Text(Clip([]Span{Red.Span("one "), Plain.Span("two"), Dim.Span(" three")}, width)); got != want {
			t.Errorf("%d columns: got %q, want %q", width, got, want)
		}
	}
}
