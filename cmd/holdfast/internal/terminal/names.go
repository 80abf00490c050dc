package terminal

import (
	"regexp"
	"slices"
	"strings"

	"github.com/mattn/go-runewidth"
)

// FitNames is Fit for rows that start with a name. That column may be twice as wide as any
// other. A name that is still too long keeps its start, its end and the places where it
// first differs from each other name.
func FitNames(rows [][]Span, width int) [][]Span {
	widths := columnWidths(rows, width, 2)
	names := make([][]string, len(rows))
	for i, row := range rows {
		names[i] = character.FindAllString(row[0].Text, -1)
	}
	shortened := make([][]Span, len(rows))
	for i, row := range rows {
		shortened[i] = slices.Clone(row)
		if runewidth.StringWidth(row[0].Text) > widths[0] {
			shortened[i][0].Text = shorten(names[i], landmarks(names[i], names), widths[0])
		}
	}
	return align(shortened, widths)
}

// character matches a character with its combining marks.
var character = regexp.MustCompile(`(?s).\pM*`)

// landmarks returns the indexes of the characters that identify a name among others, most
// important first.
func landmarks(name []string, others [][]string) []int {
	var indexes []int
	for _, other := range others {
		i := 0
		for i < min(len(name), len(other)) && name[i] == other[i] {
			i++
		}
		if i < len(name) {
			indexes = append(indexes, i)
		}
	}
	slices.Sort(indexes)
	slices.Reverse(indexes) // the last difference separates the most similar names
	return append(slices.Compact(indexes), 0, len(name)-1)
}

// shorten keeps the landmarks of a name, and as many characters around them as fit.
func shorten(name []string, landmarks []int, width int) string {
	var kept []int
	keep := func(i int) bool {
		at, found := slices.BinarySearch(kept, i)
		if found || i < 0 || i >= len(name) {
			return true
		}
		with := slices.Insert(slices.Clone(kept), at, i)
		fits := runewidth.StringWidth(excerpt(name, with)) <= width
		if fits {
			kept = with
		}
		return fits
	}
	for distance := range width {
		for _, i := range landmarks {
			if !keep(i+distance) || !keep(i-distance) {
				return excerpt(name, kept)
			}
		}
	}
	return excerpt(name, kept)
}

// excerpt joins the characters at these ascending indexes, with an ellipsis for each gap.
func excerpt(name []string, indexes []int) string {
	var text strings.Builder
	next := 0
	for _, i := range indexes {
		if i == next+1 && runewidth.StringWidth(name[next]) == 1 {
			text.WriteString(name[next]) // as wide as the ellipsis
		} else if i > next {
			text.WriteString("…")
		}
		text.WriteString(name[i])
		next = i + 1
	}
	if next < len(name) {
		text.WriteString("…")
	}
	return text.String()
}
