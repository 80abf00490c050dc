//go:build unix

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// runScript runs a shell script under the lock "orders".
func runScript(t *testing.T, s *redistest.Server, script string, flags ...string) *clitest.Program {
	t.Helper()
	args := append([]string{"run", "--redis", "redis://" + s.Addr(), "orders"}, flags...)
	return clitest.Start(t, append(args, "--", "sh", "-c", script)...)
}

// As in a shell, the status is 128+n after signal n, and 126 or 127 if the command cannot
// start. The cases also cover the command's environment and invalid flags. The lock is
// free afterwards.
func TestRunExitsWithTheStatusOfTheCommand(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	for _, c := range []struct {
		script string
		flags  string
		status int
		stdout string
	}{
		{"exit 0", "", 0, ""},
		{"exit 42", "", 42, ""},
		{"kill -9 $$", "", 128 + 9, ""},
		{`echo "$HOLDFAST_LOCK, $HOLDFAST_OWNER."`, "", 0, "orders, "},
		{`test "$HOLDFAST_TOKEN" -gt 0`, "--kind fenced", 0, ""},
		{`test -z "$HOLDFAST_TOKEN"`, "--kind fair", 0, ""},
		{"exit 0", "--kind spin", cli.ExitUsage, ""},
		{"exit 0", "--wait 1s --no-wait", cli.ExitUsage, ""},
		{"exit 0", "--lease 1ms", cli.ExitUsage, ""},
	} {
		p := runScript(t, s, c.script, strings.Fields(c.flags)...)
		if got := p.Status(20 * time.Second); got != c.status {
			t.Errorf("%s %s: got %d, want %d; %s", c.script, c.flags, got, c.status, &p.Stderr)
		}
		p.WantIn("stdout", p.Output(), c.stdout)
	}
	for command, status := range map[string]int{"no-such-command": 127, t.TempDir(): 126} {
		p := clitest.Start(t, "run", "--redis", "redis://"+s.Addr(), "orders", "--", command)
		if got := p.Status(20 * time.Second); got != status {
			t.Errorf("%s: got %d, want %d", command, got, status)
		}
	}
	if n := s.Do(t.Context(), "EXISTS", "orders").Val(); n != int64(0) {
		t.Error("got a held lock, want it released")
	}
}

// With a limited wait, run exits with the busy status. Without one, it subscribes to the
// lock's channel and runs after the release. --at-least keeps the lock busy after the
// job. If one of two names is busy, the other stays free.
func TestRunWaitsForABusyLockOnlyAsLongAsItsFlagsAllow(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	hold := lock(t, newClient(t, s.Client(t), "holder").RLock("orders"))
	for flags, status := range map[string]int{"--no-wait": cli.ExitBusy, "-n -E 9": 9, "--wait 3s": cli.ExitBusy} {
		if got := runScript(t, s, "exit 0", strings.Fields(flags)...).Status(20 * time.Second); got != status {
			t.Errorf("%s: got %d, want %d", flags, got, status)
		}
	}
	both := clitest.Start(t, "run", "stock", "orders", "--no-wait", "--redis", "redis://"+s.Addr(), "--", "true")
	if got := both.Status(20 * time.Second); got != cli.ExitBusy || s.Do(t.Context(), "EXISTS", "stock").Val() != int64(0) {
		t.Errorf("two names, one of them busy: got %d, want %d, and the other one free", got, cli.ExitBusy)
	}
	p := runScript(t, s, "echo ran")
	wantWaiter(t, s)
	if err := hold.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := p.Status(20 * time.Second); got != 0 || p.Output() != "ran\n" {
		t.Errorf("after the wait: got %d, %q, want 0 and the job's output", got, p.Output())
	}
	if got := runScript(t, s, "exit 0", "--no-wait", "--at-least", "1m").Status(20 * time.Second); got != 0 {
		t.Errorf("a run with --at-least: got %d, want 0", got)
	}
	if got := runScript(t, s, "exit 0", "--no-wait").Status(20 * time.Second); got != cli.ExitBusy {
		t.Errorf("a run within the minimum hold time: got %d, want %d", got, cli.ExitBusy)
	}
}

