package main

import (
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

func TestLsAndTopAbridgeALongNameOnATerminal(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	seedLock(t, s, longName(":end"))
	for _, command := range []string{"ls", "top"} {
		p, master, screen := onTerminal(t, 80, 24, command, "--redis", s.Addr())
		redistest.Eventually(t, redistest.HangTimeout, command+" prints the lock", func() bool {
			return strings.Contains(screen.Text(), "n:end")
		})
		if strings.Contains(screen.Text(), strings.Repeat("n", 500)) {
			t.Errorf("%s: got the whole name, want it abridged", command)
		}
		_, _ = master.WriteString("q")
		want(t, command, p.Status(redistest.HangTimeout), cli.ExitOK, "")
	}
}
