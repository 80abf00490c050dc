package main

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gdamore/tcell/v2"
	"github.com/mattn/go-runewidth"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/lockstatus"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/terminal"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A recordingScreen is a simulated screen that records what it shows.
type recordingScreen struct {
	tcell.SimulationScreen
	width, height int
	lines         []string // the frame in progress

	mu    sync.Mutex
	shown string
}

func (m *recordingScreen) Size() (width, height int) { return m.width, m.height }

func (m *recordingScreen) Clear() { m.lines = nil }

func (m *recordingScreen) PutStrStyled(x, y int, text string, style tcell.Style) {
	for len(m.lines) <= y {
		m.lines = append(m.lines, "")
	}
	if runewidth.StringWidth(m.lines[y]) != x {
		panic(fmt.Sprintf("%q is drawn over %q or apart from it", text, m.lines[y]))
	}
	m.lines[y] += text
}

func (m *recordingScreen) Show() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.shown = strings.Join(m.lines, "\n")
}

func (m *recordingScreen) text() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.shown
}

// The table fits the terminal and marks truncated text. The keys select a lock and open
// its details, "u" and then "y" release it so that its holder detects the loss, and "q"
// quits.
func TestTopFitsTheScreenAndReleasesTheSelectedLock(t *testing.T) {
	t.Parallel()
	for _, size := range []struct{ width, height int }{{80, 24}, {200, 50}} {
		t.Run(fmt.Sprint(size.width), func(t *testing.T) {
			t.Parallel()
			s := redistest.Start(t)
			rdb := s.Client(t)
			client := newClient(t, rdb, "billing-7-on-a-host-with-a-very-long-name.eu-west-1.example.com", earlyClientInfo)
			long := strings.Repeat("orders/", 40)
			hold := lock(t, client.RLock(long))
			time.Sleep(20 * time.Millisecond) // so it is the oldest, in whole milliseconds
			for i := range 60 {
				lock(t, client.RLock(fmt.Sprint("lock ", i)))
			}
			screen := &recordingScreen{SimulationScreen: tcell.NewSimulationScreen("UTF-8"), width: size.width, height: size.height}
			d := &redisConn{options: &options{stderr: io.Discard}, rdb: rdb, label: "redis://" + s.Addr(), reader: inspect.New(rdb, "")}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			ended := make(chan error, 1)
			go func() { ended <- newTop(d, "*").run(ctx, screen) }() // ends with a key
			see := func(text string) {
				t.Helper()
				redistest.Eventually(t, 20*time.Second, text, func() bool { return strings.Contains(screen.text(), text) })
			}
			see("61 locks held")
			see("> lock 0 ")
			see("…")
			see("up/down: select")
			if lines := strings.Split(screen.text(), "\n"); len(lines) > size.height || slices.ContainsFunc(lines, func(l string) bool { return runewidth.StringWidth(l) > size.width }) {
				t.Errorf("want a screen that fits %d x %d, got\n%s", size.width, size.height, screen.text())
			}
			for _, key := range "jk" {
				screen.InjectKey(tcell.KeyRune, key, tcell.ModNone)
			}
			see("  orders/") // appears once client info shows that it is the oldest
			screen.InjectKey(tcell.KeyUp, 0, tcell.ModNone)
			see("> orders/")
			screen.InjectKey(tcell.KeyEnter, 0, tcell.ModNone)
			see("unless renewed")
			screen.InjectKey(tcell.KeyRune, 'u', tcell.ModNone)
			see("\nRelease the lock? Its holder may still be working.\n")
			see("\ny: release   any other key: cancel")
			screen.InjectKey(tcell.KeyRune, 'y', tcell.ModNone)
			see("released")
			select {
			case <-hold.Done():
			case <-time.After(20 * time.Second):
				t.Error("timed out waiting for: the holder detects the loss")
			}
			see("60 locks held")
			screen.InjectKey(tcell.KeyRune, 'q', tcell.ModNone)
			if err := <-ended; err != nil {
				t.Error(err)
			}
		})
	}
}