// wantWaiter waits until a client is waiting for the lock.
func wantWaiter(t *testing.T, s *redistest.Server) {
	t.Helper()
	redistest.Eventually(t, 20*time.Second, "a waiter subscribes", func() bool {
		listeners, err := s.Do(t.Context(), "PUBSUB", "NUMSUB", "redisson_lock__channel:{orders}").Slice()
		return err == nil && listeners[1] != int64(0)
	})
}

func TestRunKeepsWaitingAcrossARedisRestart(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	s.Do(t.Context(), "HSET", "orders", "billing-7:1000000000000001", 1)
	s.Do(t.Context(), "PEXPIRE", "orders", 600_000)
	p := runScript(t, s, "echo ran")
	wantWaiter(t, s)
	s.Kill()
	if err := s.Restart(); err != nil {
		t.Fatal(err)
	}
	if got := p.Status(30 * time.Second); got != cli.ExitOK || p.Output() != "ran\n" { // the restart deleted the lock
		t.Errorf("got %d, %q, want 0; %s", got, p.Output(), &p.Stderr)
	}
}

// waitForPID waits until a job has written its process ID to file.
func waitForPID(t *testing.T, file string) (pid int) {
	t.Helper()
	redistest.Eventually(t, 20*time.Second, "the job runs", func() bool {
		text, _ := os.ReadFile(file)
		pid, _ = strconv.Atoi(strings.TrimSpace(string(text)))
		return pid != 0
	})
	return pid
}

// isRunning reports whether a process exists and is not a zombie, which its new parent
// may reap at any time.
func isRunning(pid int) bool {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return syscall.Kill(pid, 0) == nil && !strings.Contains(string(stat), ") Z ")
}

// Redis is paused, so the lock is lost and run stops the command. run then exits with
// cli.ExitLost, although the command exits with 0.
func TestRunReportsALossEvenIfTheCommandExitsCleanly(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	file := filepath.Join(t.TempDir(), "pid")
	p := runScript(t, s, fmt.Sprintf(`trap 'exit 0' TERM; echo $$ >%s; while :; do sleep 0.05; done`, file), "--lease", "3s")
	pid := waitForPID(t, file)
	if err := s.Pause(); err != nil {
		t.Fatal(err)
	}
	redistest.Eventually(t, 20*time.Second, "the command has exited", func() bool { return !isRunning(pid) })
	if err := s.Resume(); err != nil {
		t.Fatal(err)
	}
	if got := p.Status(20 * time.Second); got != cli.ExitLost {
		t.Errorf("got %d, want %d", got, cli.ExitLost)
	}
}

// Signals are forwarded, and the job decides how to react.
func TestRunForwardsSignalsToTheCommand(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	for _, sig := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGUSR1} {
		file := filepath.Join(t.TempDir(), "pid")
		p := runScript(t, s, fmt.Sprintf(`trap 'echo signaled; exit 7' INT TERM HUP USR1; echo $$ >%s; while :; do sleep 0.1; done`, file))
		waitForPID(t, file)
		p.Signal(sig)
		if got := p.Status(20 * time.Second); got != 7 || p.Output() != "signaled\n" {
			t.Errorf("%v: got %d, %q, want 7", sig, got, p.Output())
		}
	}
}

// After the lock is lost, the job and its children get SIGTERM, and then SIGKILL.
func TestRunKillsAJobThatHasLostItsLock(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	file := filepath.Join(t.TempDir(), "pid")
	p := runScript(t, s, fmt.Sprintf(`trap '' TERM; sleep 60 & echo $! >%s; wait; wait; wait`, file), "--grace", "300ms", "--lease", "3s")
	child := waitForPID(t, file)
	if err := s.Do(t.Context(), "DEL", "orders").Err(); err != nil {
		t.Fatal(err)
	}
	if got := p.Status(20 * time.Second); got != cli.ExitLost {
		t.Errorf("got %d, want %d; %s", got, cli.ExitLost, &p.Stderr)
	}
	redistest.Eventually(t, 5*time.Second, "the job's child has exited", func() bool { return !isRunning(child) })
}

