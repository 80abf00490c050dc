//go:build unix

package main

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

func TestRunLimitsConcurrentJobs(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	job := func(flags string) (*clitest.Program, string) {
		file := filepath.Join(t.TempDir(), "pid")
		return runScript(t, s, "echo $$ >"+file+"; exec sleep 60", strings.Fields("--kind semaphore "+flags)...), file
	}
	first, file := job("--permits 2")
	waitForPID(t, file)
	_, file = job("") // uses the existing size
	waitForPID(t, file)
	busy, _ := job("--permits 3 -n")
	want(t, "a third job", busy.Status(redistest.HangTimeout), cli.ExitBusy, busy.Stderr.String(), "has 2 permits")

	waiter, file := job("--permits 2 --lease 3s")
	first.Signal(syscall.SIGTERM)
	waitForPID(t, file)
	s.Do(t.Context(), "DEL", "orders")
	want(t, "a lost permit", waiter.Status(redistest.HangTimeout), cli.ExitLost, waiter.Stderr.String())
}

func TestRunRefusesInvalidSemaphores(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	for flags, message := range map[string]string{
		"--kind semaphore":                           "--permits N",
		"--permits 2":                                "--kind semaphore",
		"--kind semaphore --permits 0":               "from 1",
		"--kind semaphore --permits 2147483648":      "from 1",
		"--kind semaphore --permits 2 stock":         "one name",
		"--kind semaphore --permits 2 --quorum x":    "--quorum",
		"--kind semaphore --permits 2 --at-least 1m": "--at-least",
		"--kind spin":                                "fenced, semaphore",
	} {
		p := runScript(t, s, "true", strings.Fields(flags)...)
		want(t, flags, p.Status(redistest.HangTimeout), cli.ExitUsage, p.Stderr.String(), message)
	}
	if got := s.Do(t.Context(), "DBSIZE").Val(); got != int64(0) {
		t.Errorf("got %v keys, want none", got)
	}
	plantLock(t, s, "orders")
	p := runScript(t, s, "true", "--kind", "semaphore", "--permits", "2")
	want(t, "the name of a lock", p.Status(redistest.HangTimeout), cli.ExitFailure, p.Stderr.String(), "not a semaphore")
}
