package demo

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/terminal"
)

// render lays out a view in at most height lines of at most width columns. Text wraps
// between words. The log fills the remaining lines with whole entries.
func render(v view, width, height int) [][]terminal.Span {
	lines := paragraph(terminal.Dim, fmt.Sprintf("holdfast demo, %.1f s: %s", v.elapsed.Seconds(), v.title), width)
	lines = append(lines, paragraph(terminal.Bold, v.heading, width)...)
	lines = append(lines, paragraph(terminal.Plain, v.description, width)...)
	lines = append(lines, nil, stateLine(v))
	if len(v.queue) > 0 {
		lines = append(lines, paragraph(terminal.Yellow, "queue: "+strings.Join(v.queue, ", "), width)...)
	}
	lines = append(lines, nil)
	var workers [][]terminal.Span
	for _, r := range v.rows { // padded, so that the columns do not move between frames
		entries := fmt.Sprintf("%d entries", r.entries)
		if r.entries == 1 {
			entries = "1 entry"
		}
		workers = append(workers, []terminal.Span{
			terminal.Plain.Span("  " + r.name),
			terminal.Dim.Span(fmt.Sprintf("pid %-6d", r.pid)),
			r.style.Span(fmt.Sprintf("%-19s", r.status)),
			terminal.Dim.Span(fmt.Sprintf("%-11s", entries)),
			r.style.Span(r.names),
		})
	}
	lines = append(lines, terminal.Fit(workers, width)...)
	lines = append(lines, nil)
	for _, text := range v.statistics {
		lines = append(lines, paragraph(terminal.Plain, text, width)...)
	}
	if log := logTail(v.log, width, height-len(lines)-1); len(log) > 0 {
		lines = append(append(lines, nil), log...)
	}
	lines = lines[:min(len(lines), height)]
	for i := range lines {
		lines[i] = terminal.Clip(lines[i], width)
	}
	return lines
}

// stateLine renders the state of the lock, with a bar for the remaining lease.
func stateLine(v view) []terminal.Span {
	if v.ttl == 0 {
		return []terminal.Span{v.stateStyle.Span(v.state)}
	}
	const length = 20
	full := int(length * min(v.ttl, v.lease) / max(v.lease, 1))
	return []terminal.Span{
		v.stateStyle.Span(v.state), terminal.Plain.Span("   lease "),
		v.stateStyle.Span(strings.Repeat("=", full)), terminal.Dim.Span(strings.Repeat(".", length-full)),
		terminal.Plain.Span(" " + seconds(v.ttl) + " left"),
	}
}

// logTail renders as many of the latest log entries as fit.
func logTail(log []string, width, height int) (lines [][]terminal.Span) {
	for i := len(log) - 1; i >= 0; i-- {
		entry := paragraph(terminal.Plain, log[i], width)
		if len(entry)+len(lines) > height {
			break
		}
		lines = append(entry, lines...)
	}
	return lines
}

func paragraph(style terminal.Style, text string, width int) (lines [][]terminal.Span) {
	for _, line := range wrap(text, width) {
		lines = append(lines, []terminal.Span{style.Span(line)})
	}
	return lines
}

// unit matches a time unit, which wrap keeps on the same line as its number.
var unit = regexp.MustCompile(`^ m?s\b`)

// wrap breaks text between words into lines of at most width columns. If the text has a
// gap of two or more spaces, as in "  1.787  worker-1 got it", continuation lines are
// indented to the end of the first gap.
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
			cut = len(string(runes[:width])) // the word is longer than a line
		}
		lines = append(lines, strings.TrimRight(text[:cut], " "))
		text = strings.Repeat(" ", indent) + strings.TrimLeft(text[cut:], " ")
	}
}
