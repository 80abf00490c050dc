//go:build unix

// Package clitest runs the test binary as the holdfast command, in a subprocess. The
// TestMain of a package that uses it must call Main.
package clitest

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/connection"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/terminal"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/leakcheck"
)

// AsCommand is the environment variable that makes the test binary act as the command, so
// that the command is built with the same flags as the tests. Its value identifies the
// processes of one test.
const AsCommand = "HOLDFAST_TEST_AS_COMMAND"

// A Program is one run of the command. It is killed when the test ends.
type Program struct {
	Cmd    *exec.Cmd
	Mark   string       // in the environment of the process and its children
	Stderr bytes.Buffer // complete once Status has returned

	t      *testing.T
	out    *os.File
	waited chan error
}

// Start starts the command with its standard output in a temporary file.
func Start(t *testing.T, args ...string) *Program {
	t.Helper()
	return StartOn(t, OutputFile(t), args...)
}

// OutputFile creates a temporary file for standard output.
func OutputFile(t *testing.T) *os.File {
	t.Helper()
	out, err := os.Create(filepath.Join(t.TempDir(), "stdout"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = out.Close() })
	return out
}

// StartOn starts the command with out as its standard output. If out is a terminal, it is
// also the standard input and the controlling terminal.
func StartOn(t *testing.T, out *os.File, args ...string) *Program {
	t.Helper()
	return StartCommand(t, out, exec.Command(os.Args[0], args...))
}

// StartCommand starts cmd, which runs the test binary directly or through a wrapper.
func StartCommand(t *testing.T, out *os.File, cmd *exec.Cmd) *Program {
	t.Helper()
	p := &Program{t: t, Cmd: cmd, Mark: t.TempDir(), out: out, waited: make(chan error, 1)}
	p.Cmd.WaitDelay = redistest.HangTimeout // a leftover process may keep stderr open
	p.Cmd.Env = append(cmd.Environ(), AsCommand+"="+p.Mark, "TERM=xterm")
	p.Cmd.Stdout, p.Cmd.Stderr = out, &p.Stderr
	if terminal.IsTerminal(out) {
		p.Cmd.Stdin = out
		p.Cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	}
	if err := p.Cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() { // ends with the process
		defer close(ended)
		p.waited <- p.Cmd.Wait()
	}()
	t.Cleanup(func() {
		_ = p.Cmd.Process.Kill()
		<-ended
	})
	return p
}

// Status waits up to limit for the program to exit, and returns its exit status.
func (p *Program) Status(limit time.Duration) int {
	p.t.Helper()
	select {
	case err := <-p.waited:
		var exit *exec.ExitError
		if err != nil && !errors.As(err, &exit) {
			p.t.Fatal(err)
		}
		return p.Cmd.ProcessState.ExitCode()
	case <-time.After(limit):
		p.t.Fatalf("still runs after %v:\n%s", limit, p.Output())
		return 0
	}
}

// Output returns what the program has written to its output file so far.
func (p *Program) Output() string {
	text, err := os.ReadFile(p.out.Name())
	if err != nil {
		p.t.Fatal(err)
	}
	return string(text)
}

// WantIn checks that text contains all parts.
func (p *Program) WantIn(what, text string, parts ...string) {
	p.t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			p.t.Errorf("%s: got\n%s\nwant %q in it", what, text, part)
		}
	}
}

// Main implements TestMain. In a subprocess started by this package, it calls run with
// the arguments and exits with the result. Otherwise it runs the tests and checks for
// leaked goroutines.
func Main(m *testing.M, run func(args []string) int) {
	if os.Getenv(AsCommand) != "" {
		os.Exit(run(os.Args[1:]))
	}
	_ = os.Setenv(AsCommand, "child") // for demo workers that a test starts in this process
	connection.DisableRedisLog()
	redistest.SetDefaultParallelism(8)
	// Under nohup or as a script's background job, the command would inherit ignored
	// signals. A signal that has a handler is reset to its default action instead.
	for _, sig := range []os.Signal{syscall.SIGINT, syscall.SIGHUP} {
		if signal.Ignored(sig) {
			signal.Notify(make(chan os.Signal, 1), sig)
		}
	}
	leakcheck.Main(m)
}

// Signal sends a signal to the program.
func (p *Program) Signal(s syscall.Signal) {
	p.t.Helper()
	if err := p.Cmd.Process.Signal(s); err != nil {
		p.t.Fatal(err)
	}
}
