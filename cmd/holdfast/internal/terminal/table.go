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
func WriteTable(out io.Writer, rows [][]string) error {
	const gap = 3
	widths := make([]int, len(rows[0]))
	for _, row := range rows {
		for i, cell := range row {
			widths[i] = max(widths[i], displayWidth(cell))
		}
	}
	buffered := bufio.NewWriter(out) // Flush returns any write error
	for _, row := range rows {
		last := len(row) - 1
		for i, cell := range row[:last] {
			_, _ = buffered.WriteString(cell + strings.Repeat(" ", widths[i]+gap-displayWidth(cell)))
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