// The pause grows with the duration of the snapshot, to limit the load on the server.
func TestTopPausesForOneToFiveSecondsBetweenSnapshots(t *testing.T) {
	for took, want := range map[time.Duration]time.Duration{0: time.Second, 200 * time.Millisecond: 1800 * time.Millisecond, 5 * time.Second: 5 * time.Second, time.Hour: 5 * time.Second} {
		if got := pauseAfter(took); got != want {
			t.Errorf("after %v: got a pause of %v, want %v", took, got, want)
		}
	}
}

func TestTopCountsOwnerChangesBetweenSnapshots(t *testing.T) {
	top := newTop(&redisConn{options: &options{}}, "*")
	for _, owner := range []string{"a:1", "a:1", "b:1", "a:2"} {
		top.update(snapshot{statuses: []lockstatus.Status{{Name: "orders", Kind: "plain", Holders: []lockstatus.Holder{{Owner: owner}}}}})
	}
	if line := terminal.Text(top.lines(80, 24)[3]); !strings.HasSuffix(line, " 2") {
		t.Errorf("got %q, want 2 changes", line)
	}
}

// top refuses the same releases as "holdfast unlock": semaphores, latches, unverified
// keys, and locks with several readers.
func TestTopRefusesUnsafeReleases(t *testing.T) {
	for _, s := range []lockstatus.Status{
		{Name: "prices", Kind: "rw", Holders: []lockstatus.Holder{{Owner: "a:1"}, {Owner: "b:1"}}, LeaseMS: new(int64)}, {Name: "gpus", Kind: "semaphore"}, {Name: "import", Kind: "latch"},
		{Name: "seen:1", Kind: "plain", Holders: []lockstatus.Holder{{Owner: "user:17"}}},
	} {
		top := newTop(&redisConn{options: &options{}}, "*")
		top.update(snapshot{statuses: []lockstatus.Status{s}})
		if top.handleKey(tcell.NewEventKey(tcell.KeyRune, 'u', tcell.ModNone)); top.mode != listMode || !strings.Contains(top.message, s.Name) {
			t.Errorf("%s: got mode %d, %q, want it refused", s.Name, top.mode, top.message)
		}
	}
}

// On a real terminal, top starts, quits on "q" and restores the screen.
func TestTopRestoresTheTerminalWhenItQuits(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	lock(t, newClient(t, s.Client(t), "billing-7").RLock("orders:42"))
	master, slave := clitest.OpenTerminal(t, 80, 24)
	written := &clitest.Transcript{}
	read := make(chan struct{})
	go func() { // returns once the program has exited and the test has closed slave
		defer close(read)
		_, _ = io.Copy(written, master)
	}()
	p := clitest.StartOn(t, slave, "top", "--redis", "redis://"+s.Addr())
	redistest.Eventually(t, 20*time.Second, "the lock is shown", func() bool { return strings.Contains(written.Text(), "orders:42") })
	if _, err := io.WriteString(master, "q"); err != nil {
		t.Fatal(err)
	}
	if got := p.Status(20 * time.Second); got != cli.ExitOK {
		t.Errorf("exit status: got %d, want 0; %s", got, &p.Stderr)
	}
	_ = slave.Close()
	<-read
	if text := written.Text(); strings.Count(text, "\x1b[?1049h") != 1 || strings.Count(text, "\x1b[?1049l") != 1 {
		t.Errorf("got %q, want the alternate screen entered and left once", text)
	}
}