// While Redis is unresponsive, the job gets SIGTERM, and then SIGKILL at the end of the
// lease, however long the grace period is. run warns about the unconfirmed renewal, and
// exits with ExitLost.
func TestRunKillsTheJobDuringAnOutageDespiteTheGracePeriod(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	file := filepath.Join(t.TempDir(), "pid")
	// The grace period outlasts the test, so only the end of the lease can kill the job.
	const lease = 2 * redistest.ShortLease
	p := runScript(t, s, fmt.Sprintf(`trap 'echo signaled' TERM; echo $$ >%s; while :; do sleep 0.05; done`, file), "--lease", lease.String(), "--grace", "1h")
	pid := waitForPID(t, file)
	if err := s.Pause(); err != nil {
		t.Fatal(err)
	}
	redistest.Eventually(t, 2*lease, "the job has ended", func() bool { return !isRunning(pid) })
	if err := s.Resume(); err != nil {
		t.Fatal(err)
	}
	if got := p.Status(20 * time.Second); got != cli.ExitLost {
		t.Errorf("got %d, want %d; %s", got, cli.ExitLost, &p.Stderr)
	}
	p.WantIn("stdout", p.Output(), "signaled")
	p.WantIn("stderr", p.Stderr.String(), "Redis has not confirmed the renewal") // warned before the loss
}

// While run is suspended, its lease expires and its command overlaps the next holder.
// When run resumes, it kills the command without a grace period. It exits with ExitLost,
// and leaves the next holder's lock intact.
func TestASuspendedRunKillsItsCommandWhenItResumes(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	file := filepath.Join(t.TempDir(), "pid")
	// The grace period outlasts the test, so only the expired lease can kill the command.
	cmd := exec.Command(os.Args[0], "run", "--redis", "redis://"+s.Addr(), "orders", "--lease", "3s", "--grace", "1h",
		"--", "sh", "-c", fmt.Sprintf(`trap "" TERM; echo $$ >%s; while :; do sleep 0.05; done`, file))
	runtime.LockOSThread() // DieWithParent is tied to this thread
	cmd.SysProcAttr = redistest.DieWithParent()
	p := clitest.StartCommand(t, clitest.OutputFile(t), cmd)
	pid := waitForPID(t, file)
	if err := redistest.Stop(p.Cmd.Process.Pid); err != nil {
		t.Fatal(err)
	}
	next := lock(t, newClient(t, s.Client(t), "next").RLock("orders"))
	if !isRunning(pid) {
		t.Error("while run is suspended: got a dead command, want it running as the help describes")
	}
	p.Signal(syscall.SIGCONT)
	if got := p.Status(20 * time.Second); got != cli.ExitLost {
		t.Errorf("got %d, want %d; %s", got, cli.ExitLost, &p.Stderr)
	}
	if isRunning(pid) {
		t.Error("after run resumed: got a running command, want it killed")
	}
	if err := next.Unlock(t.Context()); err != nil {
		t.Errorf("the next holder: %v", err)
	}
}

// A quorum lock works while a minority of the servers is down. With two of three down,
// run exits with ExitUnavailable.
func TestRunOnAQuorumNeedsAMajorityOfServers(t *testing.T) {
	t.Parallel()
	var urls []string
	var servers []*redistest.Server
	for range 3 {
		s := redistest.Start(t)
		servers, urls = append(servers, s), append(urls, "redis://"+s.Addr())
	}
	file := filepath.Join(t.TempDir(), "servers")
	if err := os.WriteFile(file, []byte("# ours\n"+strings.Join(urls, "\n")+"\n\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for down, status := range []int{0, 0, cli.ExitUnavailable} {
		if down > 0 {
			servers[down-1].Kill()
		}
		p := clitest.Start(t, "run", "orders", "stock", "--quorum", file, "--", "true")
		if got := p.Status(30 * time.Second); got != status {
			t.Errorf("%d of 3 down: got %d, want %d; %s", down, got, status, &p.Stderr)
		}
	}
}

func TestRunPassesStandardInputToTheCommand(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Args[0], "run", "--redis", "redis://"+s.Addr(), "orders", "--", "cat")
	cmd.Env = append(os.Environ(), clitest.AsCommand+"=cat")
	cmd.Stdin = strings.NewReader("some text")
	if out, err := cmd.Output(); err != nil || string(out) != "some text" {
		t.Errorf("got %q, %v, want the input", out, err)
	}
}

