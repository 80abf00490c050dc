package main

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// recordingScript returns a script that writes the file gotN when it gets signal N. Its
// child ignores signals from the keyboard, and is killed by almost any other.
func recordingScript(signals ...syscall.Signal) (script string) {
	for _, s := range signals {
		script += fmt.Sprintf(`trap 'echo $$ >got%d' %[1]d; `, s)
	}
	return script + `sleep 600 & echo $! >child; while [ -e worker.sh ]; do sleep 0.05; done; kill -9 $!; exit 7`
}

// Each signal reaches the command, and its child survives them all. Keyboard and job
// control signals are tested only where run does not share a shell's terminal.
func TestRunForwardsSignalsOnlyToTheCommand(t *testing.T) {
	t.Parallel()
	const rtMin, rtMax = 34, 64
	withAndWithoutTerminal(t, "run", func(t *testing.T, terminal terminalMode) {
		signals := []syscall.Signal{
			syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGTERM, syscall.SIGWINCH, syscall.SIGALRM,
			syscall.SIGPWR, syscall.SIGABRT, syscall.SIGSEGV, syscall.SIGXCPU, syscall.SIGCONT, rtMin + 3, rtMax,
		}
		if terminal != sharedTerminal {
			signals = append(signals, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU)
		}
		f := startJobFixture(t, recordingScript(signals...), jobOptions{terminal: terminal, grace: "1ms"})
		child := f.pid("child")
		for _, s := range signals {
			f.signal(s)
			f.pid(fmt.Sprintf("got%d", s))
			if !isRunning(child) {
				t.Fatalf("%v: got a dead child, want only the command signaled", s)
			}
		}
		f.finishWorker()
		f.wantExit(7)
	})
}

// The command gets exactly one SIGINT for a Ctrl-C. Its exit status is that count.
func TestRunDoesNotRepeatCtrlC(t *testing.T) {
	t.Parallel()
	// The command is the only process that could get a second SIGINT from "holdfast run".
	// It would arrive before SIGTERM, which is sent later and has a higher number.
	const script = `n=0; trap 'n=$((n+1)); echo $$ >interrupted' INT; trap 'exit $n' TERM
		echo $$ >ready; while [ -e worker.sh ]; do sleep 0.05; done`
	for _, terminal := range []terminalMode{sharedTerminal, ownTerminal} {
		f := startJobFixture(t, script, jobOptions{terminal: terminal})
		f.pid("ready")
		// Two pending signals would merge, so the command must handle its own one first.
		if err := redistest.Stop(f.pid("runner")); err != nil {
			t.Fatal(err)
		}
		_, _ = f.keyboard.WriteString("\x03")
		f.pid("interrupted")
		f.signal(syscall.SIGCONT)
		f.signal(syscall.SIGTERM)
		f.wantExit(1)
	}
}

// A background job gets no signal from the keyboard, so its SIGINT comes from kill.
func TestRunInTheBackgroundForwardsSIGINT(t *testing.T) {
	t.Parallel()
	f := startJobFixture(t, recordingScript(syscall.SIGINT), jobOptions{
		terminal: ownTerminal, before: `set -m; "$@" & wait $!; exit $?`,
	})
	f.pid("child")
	f.signal(syscall.SIGINT)
	f.pid(fmt.Sprintf("got%d", syscall.SIGINT))
	f.finishWorker()
	f.wantExit(7)
}

// Without a shell to continue it, a stopped command would keep the lock forever. After
// Ctrl-Z (\x1a), the command still reads its input and exits.
func TestRunInItsOwnTerminalIgnoresCtrlZ(t *testing.T) {
	t.Parallel()
	f := startJobFixture(t, `echo $$ >ready; read status; exit $status`, jobOptions{terminal: ownTerminal})
	f.pid("ready")
	_, _ = f.keyboard.WriteString("\x1a7\n")
	f.wantExit(7)
}

func TestCtrlCStopsTheCommandsLeftoverProcesses(t *testing.T) {
	t.Parallel()
	for _, terminal := range []terminalMode{sharedTerminal, ownTerminal} {
		// A shell's background process ignores SIGINT.
		f := startJobFixture(t, "sh worker.sh &", jobOptions{terminal: terminal, grace: "1ms"})
		worker, runner := f.pid("worker"), f.pid("runner")
		redistest.Eventually(t, redistest.HangTimeout, "Ctrl-C ends the job", func() bool {
			_, _ = f.keyboard.WriteString("\x03")
			return !isRunning(worker) && !isRunning(runner)
		})
	}
}

// After the lock is deleted, the command's child is signaled too, although the command
// survives SIGTERM. run exits with ExitLost.
func TestALostLockSignalsTheWholeJob(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	withAndWithoutTerminal(t, "run", func(t *testing.T, terminal terminalMode) {
		f := startJobFixture(t, "trap : TERM; sh worker.sh; true", jobOptions{terminal: terminal})
		f.pid("worker")
		f.server.Do(t.Context(), "DEL", "orders")
		f.pid("signaled")
		f.finishWorker()
		f.wantExit(cli.ExitLost)
	})
}
