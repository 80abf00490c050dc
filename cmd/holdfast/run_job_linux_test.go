package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// workerScript survives stop signals, and works until its own file is removed.
const workerScript = `exec 2>/dev/null
trap 'echo $$ >signaled' TERM INT HUP
echo $$ >worker
while [ -e worker.sh ]; do sleep 0.05; done`

// A jobFixture runs a shell script under a lock, in a directory that has worker.sh.
type jobFixture struct {
	*clitest.Program
	t        *testing.T
	server   *redistest.Server
	keyboard *os.File // nil without a terminal
}

// A terminalMode is the relation of "holdfast run" to a controlling terminal.
type terminalMode string

const (
	noTerminal     terminalMode = ""
	sharedTerminal terminalMode = " in a shell's terminal"
	ownTerminal    terminalMode = " in its own terminal" // as with "docker run -t"
)

type jobOptions struct {
	terminal terminalMode
	busy     bool   // another owner holds the lock
	grace    string // defaults to longer than any test
	before   string // runs in the shell that then becomes "holdfast run"
}

func startJobFixture(t *testing.T, script string, o jobOptions) *jobFixture {
	t.Helper()
	f := &jobFixture{t: t, server: redistest.Start(t)}
	if o.grace == "" {
		o.grace = "1h"
	}
	if o.busy {
		seedLock(t, f.server, "orders")
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("sh", "-c", o.before+"\n"+`exec "$@"`, "sh",
		self, "run", "orders", "--redis", "redis://"+f.server.Addr(),
		"--lease", redistest.ShortLease.String(), "--grace", o.grace,
		"--", "sh", "-c", "exec 2>/dev/null; echo $PPID >runner; echo $$ >shell; "+script)
	if o.terminal == sharedTerminal {
		cmd = exec.Command("sh", append([]string{"-c", `trap : INT QUIT; "$@"; exit $?`, "sh"}, cmd.Args...)...)
	}
	cmd.Dir, cmd.SysProcAttr = t.TempDir(), &syscall.SysProcAttr{Setsid: true}
	if err := os.WriteFile(filepath.Join(cmd.Dir, "worker.sh"), []byte(workerScript), 0o600); err != nil {
		t.Fatal(err)
	}
	out := clitest.OutputFile(t)
	if o.terminal != noTerminal {
		f.keyboard, out = clitest.OpenTerminal(t, 80, 24)
		t.Cleanup(func() { _ = out.Close() })
	}
	f.Program = clitest.StartCommand(t, out, cmd)
	return f
}

// pid waits for the process ID that the job writes to a file.
func (f *jobFixture) pid(file string) int {
	f.t.Helper()
	return waitForPID(f.t, filepath.Join(f.Cmd.Dir, file))
}

// signal sends a signal to "holdfast run" alone.
func (f *jobFixture) signal(s syscall.Signal) {
	f.t.Helper()
	if err := syscall.Kill(f.pid("runner"), s); err != nil {
		f.t.Fatal(err)
	}
}

func (f *jobFixture) finishWorker() { _ = os.Remove(filepath.Join(f.Cmd.Dir, "worker.sh")) }

// wantRenewal waits for the next renewal of the lock.
func (f *jobFixture) wantRenewal() {
	f.t.Helper()
	last := time.Hour.Milliseconds()
	redistest.Eventually(f.t, redistest.HangTimeout, "the lock is renewed", func() bool {
		ttl, err := f.server.Do(f.t.Context(), "PTTL", "orders").Int64()
		if err != nil || ttl < 0 {
			f.t.Fatalf("got TTL %d, %v, want the lock held while the worker runs", ttl, err)
		}
		renewed := ttl > last
		last = ttl
		return renewed
	})
}

func (f *jobFixture) wantExit(status int) {
	f.t.Helper()
	want(f.t, "run", f.Status(redistest.HangTimeout), status, f.Stderr.String())
	if f.server.Do(f.t.Context(), "EXISTS", "orders").Val() != int64(0) {
		f.t.Error("got a held lock, want it released")
	}
}

func withAndWithoutTerminal(t *testing.T, name string, test func(t *testing.T, terminal terminalMode)) {
	for _, terminal := range []terminalMode{noTerminal, sharedTerminal, ownTerminal} {
		t.Run(name+string(terminal), func(t *testing.T) {
			t.Parallel()
			test(t, terminal)
		})
	}
}

// The command's shell exits but leaves a worker running. run keeps renewing the lock
// until the worker exits too, and then exits with the shell's status.
func TestRunHoldsTheLockUntilTheWorkerEnds(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, script string
		signal       syscall.Signal
		status       int
		long         bool
	}{
		{"SIGTERM", "sh worker.sh; true", syscall.SIGTERM, 143, false},
		{"command exits", "sh worker.sh & exit 7", 0, 7, false},
		{"SIGINT", "timeout --foreground 600 sh worker.sh & wait", syscall.SIGINT, 130, true},
		{"SIGHUP", "sh worker.sh; true", syscall.SIGHUP, 129, true},
		{"command is killed", "sh worker.sh & kill -9 $$", 0, 137, true},
		{"another process group", "timeout 600 sh worker.sh & exit 7", 0, 7, true},
		{"another session", "setsid sh worker.sh; true", syscall.SIGTERM, 143, true},
		{"SIGHUP with another session", "setsid sh worker.sh; true", syscall.SIGHUP, 129, false},
	} {
		withAndWithoutTerminal(t, c.name, func(t *testing.T, terminal terminalMode) {
			if c.long {
				redistest.Long(t)
			}
			o := jobOptions{terminal: terminal}
			if c.signal == 0 {
				o.grace = "1ms" // must not apply: the job is not being stopped
			}
			f := startJobFixture(t, c.script, o)
			shell := f.pid("shell")
			f.pid("worker")
			if terminal != noTerminal && c.signal == syscall.SIGINT {
				_, _ = f.keyboard.WriteString("\x03")
			} else if c.signal != 0 {
				f.signal(c.signal)
			}
			redistest.Eventually(t, redistest.HangTimeout, "the shell exits", func() bool { return !isRunning(shell) })
			f.wantRenewal()
			if c.signal != 0 {
				f.pid("signaled")
			}
			f.finishWorker()
			f.wantExit(c.status)
		})
	}
}

