package demo

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/terminal"
)

// An output displays the demo's progress.
type output interface {
	beginScenario(heading, text string)
	logLine(at time.Duration, text string)
	draw(view)
	transcript() string // the log to print after close, if close erased it
	close()
}

// newOutput returns a live screen if stdout is a capable terminal and --plain is not set,
// and a plainOutput otherwise.
func newOutput(f demoFlags, stdout *os.File) output {
	if _, _, ok := terminal.Size(stdout); f.plain || !ok || os.Getenv("TERM") == "dumb" {
		return &plainOutput{stdout}
	}
	s := &screen{
		out:   stdout,
		color: os.Getenv("NO_COLOR") == "",
		size: func() (int, int) {
			width, height, ok := terminal.Size(stdout)
			if !ok || width < 1 || height < 1 {
				return 80, 24
			}
			return width, height
		},
	}
	s.open()
	return s
}

// A plainOutput writes one line per log entry and ignores frames.
type plainOutput struct{ out io.Writer }

func (p *plainOutput) beginScenario(heading, description string) {
	fmt.Fprintf(p.out, "\n%s\n%s\n", heading, description)
}

func (p *plainOutput) logLine(at time.Duration, text string) {
	fmt.Fprintln(p.out, withTimestamp(at, text))
}
func (p *plainOutput) draw(view)          {}
func (p *plainOutput) transcript() string { return "" }
func (p *plainOutput) close()             { fmt.Fprintln(p.out) }

func withTimestamp(at time.Duration, text string) string {
	return fmt.Sprintf("%7.3f  %s", at.Seconds(), text)
}

// A screen draws frames on the terminal's alternate screen, which preserves the
// terminal's previous contents.
type screen struct {
	out   io.Writer
	color bool
	size  func() (width, height int)
	log   []string
}

const (
	enterScreen = "\x1b[?1049h\x1b[?25l" // switch to the alternate screen, hide the cursor
	leaveScreen = "\x1b[?25h\x1b[?1049l"
	beginFrame  = "\x1b[?2026h\x1b[H" // begin a synchronized update, cursor to top left
	endFrame    = "\x1b[J\x1b[?2026l" // erase below, end the synchronized update
	endLine     = "\x1b[K"
)

func (s *screen) open()  { _, _ = io.WriteString(s.out, enterScreen) }
func (s *screen) close() { _, _ = io.WriteString(s.out, leaveScreen) }

func (s *screen) beginScenario(heading, _ string) { s.log = append(s.log, heading) }

func (s *screen) transcript() string {
	width, _ := s.size()
	var lines []string
	for _, entry := range s.log {
		lines = append(lines, wrap(entry, width)...)
	}
	return strings.Join(lines, "\n") + "\n\n"
}

func (s *screen) logLine(at time.Duration, text string) {
	s.log = append(s.log, withTimestamp(at, text))
}

// draw writes one frame with a single write.
func (s *screen) draw(v view) {
	width, height := s.size()
	v.log = s.log
	_, _ = io.WriteString(s.out, frame(render(v, width, height), s.color))
}

// frame returns the text and escape sequences that draw lines. To avoid flicker, it
// overwrites each line and then erases the rest of it, instead of clearing the screen
// first.
func frame(lines [][]terminal.Span, color bool) string {
	var b strings.Builder
	b.WriteString(beginFrame)
	for i, line := range lines {
		if i > 0 {
			b.WriteString("\r\n")
		}
		for _, s := range line {
			b.WriteString(paint(s, color))
		}
		b.WriteString(endLine)
	}
	b.WriteString(endFrame)
	return b.String()
}

func paint(s terminal.Span, color bool) string {
	if !color || s.Style == terminal.Plain {
		return s.Text
	}
	return "\x1b[" + string(s.Style) + "m" + s.Text + "\x1b[0m"
}
