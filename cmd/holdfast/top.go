package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/gdamore/tcell/v2"
	"github.com/mattn/go-runewidth"
	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/terminal"
	"github.com/holdfast-go/holdfast/internal/inspect"
)

func topCommand(o *operator) *cobra.Command {
	cmd := &cobra.Command{
		Use: "top [PATTERN]", Short: "Watch the locks that are held, the longest waits first",
		Long: `Watch the locks that are held, the longest waits first. CHANGES counts the
changes of owner seen since the start.

Up and Down select a lock, Enter shows its details, u releases it after
confirmation, and q quits.`,
		Example: "  holdfast top 'lock:orders:*'",
		Args:    optionalPattern, ValidArgsFunction: o.names,
		RunE: func(cmd *cobra.Command, args []string) error {
			pattern := patternOf(args)
			if _, _, ok := terminal.Size(os.Stdout); !ok {
				return cli.UsageError(errors.New(`top needs a terminal; "holdfast ls" does not`))
			}
			return o.ask(cmd.Context(), func(ctx context.Context, d *desk) error {
				d.stderr = io.Discard // what is logged would spoil the screen
				screen, err := tcell.NewScreen()
				if err != nil {
					return cli.UsageError(fmt.Errorf(`this terminal is not known: %w; "holdfast ls" needs none`, err))
				}
				err = newTop(d, pattern).run(ctx, screen)
				if errors.Is(err, context.DeadlineExceeded) {
					err = nil // by --timeout
				}
				return err
			})
		},
	}
	o.flags(cmd, "end after this long")
	return cmd
}

// A top is the live table. One goroutine has it.
type top struct {
	*desk
	pattern string

	sights  []sight
	owners  map[string]string // who had each lock the last time
	changes map[string]int
	err     error // of the last look
	chosen  string
	asked   sight // whose holder the question shows: another one may have the lock by the answer
	mode    topMode
	said    string // what came of the last deed
}

type topMode uint8

const (
	listing topMode = iota
	showing
	asking
)

// A glance is one look at all locks.
type glance struct {
	sights []sight
	err    error
}

func newTop(d *desk, pattern string) *top {
	return &top{desk: d, pattern: pattern, owners: map[string]string{}, changes: map[string]int{}}
}