// After the lock is lost, a worker that ignores SIGTERM is killed, even though its shell
// has already exited.
func TestRunKillsLeftoverProcessesAfterALoss(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	file := filepath.Join(t.TempDir(), "pid")
	p := runScript(t, s, fmt.Sprintf(`sh -c 'trap "" TERM; echo $$ >%s; while :; do sleep 0.1; done'; true`, file), "--grace", "300ms", "--lease", "3s")
	worker := waitForPID(t, file)
	if err := s.Do(t.Context(), "DEL", "orders").Err(); err != nil {
		t.Fatal(err)
	}
	if got := p.Status(20 * time.Second); got != cli.ExitLost {
		t.Errorf("got %d, want %d; %s", got, cli.ExitLost, &p.Stderr)
	}
	redistest.Eventually(t, time.Second, "the worker has ended", func() bool { return !isRunning(worker) })
}

// After a forced unlock the command gets its grace period, even with several locks.
func TestRunGrantsTheGracePeriodAfterAForcedUnlock(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	file := filepath.Join(t.TempDir(), "pid")
	p := clitest.Start(t, "run", "--redis", "redis://"+s.Addr(), "orders", "stock", "--grace", "20s", "--lease", "9s", "--",
		"sh", "-c", fmt.Sprintf(`trap 'sleep 0.5; echo tidy; exit' TERM; echo $$ >%s; while :; do sleep 0.1; done`, file))
	waitForPID(t, file)
	if err := s.Do(t.Context(), "DEL", "stock").Err(); err != nil {
		t.Fatal(err)
	}
	if got := p.Status(30 * time.Second); got != cli.ExitLost || p.Output() != "tidy\n" {
		t.Errorf("got %d, %q, want %d after the command's cleanup", got, p.Output(), cli.ExitLost)
	}
}

// A signal that the parent ignores, as nohup does, is ignored by the command too.
func TestRunKeepsIgnoredSignalsIgnored(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	file := filepath.Join(t.TempDir(), "pid")
	cmd := exec.Command("sh", "-c", fmt.Sprintf(`trap '' HUP; exec "%s" run --redis redis://%s orders -- sh -c 'echo $$ >%s; sleep 1; exit 7'`, os.Args[0], s.Addr(), file))
	cmd.Env = append(os.Environ(), clitest.AsCommand+"=nohup")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	waitForPID(t, file)
	_ = cmd.Process.Signal(syscall.SIGHUP)
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != 7 {
		t.Errorf("got %v, want 7", err)
	}
}

// With two fenced locks, HOLDFAST_LOCK and HOLDFAST_TOKEN have two values each, and
// HOLDFAST_OWNER has one, as the help states.
func TestRunWithTwoLocksExportsTwoTokensAndOneOwner(t *testing.T) {
	t.Parallel()
	status, out, stderr := runCLI(t, "redis://"+redistest.Start(t).Addr(), "run", "orders", "stock", "--kind", "fenced", "--", "sh", "-c", `for v in "$HOLDFAST_LOCK" "$HOLDFAST_OWNER" "$HOLDFAST_TOKEN"; do echo $v | wc -w; done`)
	want(t, "run under two locks", status, cli.ExitOK, out+stderr)
	if got := strings.Join(strings.Fields(out), " "); got != "2 1 2" {
		t.Errorf("names, owners and tokens: got %s, want 2 1 2", got)
	}
	status, out, stderr = runCLI(t, "redis://127.0.0.1:1", "run", "-h")
	want(t, "run -h", status, cli.ExitOK, out+stderr, "HOLDFAST_OWNER  one owner, even with several names", "within a third of --lease")
}
