package main

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

func TestWaitKeepsPollingAcrossARedisRestart(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	s.Do(t.Context(), "HSET", "orders", "billing-7:1000000000000001", 1)
	s.Do(t.Context(), "PEXPIRE", "orders", 600_000)
	p := clitest.Start(t, "wait", "orders", "--redis", "redis://"+s.Addr())
	hasPolled := func() bool {
		return strings.Contains(s.Do(t.Context(), "INFO", "commandstats").String(), "cmdstat_evalsha")
	}
	redistest.Eventually(t, 20*time.Second, "wait polls the lock", hasPolled)
	s.Kill()
	if err := s.Restart(); err != nil {
		t.Fatal(err)
	}
	if got := p.Status(20 * time.Second); got != cli.ExitOK { // the restart deleted the lock
		t.Errorf("got %d, want 0; %s", got, &p.Stderr)
	}
}

// wait exits with ExitBusy if the lock is still held after --wait, even if that is 0, and
// with 0 for a free lock. --wait conflicts with --timeout.
func TestWaitAcceptsTheWaitFlagLikeRun(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	seedLock(t, s, "orders")
	for args, wantStatus := range map[string]int{
		"orders --wait 3s": cli.ExitBusy, "orders --wait 0": cli.ExitBusy, "stock --wait 0": cli.ExitOK,
		"stock --wait 1h": cli.ExitOK, "stock --wait 1h --timeout 2h": cli.ExitUsage,
	} {
		status, _, stderr := runCLI(t, s.Addr(), strings.Fields("wait "+args)...)
		want(t, args, status, wantStatus, stderr)
	}
}

// wait polls instead of subscribing. Its interval grows to a second and no further, and
// an outage that outlasts the retries of go-redis does not make it give up.
func TestWaitReturnsWithinASecondOfTheRelease(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := redistest.Start(t)
		rdb := s.Client(t)
		conn := &redisConn{options: &options{stderr: io.Discard}, rdb: rdb, reader: inspect.New(rdb, "")}
		seedLock(t, s, "orders")
		returned := make(chan error, 1)
		go func() { returned <- conn.awaitFree(t.Context(), "orders", false) }()
		time.Sleep(10 * time.Second)
		if err := s.Pause(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if err := s.Resume(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		if len(returned) > 0 {
			t.Fatalf("while the lock is held: got the result %v, want none", <-returned)
		}
		s.Do(t.Context(), "DEL", "orders")
		if err := redistest.Await(t, 1100*time.Millisecond, "wait returns", returned); err != nil {
			t.Errorf("after the release: got %v, want nil", err)
		}
	})
}
