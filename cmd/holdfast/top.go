package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/gdamore/tcell/v2"
	"github.com/mattn/go-runewidth"
	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/lockstatus"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/terminal"
)

func topCommand(o *options) *cobra.Command {
	cmd := &cobra.Command{
		Use: "top [PATTERN]", Short: "Show a live table of held locks, longest wait first",
		Long: `Show a live table of held locks, sorted by their longest wait (WAITS). CHANGES
counts the changes of owner seen since top started. Locks in a deadlock come
first, and are marked a few seconds after it is first seen. Among rows without
a known wait, locks come before semaphores, latches and rate limiters.

PATTERN and --kind select rows as in "holdfast ls". A name that does not fit
keeps its start, its end and where it differs from the others on the screen.

Up and Down select a lock, Enter shows its details, u releases it after
confirmation, and q quits.`,
		Example: "  holdfast top 'lock:orders:*'\n  holdfast top --kind plain,fair,rw",
		Args:    optionalPattern, ValidArgsFunction: o.completeNames,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.kinds.validate(); err != nil {
				return err
			}
			pattern := patternOf(args)
			if _, _, ok := terminal.Size(os.Stdout); !ok {
				return cli.UsageError(errors.New(`top needs a terminal; use "holdfast ls" instead`))
			}
			return o.withConnection(cmd.Context(), func(ctx context.Context, conn *redisConn) error {
				conn.stderr = io.Discard // log output would corrupt the screen
				screen, err := tcell.NewScreen()
				if err != nil {
					return cli.UsageError(fmt.Errorf(`unsupported terminal: %w; use "holdfast ls" instead`, err))
				}
				err = newTop(conn, pattern).run(ctx, screen)
				if errors.Is(err, context.DeadlineExceeded) {
					err = nil // --timeout ends top normally
				}
				return err
			})
		},
	}
	o.addCommonFlags(cmd, "exit after this long")
	o.kinds.register(cmd)
	return cmd
}

// A top is the state of the interactive table. Only the goroutine in run accesses it,
// except for the connection and the pattern, which never change, and the watcher.
type top struct {
	*redisConn
	pattern string
	watcher *inspect.DeadlockWatcher // only for readSnapshot

	loaded   bool // a snapshot has been applied
	statuses []lockstatus.Status
	owners   map[string]string // the last seen owner, by lock name
	changes  map[string]int    // the number of owner changes, by lock name
	err      error             // from the last snapshot
	notice   string            // about the deadlocks in the last snapshot
	selected string            // a lock name
	mode     topMode
	message  string // the result of the last action

	// pending is the lock as the confirmation shows it. The release uses this owner,
	// because another one may hold the lock by the time the user confirms.
	pending lockstatus.Status
}

type topMode uint8

const (
	listMode topMode = iota
	detailMode
	confirmMode
)

// A snapshot is the result of reading all matching locks once.
type snapshot struct {
	statuses    []lockstatus.Status
	err         error
	deadlockErr error // deadlocks may be missing, but the statuses are current
}

func newTop(conn *redisConn, pattern string) *top {
	return &top{
		redisConn: conn, pattern: pattern, watcher: conn.reader.WatchDeadlocks(),
		owners: map[string]string{}, changes: map[string]int{},
	}
}

