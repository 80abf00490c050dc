package main

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// wait keeps polling during a brief outage.
func TestWaitOutlivesRedis(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	s.Do(t.Context(), "HSET", "orders", "billing-7:1", 1)
	s.Do(t.Context(), "PEXPIRE", "orders", 600_000)
	p := clitest.Start(t, "wait", "orders", "--redis", "redis://"+s.Addr())
	looks := func() bool {
		return strings.Contains(s.Do(t.Context(), "INFO", "commandstats").String(), "cmdstat_evalsha")
	}
	redistest.Eventually(t, 20*time.Second, "it looks", looks)
	s.Kill()
	if err := s.Restart(); err != nil {
		t.Fatal(err)
	}
	if got := p.Status(20 * time.Second); got != cli.ExitOK { // the restart deleted the lock
		t.Errorf("got %d, want 0; %s", got, &p.Stderr)
	}
}

func TestWaitTakesTheWaitFlagOfRun(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	plantLock(t, s, "orders")
	for args, wantStatus := range map[string]int{
		"orders --wait 3s": cli.ExitBusy, "orders --wait 0": cli.ExitBusy, "stock --wait 0": cli.ExitOK,
		"stock --wait 1h": cli.ExitOK, "stock --wait 1h --timeout 2h": cli.ExitUsage,
	} {
		status, _, stderr := runCLI(t, s.Addr(), strings.Fields("wait "+args)...)
		want(t, args, status, wantStatus, stderr)
	}
}
