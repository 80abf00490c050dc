package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

func (f *jobFixture) wantEnded(what string, pid int) {
	f.t.Helper()
	redistest.Eventually(f.t, redistest.HangTimeout, what+" has ended", func() bool { return !isRunning(pid) })
}

// guard returns the child of run that is not the command.
func (f *jobFixture) guard() int {
	f.t.Helper()
	runner, shell := f.pid("runner"), f.pid("shell")
	files, _ := filepath.Glob("/proc/[0-9]*/status")
	for _, file := range files {
		status, _ := os.ReadFile(file)
		pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		if pid != shell && strings.Contains(string(status), fmt.Sprintf("\nPPid:\t%d\n", runner)) {
			return pid
		}
	}
	f.t.Fatal("got no child besides the command, want a guard")
	return 0
}

// The workers survive SIGHUP, which a terminal sends when its session leader dies.
func TestKillingRunEndsTheWholeJob(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{
		"grandchild":            "sh worker.sh; true",
		"orphan":                "(sh worker.sh &); exec sleep 600",
		"another process group": "timeout 600 sh worker.sh & exit 7",
		"empty environment":     "trap : HUP; env -i sh worker.sh; true",
		"another session":       "trap : HUP; setsid sh worker.sh; true",
	} {
		withAndWithoutTerminal(t, name, func(t *testing.T, terminal terminalMode) {
			f := startJobFixture(t, script, jobOptions{terminal: terminal})
			worker := f.pid("worker")
			f.signal(syscall.SIGKILL)
			f.wantEnded("the worker", worker)
			f.wantEnded("the command", f.pid("shell"))
		})
	}
}

// "timeout -s KILL" and a shell's "kill -9 %1" signal the group of run.
func TestKillingTheGroupOfRunEndsTheWholeJob(t *testing.T) {
	t.Parallel()
	withAndWithoutTerminal(t, "run", func(t *testing.T, terminal terminalMode) {
		f := startJobFixture(t, "timeout 600 sh worker.sh; true", jobOptions{terminal: terminal})
		worker := f.pid("worker")
		if err := syscall.Kill(-f.Cmd.Process.Pid, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		f.wantEnded("the worker", worker)
	})
}

// A service manager sends SIGTERM and then SIGKILL. In between, the worker has lost its
// parent, and looks like a daemon.
func TestKillingRunAfterAStopSignalEndsTheWholeJob(t *testing.T) {
	t.Parallel()
	f := startJobFixture(t, "setsid sh worker.sh; true", jobOptions{})
	worker := f.pid("worker")
	f.signal(syscall.SIGTERM)
	f.pid("signaled")
	f.signal(syscall.SIGKILL)
	f.wantEnded("the worker", worker)
}

func TestKillingRunAndItsGuardEndsTheGroupOfTheJob(t *testing.T) {
	t.Parallel()
	f := startJobFixture(t, "sh worker.sh; true", jobOptions{})
	worker, guard := f.pid("worker"), f.guard()
	f.wantRenewal() // run has finished starting the job
	_ = syscall.Kill(guard, syscall.SIGKILL)
	f.wantEnded("the guard", guard)
	f.wantRenewal()
	f.signal(syscall.SIGKILL)
	f.wantEnded("the worker", worker)
}

// In a shell's terminal, the script that started run shares the job's process group.
func TestKillingRunSparesOtherProcesses(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ before, script string }{
		"daemon":  {"", "(setsid sh worker.sh &); echo $$ >ready; exec sleep 600"},
		"sibling": {"(until [ -s ready ]; do sleep 0.01; done; exec sh worker.sh) &", "echo $$ >ready; exec sleep 600"},
	} {
		withAndWithoutTerminal(t, name, func(t *testing.T, terminal terminalMode) {
			f := startJobFixture(t, c.script, jobOptions{terminal: terminal, before: c.before})
			f.pid("ready")
			worker := f.pid("worker")
			f.signal(syscall.SIGKILL)
			f.wantEnded("the command", f.pid("shell"))
			// Only a process that was neither stopped nor killed runs its trap.
			_ = syscall.Kill(worker, syscall.SIGTERM)
			f.pid("signaled")
			f.finishWorker()
		})
	}
}

func TestTheGuardEndsWithTheJob(t *testing.T) {
	t.Parallel()
	f := startJobFixture(t, "sh worker.sh; true", jobOptions{})
	f.pid("worker")
	guard := f.guard()
	f.finishWorker()
	f.wantExit(0)
	if syscall.Kill(guard, 0) == nil {
		t.Error("got a remaining guard, want it ended and reaped")
	}
}
