package demo

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/terminal"
)

// An output shows the show.
type output interface {
	act(heading, text string)
	line(at time.Duration, text string)
	draw(view)
	story() string // what happened, as far as it is not to be read any more after close
	close()
}

// newOutput is a screen on a terminal and plain lines elsewhere.
func newOutput(f demoFlags, stdout *os.File) output {
	if _, _, ok := terminal.Size(stdout); f.plain || !ok || os.Getenv("TERM") == "dumb" {
		return &plain{stdout}
	}
	s := &screen{
		out:    stdout,
		colour: os.Getenv("NO_COLOR") == "",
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

// A plain output writes one line for each thing that happens.
type plain struct{ out io.Writer }

func (p *plain) act(heading, text string) { fmt.Fprintf(p.out, "\n%s\n%s\n", heading, text) }

func (p *plain) line(at time.Duration, text string) { fmt.Fprintln(p.out, stamped(at, text)) }
func (p *plain) draw(view)                          {}
func (p *plain) story() string                      { return "" }
func (p *plain) close()                             { fmt.Fprintln(p.out) }

func stamped(at time.Duration, text string) string {
	return fmt.Sprintf("%7.3f  %s", at.Seconds(), text)
}

// A screen draws frame over frame on the terminal's alternate screen, so that nothing
// of what was there before is touched.
type screen struct {
	out    io.Writer
	colour bool
	size   func() (width, height int)
	log    []string
}

const (
	enterScreen = "\x1b[?1049h\x1b[?25l" // the alternate screen, no cursor
	leaveScreen = "\x1b[?25h\x1b[?1049l"
	beginFrame  = "\x1b[?2026h\x1b[H" // where it is known, shown at once at its end
	endFrame    = "\x1b[J\x1b[?2026l" // nothing below the last line
	endLine     = "\x1b[K"
)

func (s *screen) open()  { _, _ = io.WriteString(s.out, enterScreen) }
func (s *screen) close() { _, _ = io.WriteString(s.out, leaveScreen) }

func (s *screen) act(heading, _ string) { s.log = append(s.log, heading) }

func (s *screen) story() string {
	width, _ := s.size()
	var lines []string
	for _, entry := range s.log {
		lines = append(lines, wrap(entry, width)...)
	}
	return strings.Join(lines, "\n") + "\n\n"
}

func (s *screen) line(at time.Duration, text string) { s.log = append(s.log, stamped(at, text)) }

// draw writes one frame with a single write.
func (s *screen) draw(v view) {
	width, height := s.size()
	v.log = s.log
	_, _ = io.WriteString(s.out, frame(render(v, width, height), s.colour))
}

// frame is what the terminal is sent for these lines. Each is cleared behind its end,
// and nothing is cleared before it is written over, so nothing flickers.
func frame(lines [][]terminal.Span, colour bool) string {
	var b strings.Builder
	b.WriteString(beginFrame)
	for i, line := range lines {
		if i > 0 {
			b.WriteString("\r\n")
		}
		for _, s := range line {
			b.WriteString(paint(s, colour))
		}
		b.WriteString(endLine)
	}
	b.WriteString(endFrame)
	return b.String()
}

func paint(s terminal.Span, colour bool) string {
	if !colour || s.Style == terminal.Plain {
		return s.Text
	}
	return "\x1b[" + string(s.Style) + "m" + s.Text + "\x1b[0m"
}
