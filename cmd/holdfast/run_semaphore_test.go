//go:build unix

package main

import (
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A semaphore with two permits admits two jobs. A third is refused with -n, and otherwise
// starts when a permit is released. If the semaphore is deleted, run reports the loss.
// --permits does not resize an existing semaphore.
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

// Missing, invalid or conflicting semaphore flags are usage errors and create no key. A
// name that belongs to a lock is refused too.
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
	seedLock(t, s, "orders")
	p := runScript(t, s, "true", "--kind", "semaphore", "--permits", "2")
	want(t, "the name of a lock", p.Status(redistest.HangTimeout), cli.ExitFailure, p.Stderr.String(), "not a semaphore")
}

// The semaphore's TTL is shorter than the lease. run extends it to cover the lease before
// the command starts.
func TestRunKeepsItsSemaphoreFromExpiring(t *testing.T) {
	t.Parallel()
	s, file := redistest.Start(t), filepath.Join(t.TempDir(), "pid")
	ttl := func(key string) time.Duration { return s.Client(t).PTTL(t.Context(), key).Val() }
	s.Do(t.Context(), "SET", "orders", 2, "EX", 600) // as a client with WithIdleExpiry leaves it
	runScript(t, s, "echo $$ >"+file+"; exec sleep 60", "--kind", "semaphore", "--lease", "1h")
	waitForPID(t, file)
	if got := ttl("orders"); got < time.Hour {
		t.Errorf("TTL: got %v, want more than the lease", got)
	}
}

// run gives a permanent semaphore no TTL, but extends one that another client sets later.
func TestRunExtendsATTLThatIsSetDuringTheJob(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	s, file := redistest.Start(t), filepath.Join(t.TempDir(), "pid")
	rdb := s.Client(t)
	runScript(t, s, "echo $$ >"+file+"; exec sleep 60", "--kind", "semaphore", "--permits", "1", "--lease", "6s")
	waitForPID(t, file)
	if got := rdb.PTTL(t.Context(), "orders").Val(); got != -1 {
		t.Errorf("TTL of a permanent semaphore: got %v, want none", got)
	}
	const ttl = 8 * time.Second
	rdb.PExpire(t.Context(), "orders", ttl)
	redistest.Eventually(t, redistest.HangTimeout, "the TTL is extended", func() bool {
		return rdb.PTTL(t.Context(), "orders").Val() > ttl
	})
}

// The semaphore expires right after the acquisition, before run can extend its TTL. run
// still succeeds, even with -n.
func TestRunAcquiresAgainIfTheSemaphoreHasJustExpired(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	var expire sync.Once
	proxy := faultproxy.New(t, s.Addr(), 1)
	proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
		if c.Name == "EVAL" && s.Do(t.Context(), "EXISTS", keys.PermitHolders("orders")).Val() == int64(1) {
			expire.Do(func() { s.Do(t.Context(), "DEL", "orders") })
		}
		return faultproxy.Pass
	})
	status, _, stderr := runCLI(t, proxy.Addr(), "run", "orders", "--kind", "semaphore", "--permits", "1", "-n", "--", "true")
	want(t, "run", status, cli.ExitOK, stderr)
	expire.Do(func() { t.Error("got no request after the acquisition, want one") })
}
