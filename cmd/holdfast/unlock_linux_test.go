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

// onTerminal starts a command on a pseudo terminal, and tells what it has written there so far.
func onTerminal(t *testing.T, width, height uint16, args ...string) (p *clitest.Program, master *os.File, written *clitest.Transcript) {
	t.Helper()
	master, slave := clitest.OpenTerminal(t, width, height)
	written = &clitest.Transcript{}
	read := make(chan struct{})
	go func() { // ends when the program has, and this process has closed the slave
		defer close(read)
		_, _ = io.Copy(written, master)
	}()
	p = clitest.StartOn(t, slave, args...)
	t.Cleanup(func() { _ = p.Cmd.Process.Kill(); _ = slave.Close(); <-read })
	return p, master, written
}

// Without --owner a person sees who has the lock, and is asked.
func TestUnlockAsks(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	hold := lock(t, newClient(t, s.Client(t), "billing-7").RLock("orders:42"))
	for _, c := range []struct {
		answer string
		status int
		says   string
	}{{"\r", cli.ExitFailure, "nothing was freed"}, {"no\r", cli.ExitFailure, "nothing was freed"}, {"y\r", cli.ExitOK, "orders:42 was freed; billing-7 had it"}} {
		p, master, _ := onTerminal(t, 80, 24, "unlock", "orders:42", "--redis", "redis://"+s.Addr())
		_, _ = io.WriteString(master, c.answer) // the terminal keeps it until it is asked for
		got := p.Status(20 * time.Second)
		want(t, fmt.Sprintf("%q", c.answer), got, c.status, p.Stderr.String(), hold.Owner(), "Free it?", c.says)
	}
	if err := hold.Unlock(context.Background()); err == nil {
		t.Error("the holder still has it")
	}
}