// A worker survives the SIGTERM that follows a stop signal or a lost lock, before or
// after the command has exited. run kills it and leaves the lock free. It exits with the
// command's status after a signal, and with ExitLost after a loss.
func TestRunKillsWorkersAfterTheGracePeriod(t *testing.T) {
	t.Parallel()
	const afterShell = "(while kill -0 $$; do sleep 0.01; done; exec sh worker.sh) & exit 7"
	for _, c := range []struct {
		name, script string
		status       int
	}{
		{"stopped", "sh worker.sh; true", 143},
		{"stopped after the command exited", afterShell, 7},
		{"lost", "timeout 600 sh worker.sh; true", cli.ExitLost},
		{"lost after the command exited", afterShell, cli.ExitLost},
	} {
		withAndWithoutTerminal(t, c.name, func(t *testing.T, terminal terminalMode) {
			if c.status == cli.ExitLost {
				redistest.Long(t)
			}
			f := startJobFixture(t, c.script, jobOptions{terminal: terminal, grace: "50ms"})
			worker := f.pid("worker")
			if c.status == cli.ExitLost {
				f.server.Do(t.Context(), "DEL", "orders")
			} else {
				f.signal(syscall.SIGTERM)
			}
			f.wantExit(c.status)
			if isRunning(worker) {
				t.Error("got a running worker, want it killed")
			}
		})
	}
}

// The command survives a forwarded SIGTERM. --grace does not apply to it, so run keeps
// renewing the lock until the command exits with 0.
func TestRunLetsTheCommandHandleASignalWithoutATimeLimit(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	f := startJobFixture(t, "exec sh worker.sh", jobOptions{grace: "1ms"})
	f.pid("worker")
	f.signal(syscall.SIGTERM)
	f.pid("signaled")
	f.wantRenewal()
	f.finishWorker()
	f.wantExit(cli.ExitOK)
}

