package terminal

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/mattn/go-runewidth"
)

func fitNames(names []string, width int) (lines []string) {
	var rows [][]Span
	for _, name := range names {
		rows = append(rows, []Span{Plain.Span(name)})
	}
	for _, line := range FitNames(rows, width) {
		lines = append(lines, Text(line))
	}
	return lines
}

func TestShortenedNamesStayDistinct(t *testing.T) {
	for _, format := range []string{
		"%d:orders:europe-west:pending:%d",
		"tenant:acme-corporation:%d:orders:europe-west:%d:pending:invoices",
		"lock:order:%d%df1f6c5-3c0e-4f0e-9a55-1d2c3b4a5968",
		"lock:order:0197a1f2-6c%d%d-7f0e-9a55-1d2c3b4a5968",
		"注文注文注文注文注文%d注文注文注文注文注文%d注文注文注文注文注文",
		strings.Repeat("e\u0301", 20) + "%d%d" + strings.Repeat("e\u0301", 20),
	} {
		var names []string
		for i := range 20 {
			names = append(names, fmt.Sprintf(format, i/5, i%5))
		}
		for _, width := range []int{12, 17, 24} {
			lines := fitNames(names, width)
			for i, line := range lines {
				if slices.Index(lines, line) != i || runewidth.StringWidth(line) > width ||
					!utf8.ValidString(line) || strings.Contains(line, "…\u0301") || strings.Contains(line, "e…") && strings.Contains(line, "\u0301") {
					t.Fatalf("%d columns: got %q, want distinct names of whole characters that fit", width, lines)
				}
			}
		}
	}
}

func TestAShortenedNameKeepsItsEndsAndWhereItDiffers(t *testing.T) {
	for names, want := range map[string]string{
		"lock:order:10441 rate:customer:1234":                                       "lock:order:10441 rate:cus…er:1234",
		"tenant:acme:region:eu:orders:pending tenant:acme:region:us:orders:pending": "tena…on:eu:o…ing tena…on:us:o…ing",
	} {
		if got := strings.Join(fitNames(strings.Fields(names), 16), " "); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