// On small and large terminals, rows are complete or marked as truncated. The lock with a
// waiter comes first, followed by the oldest. Enter opens the details, which show the
// waiter.
func TestTopRendersRowsOnSmallAndLargeTerminals(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	client := newClient(t, s.Client(t), "billing-7-on-a-host-with-a-very-long-name.eu-west-1.example.com", earlyClientInfo)
	long := strings.Repeat("orders/", 40)
	lock(t, client.RLock(long))
	for i := range 30 {
		lock(t, client.RLock(fmt.Sprintf("lock %02d", i)))
	}
	startWaiter(t, newClient(t, s.Client(t), "shop-1", earlyClientInfo).RLock("lock 07"))
	for _, size := range []struct{ width, height, rows int }{{80, 24, 20}, {200, 50, 31}} {
		p, master, written := onTerminal(t, uint16(size.width), uint16(size.height), "top", "--redis", "redis://"+s.Addr())
		var lines []string
		see := func(what string, is func() bool) {
			t.Helper()
			defer func() {
				if t.Failed() {
					t.Logf("%d x %d:\n%s", size.width, size.height, strings.Join(lines, "\n"))
				}
			}()
			redistest.Eventually(t, 30*time.Second, what, func() bool { lines = screenOf(written.Text(), size.width, size.height); return is() })
		}
		row := regexp.MustCompile(`^(> |  )(lock \d\d|orders/\S*…\S*) +plain +\S.* (-|[\d.]+s) +[01] +[\d.]+s +(-|[\d.]+s) +0$`)
		// A frame arrives in pieces, so an incomplete one is not a failure.
		see("every row is complete or marked as truncated", func() bool {
			rows := 0
			for _, line := range lines[3 : len(lines)-1] {
				if row.MatchString(line) {
					rows++
				} else if line != "" {
					return false
				}
			}
			first := strings.Fields(lines[3])
			return rows == size.rows && strings.Contains(lines[0], "31 locks held") && strings.Contains(lines[4], "orders/") && // the oldest
				strings.Contains(lines[3], "lock 07 ") && first[len(first)-2] != "-" && first[len(first)-4] == "1" // it has a waiter
		})
		_, _ = io.WriteString(master, strings.Repeat("k", 40)+"\r") // opens the first row
		// Whether the line is cut at 80 columns depends on the name of this machine.
		waiter := regexp.MustCompile(`  waiters  1\n  1\.       (.*, waiting for |.{60,68}…)`)
		see("the details show the lock and its waiter", func() bool {
			all := strings.Join(lines, "\n")
			return strings.HasPrefix(lines[2], "lock 07  held") && waiter.MatchString(all)
		})
		_, _ = io.WriteString(master, "q")
		if got := p.Status(20 * time.Second); got != cli.ExitOK {
			t.Errorf("got %d, want 0; %s", got, &p.Stderr)
		}
	}
}

var escapeSequence = regexp.MustCompile(`^\x1b(\[[0-9;?]*[ -/]*[@-~]|[()][0-9A-Za-z]|\][^\a]*\a|[=>])`)

// screenOf emulates a terminal that receives text. It supports only cursor positioning,
// clearing and printable characters.
func screenOf(text string, width, height int) []string {
	cells := make([][]rune, height)
	clear := func() {
		for y := range cells {
			cells[y] = []rune(strings.Repeat(" ", width))
		}
	}
	clear()
	x, y := 0, 0
	for text != "" {
		if found := escapeSequence.FindString(text); found != "" {
			text = text[len(found):]
			switch found[len(found)-1] {
			case 'H':
				x, y = 0, 0
				_, _ = fmt.Sscanf(found, "\x1b[%d;%dH", &y, &x) // no parameters means the top left corner
				x, y = max(x-1, 0), max(y-1, 0)
			case 'J':
				clear()
			}
			continue
		}
		for _, r := range text {
			text = text[len(string(r)):]
			switch {
			case r == '\r':
				x = 0
			case r == '\n':
				y++
			case r >= ' ' && x < width && y < height:
				cells[y][x] = r
				x += runewidth.RuneWidth(r)
			}
			break
		}
	}
	lines := make([]string, height)
	for y := range cells {
		lines[y] = strings.TrimRight(string(cells[y]), " ")
	}
	return lines
}
