package terminal

import (
	"bufio"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/mattn/go-runewidth"
)

// WriteTable writes rows of equal length in aligned columns. Unlike text/tabwriter, it
// accounts for wide and combining characters. Unlike Fit, it never truncates a cell.
// A cell that is wider than a screen does not widen its column, and shifts only its own row.
func WriteTable(out io.Writer, rows [][]string) error {
	const gap, screen = 3, 120
	widths := make([]int, len(rows[0]))
	for _, row := range rows {
		for i, cell := range row {
			if width := displayWidth(cell); width <= screen {
				widths[i] = max(widths[i], width)
			}
		}
	}
	buffered := bufio.NewWriter(out) // Flush returns any write error
	for _, row := range rows {
		last := len(row) - 1
		for i, cell := range row[:last] {
			_, _ = buffered.WriteString(cell + strings.Repeat(" ", gap+max(0, widths[i]-displayWidth(cell))))
		}
		_, _ = buffered.WriteString(row[last] + "\n")
	}
	return buffered.Flush()
}

// displayWidth skips the costly segmentation for ASCII, because a table may list every
// lock of a large server.
func displayWidth(text string) int {
	if utf8.RuneCountInString(text) == len(text) {
		return len(text)
	}
	return runewidth.StringWidth(text)
}
