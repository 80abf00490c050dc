package demo

import (
	"encoding/xml"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/terminal"
)

var picture = flag.String("picture", "", "write a picture of a real run to this file (scripts/picture.sh)")

// The size of a character cell and of the border, in pixels.
const (
	cellWidth, cellHeight = 8.4, 18.0
	border                = 16.0
)

var colors = map[terminal.Style]string{
	terminal.Plain: "#e6edf3", terminal.Bold: "#e6edf3", terminal.Dim: "#9198a1", terminal.Red: "#ff7b72", terminal.Green: "#56d364", terminal.Yellow: "#e3b341",
}

// svg draws frames one below the other, as terminals of the given width. The image has
// its own background, so it is readable on light and dark pages.
func svg(title string, frames [][][]terminal.Span, columns int) string {
	var b strings.Builder
	width, top := 2*border+cellWidth*float64(columns), 0.0
	for _, frame := range frames {
		height := 2*border + cellHeight*float64(len(frame))
		fmt.Fprintf(&b, `<rect y="%.0f" width="%.0f" height="%.0f" rx="8" fill="#0d1117" stroke="#3d444d"/>`+"\n", top, width, height)
		for i, line := range frame {
			baseline := top + border + cellHeight*(float64(i)+0.75)
			column := 0
			for _, s := range line {
				b.WriteString(svgText(s, border+cellWidth*float64(column), baseline))
				column += len([]rune(s.Text))
			}
		}
		top += height + border/2
	}
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" role="img" viewBox="0 0 %.0f %.0f" width="%.0f" height="%.0f" `+
		`font-family="ui-monospace, SFMono-Regular, Menlo, Consolas, 'DejaVu Sans Mono', monospace" font-size="14" style="white-space: pre">`+
		"\n<title>%s</title>\n%s</svg>\n", width, top, width, top, escaped(title), b.String())
}

// svgText stretches a span over its cells, whatever the width of the reader's font.
func svgText(s terminal.Span, x, y float64) string {
	text := strings.TrimLeft(s.Text, " ")
	x += cellWidth * float64(len(s.Text)-len(text))
	text = strings.TrimRight(text, " ")
	if text == "" {
		return ""
	}
	weight := ""
	if s.Style == terminal.Bold {
		weight = ` font-weight="bold"`
	}
	return fmt.Sprintf(`<text x="%.1f" y="%.1f" fill="%s"%s textLength="%.1f" lengthAdjust="spacingAndGlyphs" xml:space="preserve">%s</text>`+"\n",
		x, y, colors[s.Style], weight, cellWidth*float64(len([]rune(text))), escaped(text))
}

func escaped(text string) string {
	var b strings.Builder
	_ = xml.EscapeText(&b, []byte(text))
	return b.String()
}

func TestPictureHasTheWordsOfItsFrames(t *testing.T) {
	frame := render(sample, 80, 24)
	got := ""
	for d := xml.NewDecoder(strings.NewReader(svg("a demo", [][][]terminal.Span{frame, frame}, 80))); ; {
		token, err := d.Token()
		if err == io.EOF {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		if data, ok := token.(xml.CharData); ok {
			got += withoutSpaces(string(data))
		}
	}
	if want := "ademo" + withoutSpaces(text(frame)+text(frame)); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// withoutSpaces removes all white space from text.
func withoutSpaces(text string) string { return strings.Join(strings.Fields(text), "") }

// With -picture, this test draws and prints two frames of a real run: one without the
// lock and one with it.
func TestDrawPicture(t *testing.T) {
	if *picture == "" {
		t.Skip("-picture is not set")
	}
	var without, with view
	views, _ := record(t, demoFlags{kind: plainKind})
	for _, v := range views {
		switch {
		case v.elapsed < 900*time.Millisecond:
			without = v
		case strings.HasPrefix(v.heading, "scenario 2") && strings.HasPrefix(v.state, "lock held") && len(v.log) > 0 && with.elapsed < v.elapsed-2*time.Second:
			with = v
		}
	}
	without.log = nil
	const columns, lines = 80, 18
	frames := [][][]terminal.Span{render(without, columns, lines), render(with, columns, lines)}
	if err := os.WriteFile(*picture, []byte(svg("holdfast demo: five processes without a lock, then with one", frames, columns)), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, frame := range frames {
		fmt.Println(text(frame))
	}
}
