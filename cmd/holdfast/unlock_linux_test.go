package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// onTerminal starts the command on a pseudo-terminal and records its output.
func onTerminal(t *testing.T, width, height uint16, args ...string) (p *clitest.Program, master *os.File, written *clitest.Transcript) {
	t.Helper()
	master, slave := clitest.OpenTerminal(t, width, height)
	written = &clitest.Transcript{}
	read := make(chan struct{})
	go func() { // returns once the program has exited and the test has closed slave
		defer close(read)
		_, _ = io.Copy(written, master)
	}()
	p = clitest.StartOn(t, slave, args...)
	t.Cleanup(func() { _ = p.Cmd.Process.Kill(); _ = slave.Close(); <-read })
	return p, master, written
}

// Without --owner, unlock shows the holder and asks for confirmation. An empty answer or
// "no" fails and releases nothing. After "y", the holder's Unlock fails.
func TestUnlockReleasesOnlyAfterConfirmation(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	hold := lock(t, newClient(t, s.Client(t), "billing-7").RLock("orders:42"))
	for _, c := range []struct {
		answer  string
		status  int
		message string
	}{{"\r", cli.ExitFailure, "nothing was released"}, {"no\r", cli.ExitFailure, "nothing was released"}, {"y\r", cli.ExitOK, "orders:42 was released (holder: billing-7)"}} {
		p, master, _ := onTerminal(t, 80, 24, "unlock", "orders:42", "--redis", "redis://"+s.Addr())
		_, _ = io.WriteString(master, c.answer) // buffered until the command reads it
		got := p.Status(20 * time.Second)
		want(t, fmt.Sprintf("%q", c.answer), got, c.status, p.Stderr.String(), hold.Owner(), "Release the lock?", c.message)
	}
	if err := hold.Unlock(context.Background()); err == nil {
		t.Error("Unlock after the confirmed release: got nil, want an error")
	}
}
