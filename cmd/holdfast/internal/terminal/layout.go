package terminal

import (
	"slices"
	"strings"

	"github.com/mattn/go-runewidth"
)

// A Style is the parameter of an ANSI SGR sequence, such as a color.
type Style string

const (
	Plain  Style = ""
	Bold   Style = "1"
	Dim    Style = "2"
	Red    Style = "31"
	Green  Style = "32"
	Yellow Style = "33"
)

// A Span is a piece of a line in one style.
type Span struct {
	Style Style
	Text  string
}

// Span returns text in this style.
func (s Style) Span(text string) Span { return Span{Style: s, Text: text} }

// Fit aligns rows in columns. If they exceed width, it narrows the widest columns and
// marks each truncated cell with an ellipsis.
func Fit(rows [][]Span, width int) [][]Span { return align(rows, columnWidths(rows, width, 1)) }

// gap is the number of spaces between columns.
const gap = 2

// columnWidths narrows the widest columns until the rows fit in width. The first column
// may stay firstShare times as wide as the others.
func columnWidths(rows [][]Span, width, firstShare int) []int {
	var widths []int
	for _, row := range rows {
		for i, cell := range row {
			if i == len(widths) {
				widths = append(widths, 0)
			}
			widths[i] = max(widths[i], runewidth.StringWidth(cell.Text))
		}
	}
	const minWidth = 8
	total := gap * (len(widths) - 1)
	for _, w := range widths {
		total += w
	}
	for total > width {
		widest := 0
		if len(widths) > 1 {
			if other := slices.Max(widths[1:]); other > minWidth && other*firstShare >= widths[0] {
				widest = 1 + slices.Index(widths[1:], other)
			}
		}
		if widths[widest] <= minWidth {
			break // the caller clips the lines
		}
		widths[widest]--
		total--
	}
	return widths
}

// align pads or truncates each cell to the width of its column.
func align(rows [][]Span, widths []int) [][]Span {
	lines := make([][]Span, len(rows))
	for r, row := range rows {
		blank := 0 // columns since the last text
		for i, cell := range row {
			if text := runewidth.Truncate(strings.TrimRight(cell.Text, " "), widths[i], "…"); text != "" {
				lines[r] = append(lines[r], cell.Style.Span(strings.Repeat(" ", blank)+text))
				blank = -runewidth.StringWidth(text)
			}
			blank += widths[i] + gap
		}
	}
	return lines
}

// Clip truncates a line to width columns, and marks the cut with an ellipsis.
func Clip(line []Span, width int) (out []Span) {
	for i, s := range line {
		w := runewidth.StringWidth(s.Text)
		if w > width || w == width && i < len(line)-1 {
			return append(out, s.Style.Span(runewidth.Truncate(s.Text+"…", width, "…")))
		}
		out = append(out, s)
		width -= w
	}
	return out
}

// Text returns the text of a line without its styles.
func Text(line []Span) string {
	var text strings.Builder
	for _, s := range line {
		text.WriteString(s.Text)
	}
	return text.String()
}
