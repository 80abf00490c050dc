package demo

import (
	"io"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// On a terminal the demo uses the alternate screen, and restores the terminal on Ctrl-C.
func TestDemoRestoresTheTerminalAfterCtrlC(t *testing.T) {
	t.Parallel()
	terminal, slave := clitest.OpenTerminal(t, 90, 20)
	shown := &clitest.Transcript{}
	read := make(chan struct{})
	go func() { // returns once the demo has exited and the test has closed slave
		defer close(read)
		_, _ = io.Copy(shown, terminal)
	}()
	p := startOn(t, slave, "demo")
	redistest.Eventually(t, demoTimeout, "scenario 2 on the screen", func() bool {
		return strings.Contains(shown.Text(), "scenario 2 of 5") && strings.Contains(shown.Text(), "INSIDE")
	})
	p.Signal(syscall.SIGINT)
	if got := p.Status(20 * time.Second); got != cli.ExitInterrupted {
		t.Errorf("exit status: got %d, want 130", got)
	}
	_ = slave.Close()
	<-read
	got := shown.Text()
	if !strings.HasPrefix(got, enterScreen) || !strings.HasSuffix(got, leaveScreen) {
		t.Errorf("got %q ... %q, want the alternate screen entered and left", got[:min(40, len(got))], got[max(0, len(got)-40):])
	}
	p.wantGone()
}