// run shows the table until somebody ends it, or ctx does.
func (t *top) run(ctx context.Context, screen tcell.Screen) error {
	if err := screen.Init(); err != nil {
		return err
	}
	defer screen.Fini()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	events, glances, freed := make(chan tcell.Event), make(chan glance), make(chan error)
	go screen.ChannelEvents(events, ctx.Done()) // ends with the screen
	go t.watch(ctx, glances)                    // ends with ctx
	for {
		width, height := screen.Size()
		screen.Clear()
		for y, line := range t.lines(width, height) {
			x := 0
			for _, s := range line {
				screen.PutStrStyled(x, y, s.Text, looks[s.Style])
				x += runewidth.StringWidth(s.Text)
			}
		}
		screen.Show()
		select {
		case event := <-events:
			switch event := event.(type) {
			case nil: // the terminal has gone
				return nil
			case *tcell.EventResize:
				screen.Sync()
			case *tcell.EventKey:
				end, free := t.key(event)
				if end {
					return nil
				}
				if free {
					s := t.asked
					go func() { // ends with ctx, or with the Redis client's own timeouts
						err := t.desk.free(ctx, s, false)
						select {
						case freed <- err:
						case <-ctx.Done():
						}
					}()
				}
			}
		case g := <-glances:
			t.see(g)
		case err := <-freed:
			t.said = "freed"
			if err != nil {
				t.said = inspect.Text(err.Error())
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// pauseAfter leaves a server with many keys alone for nine tenths of the time. A look may also have taken long because nobody answered.
func pauseAfter(took time.Duration) time.Duration {
	return min(max(time.Second, 9*took), 5*time.Second)
}

// watch looks again and again.
func (t *top) watch(ctx context.Context, glances chan<- glance) {
	for {
		start := time.Now()
		g := t.look(ctx)
		took := time.Since(start)
		select {
		case glances <- g:
		case <-ctx.Done():
			return
		}
		pause := time.NewTimer(pauseAfter(took))
		select {
		case <-pause.C:
		case <-ctx.Done():
			pause.Stop()
			return
		}
	}
}

// look asks about all locks, and who waits for them.
func (t *top) look(ctx context.Context) (g glance) {
	locks, gap := t.reader.List(ctx, t.pattern)
	if err := inspect.IgnorePartial(gap); err != nil {
		return glance{err: err}
	}
	g.sights, g.err = t.desk.sights(ctx, locks, true)
	g.err = cmp.Or(g.err, gap)
	return g
}

func (t *top) see(g glance) {
	if t.err = g.err; inspect.IgnorePartial(g.err) != nil {
		return
	}
	slices.SortFunc(g.sights, func(a, b sight) int { return cmp.Or(cmp.Compare(b.longestWait(), a.longestWait()), byAge(a, b)) })
	t.sights = g.sights
	for _, s := range t.sights {
		if s.kind().Counter() || len(s.Holders) == 0 { // whose holders come and go side by side, or nobody has it
			continue
		}
		owner := s.Holders[0].Owner
		if before := t.owners[s.Name]; before != "" && before != owner {
			t.changes[s.Name]++
		}
		t.owners[s.Name] = owner
	}
	if t.mode == listing && t.at() < 0 && len(t.sights) > 0 {
		t.chosen = t.sights[0].Name
	}
}

// longestWait is -1 where nobody is known to wait.
func (s sight) longestWait() int64 {
	longest := int64(-1)
	for _, w := range s.Waiting {
		if w.WaitsMS != nil {
			longest = max(longest, *w.WaitsMS)
		}
	}
	return longest
}

// at is where the chosen lock stands, or -1.
func (t *top) at() int {
	return slices.IndexFunc(t.sights, func(s sight) bool { return s.Name == t.chosen })
}

// key does what a key is for. end: somebody has seen enough; free: the lock that was asked about is to be freed.
func (t *top) key(event *tcell.EventKey) (end, free bool) {
	at, key := t.at(), event.Key()
	letter := rune(0)
	if key == tcell.KeyRune {
		letter = event.Rune()
	}
	if t.mode == asking {
		t.mode, t.said = listing, ""
		if letter != 'y' {
			t.said = "nothing was freed"
		}
		return key == tcell.KeyCtrlC, letter == 'y'
	}
	t.said = ""
	switch {
	case letter == 'q', key == tcell.KeyCtrlC:
		return true, false
	case key == tcell.KeyEscape:
		t.mode = listing
	case key == tcell.KeyEnter && at >= 0:
		t.mode = showing
	case letter == 'u' && at >= 0:
		if err := t.sights[at].cannotBeFreed(false); err != nil {
			t.said = inspect.Text(err.Error())
		} else {
			t.mode, t.asked = asking, t.sights[at]
		}
	case letter == 'k', key == tcell.KeyUp:
		t.choose(at - 1)
	case letter == 'j', key == tcell.KeyDown:
		t.choose(at + 1)
	}
	return false, false
}

func (t *top) choose(at int) {
	if len(t.sights) > 0 {
		t.chosen = t.sights[min(max(at, 0), len(t.sights)-1)].Name
	}
}

// looks are the styles as the library of the screen has them.
var looks = map[terminal.Style]tcell.Style{
	terminal.Bold: tcell.StyleDefault.Bold(true), terminal.Dim: tcell.StyleDefault.Dim(true), terminal.Red: tcell.StyleDefault.Foreground(tcell.ColorMaroon),
	terminal.Green: tcell.StyleDefault.Foreground(tcell.ColorGreen), terminal.Yellow: tcell.StyleDefault.Foreground(tcell.ColorOlive),
}

// lines are the screen's.
func (t *top) lines(width, height int) [][]terminal.Span {
	head := terminal.Dim.Span(fmt.Sprintf("%s: %s held", inspect.Text(t.label), cli.Plural(len(t.sights), "lock")))
	if inspect.IgnorePartial(t.err) != nil {
		head = terminal.Red.Span("no answer, this is old: " + inspect.Text(t.err.Error()))
	} else if t.err != nil {
		head = terminal.Red.Span(inspect.Text(t.err.Error()))
	}
	foot := terminal.Dim.Span("up/down choose, enter shows, u frees, q ends")
	at := t.at()
	var body [][]terminal.Span
	switch {
	case t.mode == asking:
		body = told(t.asked.Holders[0].cannotTell() + freeIt + "\n\n" + t.asked.detail()) // which may be long
		foot = terminal.Bold.Span("y frees it, any other key does not")
	case t.mode != listing && at < 0:
		body, foot.Text = [][]terminal.Span{{terminal.Plain.Span(inspect.Text(t.chosen) + " is free")}}, "esc goes back"
	case t.mode != listing:
		body, foot.Text = told(t.sights[at].detail()), "esc goes back, u frees, q ends"
	default:
		body = t.table(at, width, height-3)
	}
	if t.said != "" {
		foot = terminal.Bold.Span(t.said)
	}
	room := max(height-3, 1)
	if len(body) > room {
		body = append(body[:room-1:room-1], []terminal.Span{terminal.Dim.Span(fmt.Sprintf("… %d more", len(body)-room+1))})
	}
	screen := slices.Concat([][]terminal.Span{{head}, nil}, body, make([][]terminal.Span, max(0, room-len(body))), [][]terminal.Span{{foot}})
	for i, line := range screen {
		screen[i] = terminal.Clip(line, width)
	}
	return screen
}

// told is a text, in lines.
func told(text string) (lines [][]terminal.Span) {
	for line := range strings.Lines(strings.TrimSpace(text)) {
		lines = append(lines, []terminal.Span{terminal.Plain.Span(strings.TrimSuffix(line, "\n"))})
	}
	return lines
}

// table is what fits of the list, with the chosen lock in it.
func (t *top) table(at, width, height int) [][]terminal.Span {
	var heads []terminal.Span
	for i, column := range append(slices.Clone(columns), "WAITS", "CHANGES") {
		if i == 0 {
			column = "  " + column
		}
		heads = append(heads, terminal.Bold.Span(column))
	}
	rows := [][]terminal.Span{heads}
	first := max(0, min(at-height/2, len(t.sights)-height+1))
	for i, s := range t.sights[first:min(len(t.sights), first+max(height-1, 0))] {
		mark, look := "  ", terminal.Plain
		if first+i == at {
			mark, look = "> ", terminal.Bold
		}
		var row []terminal.Span
		for _, cell := range s.row() {
			row = append(row, look.Span(mark+cell))
			mark = ""
		}
		waits := look.Span("-")
		if ms := s.longestWait(); ms >= 0 {
			waits = terminal.Yellow.Span(age(&ms))
		}
		rows = append(rows, append(row, waits, look.Span(fmt.Sprint(t.changes[s.Name]))))
	}
	return terminal.Fit(rows, width)
}
