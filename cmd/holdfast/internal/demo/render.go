package demo

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/terminal"
)

// render lays a view out in lines of at most width columns and at most height lines. Text
// is broken between words; the log gets the lines that are left, and shows whole
// entries.
func render(v view, width, height int) [][]terminal.Span {
	lines := paragraph(terminal.Dim, fmt.Sprintf("holdfast demo, %.1f s: %s", v.elapsed.Seconds(), v.title), width)
	lines = append(lines, paragraph(terminal.Bold, v.heading, width)...)
	lines = append(lines, paragraph(terminal.Plain, v.text, width)...)
	lines = append(lines, nil, stateLine(v))
	if len(v.queue) > 0 {
		lines = append(lines, paragraph(terminal.Yellow, "next in line: "+strings.Join(v.queue, ", "), width)...)
	}
	lines = append(lines, nil)
	var workers [][]terminal.Span
	for _, r := range v.rows { // in columns that stay where they are
		workers = append(workers, []terminal.Span{
			terminal.Plain.Span("  " + r.name), terminal.Dim.Span(fmt.Sprintf("pid %-6d", r.pid)), r.style.Span(fmt.Sprintf("%-20s", r.doing)),
			terminal.Dim.Span(fmt.Sprintf("%-9s", cli.Plural(r.acquired, "visit"))), r.style.Span(r.names),
		})
	}
	lines = append(lines, terminal.Fit(workers, width)...)
	lines = append(lines, nil)
	for _, text := range v.numbers {
		lines = append(lines, paragraph(terminal.Plain, text, width)...)
	}
	if log := latest(v.log, width, height-len(lines)-1); len(log) > 0 {
		lines = append(append(lines, nil), log...)
	}
	lines = lines[:min(len(lines), height)]
	for i := range lines {
		lines[i] = terminal.Clip(lines[i], width)
	}
	return lines
}

// stateLine is who has the lock, with a bar for the lease.
func stateLine(v view) []terminal.Span {
	if v.ttl == 0 {
		return []terminal.Span{v.look.Span(v.state)}
	}
	const length = 20
	full := int(length * min(v.ttl, v.lease) / max(v.lease, 1))
	return []terminal.Span{
		v.look.Span(v.state), terminal.Plain.Span("   "), v.look.Span(strings.Repeat("=", full)), terminal.Dim.Span(strings.Repeat(".", length-full)),
		terminal.Plain.Span(" " + seconds(v.ttl) + " left"),
	}
}

// latest are the last entries of a log that fit.
func latest(log []string, width, height int) (lines [][]terminal.Span) {
	for i := len(log) - 1; i >= 0; i-- {
		entry := paragraph(terminal.Plain, log[i], width)
		if len(entry)+len(lines) > height {
			break
		}
		lines = append(entry, lines...)
	}
	return lines
}

func paragraph(look terminal.Style, text string, width int) (lines [][]terminal.Span) {
	for _, line := range wrap(text, width) {
		lines = append(lines, []terminal.Span{look.Span(line)})
	}
	return lines
}

// unit stands on one line with its number.
var unit = regexp.MustCompile(`^ m?s\b`)

// wrap breaks a text between words into lines of at most width columns. Further lines stand
// under what follows the first gap of the text, as in "  1.787  worker-1 holds".
func wrap(text string, width int) (lines []string) {
	indent := 0
	if gap := strings.Index(strings.TrimLeft(text, " "), "  "); gap >= 0 {
		start := len(text) - len(strings.TrimLeft(text, " ")) + gap
		indent = start + len(text[start:]) - len(strings.TrimLeft(text[start:], " "))
	}
	if indent > width/2 {
		indent = 0
	}
	for {
		runes := []rune(text)
		if len(runes) <= width {
			return append(lines, text)
		}
		cut := strings.LastIndexByte(string(runes[:width+1]), ' ')
		if cut > indent && unit.MatchString(text[cut:]) {
			cut = strings.LastIndexByte(text[:cut], ' ')
		}
		if cut <= indent {
			cut = len(string(runes[:width])) // a word longer than a line
		}
		lines = append(lines, strings.TrimRight(text[:cut], " "))
		text = strings.Repeat(" ", indent) + strings.TrimLeft(text[cut:], " ")
	}
}