// A daemon, a child that run has inherited, and a zombie are not part of the job. run
// releases the lock, exits with 0, and leaves them alone.
func TestRunDoesNotWaitForOtherProcesses(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ before, script string }{
		"daemon":          {"", "setsid sh worker.sh &"},
		"inherited child": {"sh worker.sh &", "until [ -s worker ]; do sleep 0.01; done"},
		// The daemon never reaps its child, which stays in the job's process group.
		"zombie": {"", `sh -c 'echo $$ >worker; sleep 0.1 & exec setsid sleep 60' &`},
	} {
		withAndWithoutTerminal(t, name, func(t *testing.T, terminal terminalMode) {
			f := startJobFixture(t, c.script, jobOptions{terminal: terminal, before: c.before})
			worker := f.pid("worker")
			f.wantExit(cli.ExitOK)
			if !isRunning(worker) {
				t.Fatal("got an ended process, want it left alone")
			}
			_ = syscall.Kill(worker, syscall.SIGKILL)
		})
	}
}

// The command starts a daemon, and exits with 7 on SIGHUP, the usual reload signal. run
// releases the lock, exits with that status, and leaves the daemon running.
func TestRunDoesNotWaitForADaemonAfterAReload(t *testing.T) {
	t.Parallel()
	f := startJobFixture(t, "trap 'exit 7' HUP; setsid sh worker.sh & wait", jobOptions{})
	worker := f.pid("worker")
	f.signal(syscall.SIGHUP)
	f.wantExit(7)
	if !isRunning(worker) {
		t.Error("got an ended daemon, want it left alone")
	}
	f.finishWorker()
}

// The lock is lost, and writing the message about that fails. run still kills the worker
// and exits with ExitLost.
func TestRunStopsTheJobWhenStderrIsABrokenPipe(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	f := startJobFixture(t, "sh worker.sh; true", jobOptions{
		grace: "50ms", before: "mkfifo pipe; true <pipe & exec 2>pipe; wait",
	})
	worker := f.pid("worker")
	f.server.Do(t.Context(), "DEL", "orders")
	f.wantExit(cli.ExitLost)
	if isRunning(worker) {
		t.Error("got a running worker, want it killed")
	}
}

func TestRunAdoptsAndReapsOrphans(t *testing.T) {
	t.Parallel()
	f := startJobFixture(t, "(sh worker.sh &); echo $$ >orphaned; exec sleep 60", jobOptions{})
	f.pid("orphaned")
	worker := f.pid("worker")
	got, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", worker))
	if want := fmt.Sprintf("\nPPid:\t%d\n", f.Cmd.Process.Pid); !strings.Contains(string(got), want) {
		t.Errorf("status of the orphan: got %q, %v, want %q in it", got, err, want)
	}
	f.finishWorker()
	redistest.Eventually(t, redistest.HangTimeout, "the orphan is reaped", func() bool {
		return syscall.Kill(worker, 0) != nil
	})
}

// run inherits a child from the shell that it replaces. That child exits while the lock
// is busy, and does not remain a zombie.
func TestRunReapsWhileItWaitsForTheLock(t *testing.T) {
	t.Parallel()
	f := startJobFixture(t, "true", jobOptions{before: "sh worker.sh &", busy: true})
	worker := f.pid("worker")
	wantWaiter(t, f.server)
	f.finishWorker()
	redistest.Eventually(t, redistest.HangTimeout, "the child is reaped", func() bool {
		return syscall.Kill(worker, 0) != nil
	})
}

// As process 1 of a PID namespace, as in a container, run reaps 50 orphans and exits with
// the command's status, whichever /proc it sees.
func TestRunReapsAsProcess1(t *testing.T) {
	t.Parallel()
	// "kill -0" succeeds for a zombie.
	const script = `for pid in $(for i in $(seq 50); do sleep 0.1 & echo $!; done); do
		while kill -0 $pid 2>/dev/null; do sleep 0.01; done
	done; exit 7`
	const unshare = "unshare --map-root-user --pid --fork --kill-child"
	for name, wrapper := range map[string]string{
		"own /proc":        unshare + " --mount-proc",
		"the host's /proc": unshare,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			words := strings.Fields(wrapper)
			if err := exec.Command(words[0], append(words[1:], "true")...).Run(); err != nil {
				t.Skipf("no PID namespace (%v); TestRunAdoptsAndReapsOrphans runs the same code", err)
			}
			p := clitest.StartCommand(t, clitest.OutputFile(t), exec.Command(words[0], append(words[1:], os.Args[0],
				"run", "orders", "--redis", "redis://"+redistest.Start(t).Addr(), "--", "sh", "-c", script)...))
			want(t, "run", p.Status(redistest.HangTimeout), 7, p.Stderr.String())
		})
	}
}