// run shows the table until the user quits or ctx is done.
func (t *top) run(ctx context.Context, screen tcell.Screen) error {
	if err := screen.Init(); err != nil {
		return err
	}
	defer screen.Fini()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	events, snapshots, released := make(chan tcell.Event), make(chan snapshot), make(chan error)
	go screen.ChannelEvents(events, ctx.Done()) // ends with the screen
	go t.poll(ctx, snapshots)                   // ends with ctx
	for {
		width, height := screen.Size()
		screen.Clear()
		for y, line := range t.lines(width, height) {
			x := 0
			for _, s := range line {
				screen.PutStrStyled(x, y, s.Text, screenStyles[s.Style])
				x += runewidth.StringWidth(s.Text)
			}
		}
		screen.Show()
		select {
		case event := <-events:
			switch event := event.(type) {
			case nil: // the terminal was closed
				return nil
			case *tcell.EventResize:
				screen.Sync()
			case *tcell.EventKey:
				quit, release := t.handleKey(event)
				if quit {
					return nil
				}
				if release {
					s := t.pending
					go func() { // ends with ctx, or with the Redis client's own timeouts
						err := t.release(ctx, s, false)
						select {
						case released <- err:
						case <-ctx.Done():
						}
					}()
				}
			}
		case snap := <-snapshots:
			t.update(snap)
		case err := <-released:
			t.message = "released"
			if err != nil {
				t.message = inspect.Text(err.Error())
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// pauseAfter returns the pause after a snapshot that took this long. It aims to leave a
// server with many keys idle 90% of the time. The pause is capped, because a snapshot may
// also have been slow because Redis was unresponsive.
func pauseAfter(took time.Duration) time.Duration {
	return min(max(time.Second, 9*took), 5*time.Second)
}

// poll sends snapshots until ctx is done.
func (t *top) poll(ctx context.Context, snapshots chan<- snapshot) {
	for {
		start := time.Now()
		snap := t.readSnapshot(ctx)
		took := time.Since(start)
		select {
		case snapshots <- snap:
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

// readSnapshot reads all matching locks, their waiters and their deadlocks.
func (t *top) readSnapshot(ctx context.Context) (snap snapshot) {
	locks, partial := t.reader.List(ctx, t.pattern)
	if err := inspect.IgnorePartial(partial); err != nil {
		return snapshot{err: err}
	}
	snap.statuses, snap.err = t.readStatuses(ctx, t.kinds.apply(locks), true)
	snap.err = cmp.Or(snap.err, partial)
	deadlocks, err := t.watcher.Confirmed(ctx, lockstatus.DeadlockSuspects(snap.statuses)...)
	lockstatus.MarkDeadlocks(snap.statuses, deadlocks)
	snap.deadlockErr = err
	return snap
}

// update applies a snapshot. After an error, the previous data stays on the screen.
func (t *top) update(snap snapshot) {
	if t.err = snap.err; inspect.IgnorePartial(snap.err) != nil {
		return
	}
	slices.SortFunc(snap.statuses, func(a, b lockstatus.Status) int {
		return cmp.Or(cmp.Compare(urgency(b), urgency(a)), cmp.Compare(categoryOf(a), categoryOf(b)), lockstatus.ByAge(a, b))
	})
	t.loaded, t.statuses, t.notice = true, snap.statuses, snap.deadlockNotice()
	for _, s := range t.statuses {
		if s.Kind.Counter() || len(s.Holders) == 0 { // there is no single owner to compare
			continue
		}
		owner := s.Holders[0].Owner
		if before := t.owners[s.Name]; before != "" && before != owner {
			t.changes[s.Name]++
		}
		t.owners[s.Name] = owner
	}
	if t.mode == listMode && t.selectedIndex() < 0 && len(t.statuses) > 0 {
		t.selected = t.statuses[0].Name
	}
}

// urgency orders the rows: deadlocks first, and then by the longest wait.
func urgency(s lockstatus.Status) int64 {
	if s.Deadlocked {
		return math.MaxInt64
	}
	return s.LongestWait()
}

// deadlockNotice returns the line below the heading, which is usually empty.
func (snap snapshot) deadlockNotice() string {
	n := 0
	for _, s := range snap.statuses {
		if s.Deadlocked {
			n++
		}
	}
	switch {
	case n > 0:
		return cli.Plural(n, "lock") + " in a deadlock"
	case snap.deadlockErr != nil:
		return "deadlocks may be missing: " + inspect.Text(snap.deadlockErr.Error())
	}
	return ""
}

// selectedIndex returns the row of the selected lock, or -1 if it is no longer listed.
func (t *top) selectedIndex() int {
	return slices.IndexFunc(t.statuses, func(s lockstatus.Status) bool { return s.Name == t.selected })
}

// handleKey applies a key press. It reports whether the user quit, and whether the user
// confirmed the release of t.pending.
func (t *top) handleKey(event *tcell.EventKey) (quit, release bool) {
	index, key := t.selectedIndex(), event.Key()
	letter := rune(0)
	if key == tcell.KeyRune {
		letter = event.Rune()
	}
	if t.mode == confirmMode {
		t.mode, t.message = listMode, ""
		if letter != 'y' {
			t.message = "nothing was released"
		}
		return key == tcell.KeyCtrlC, letter == 'y'
	}
	t.message = ""
	switch {
	case letter == 'q', key == tcell.KeyCtrlC:
		return true, false
	case key == tcell.KeyEscape:
		t.mode = listMode
	case key == tcell.KeyEnter && index >= 0:
		t.mode = detailMode
	case letter == 'u' && index >= 0:
		if err := t.statuses[index].CheckReleasable(false); err != nil {
			t.message = inspect.Text(err.Error())
		} else {
			t.mode, t.pending = confirmMode, t.statuses[index]
		}
	case letter == 'k', key == tcell.KeyUp:
		t.selectRow(index - 1)
	case letter == 'j', key == tcell.KeyDown:
		t.selectRow(index + 1)
	}
	return false, false
}

func (t *top) selectRow(index int) {
	if len(t.statuses) > 0 {
		t.selected = t.statuses[min(max(index, 0), len(t.statuses)-1)].Name
	}
}

// screenStyles maps styles to their tcell equivalents.
var screenStyles = map[terminal.Style]tcell.Style{
	terminal.Bold:   tcell.StyleDefault.Bold(true),
	terminal.Dim:    tcell.StyleDefault.Dim(true),
	terminal.Red:    tcell.StyleDefault.Foreground(tcell.ColorMaroon),
	terminal.Green:  tcell.StyleDefault.Foreground(tcell.ColorGreen),
	terminal.Yellow: tcell.StyleDefault.Foreground(tcell.ColorOlive),
}

// lines returns the contents of the screen.
func (t *top) lines(width, height int) [][]terminal.Span {
	scope, unlisted := inspect.Text(t.label), " is free"
	if len(t.kinds) > 0 {
		scope, unlisted = scope+" --kind "+t.kinds.String(), " is free or no longer matches --kind"
	}
	head := terminal.Dim.Span(scope + ": " + t.summary())
	if inspect.IgnorePartial(t.err) != nil {
		head = terminal.Red.Span("showing stale data: " + inspect.Text(t.err.Error()))
	} else if t.err != nil {
		head = terminal.Red.Span(inspect.Text(t.err.Error()))
	}
	notice := terminal.Red.Span(t.notice)
	if t.notice == "" {
		notice = terminal.Dim.Span(t.kinds.caveat())
	}
	foot := terminal.Dim.Span("up/down: select   enter: details   u: unlock   q: quit")
	index := t.selectedIndex()
	var body [][]terminal.Span
	switch {
	case t.mode == confirmMode:
		// The question comes first, because long details are truncated.
		body = plainLines(t.pending.Holders[0].SameOwnerWarning() + confirmQuestion + "\n\n" + t.pending.Detail())
		foot = terminal.Bold.Span("y: release   any other key: cancel")
	case t.mode != listMode && index < 0:
		body, foot.Text = [][]terminal.Span{{terminal.Plain.Span(inspect.Name(t.selected) + unlisted)}}, "esc: back"
	case t.mode != listMode:
		// The cycle follows the title, because long details are truncated.
		title, rest, _ := strings.Cut(t.statuses[index].Detail(), "\n")
		cycle := lockstatus.DescribeDeadlocks(t.statuses[index].Deadlocks, 1)
		body, foot.Text = plainLines(title+"\n"+cycle+rest), "esc: back   u: unlock   q: quit"
	default:
		body = t.table(index, width, height-3)
	}
	if t.message != "" {
		foot = terminal.Bold.Span(t.message)
	}
	room := max(height-3, 1)
	if len(body) > room {
		body = append(body[:room-1:room-1], []terminal.Span{terminal.Dim.Span(fmt.Sprintf("… %d more", len(body)-room+1))})
	}
	screen := slices.Concat([][]terminal.Span{{head}, {notice}}, body, make([][]terminal.Span, max(0, room-len(body))), [][]terminal.Span{{foot}})
	for i, line := range screen {
		screen[i] = terminal.Clip(line, width)
	}
	return screen
}

// plainLines splits text into unstyled lines.
func plainLines(text string) (lines [][]terminal.Span) {
	for line := range strings.Lines(strings.TrimSpace(text)) {
		lines = append(lines, []terminal.Span{terminal.Plain.Span(strings.TrimSuffix(line, "\n"))})
	}
	return lines
}

// table returns as many rows as fit, scrolled so that the row at index is visible.
func (t *top) table(index, width, height int) [][]terminal.Span {
	var heads []terminal.Span
	for _, column := range append(slices.Clone(lockstatus.Columns), "WAITS", "CHANGES") {
		heads = append(heads, terminal.Bold.Span(column))
	}
	rows := [][]terminal.Span{heads}
	first := max(0, min(index-height/2, len(t.statuses)-height+1))
	for i, s := range t.statuses[first:min(len(t.statuses), first+max(height-1, 0))] {
		style := terminal.Plain
		if first+i == index {
			style = terminal.Bold
		}
		var row []terminal.Span
		for _, cell := range s.Row() {
			row = append(row, style.Span(cell))
		}
		waits := style.Span("-")
		if s.Deadlocked {
			waits = terminal.Red.Span("deadlock")
		} else if ms := s.LongestWait(); ms >= 0 {
			waits = terminal.Yellow.Span(lockstatus.FormatDuration(&ms))
		}
		rows = append(rows, append(row, waits, style.Span(fmt.Sprint(t.changes[s.Name]))))
	}
	lines := terminal.FitNames(rows, width-len("> "))
	for i, line := range lines {
		mark := "  "
		if i > 0 && first+i-1 == index { // line 0 is the heading
			mark = "> "
		}
		lines[i] = slices.Insert(line, 0, terminal.Bold.Span(mark))
	}
	return lines
}
