package upgrade

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A worker is a process that runs ./worker, built against one version of the library.
type worker struct {
	t       *testing.T
	process *exec.Cmd
	in      io.Writer

	mu    sync.Mutex
	lines []string
}

func start(t *testing.T, program string, args ...string) *worker {
	w := &worker{t: t, process: exec.Command(program, args...)}
	in, err := w.process.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := w.process.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	w.in, w.process.Stderr = in, os.Stderr
	if err := w.process.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() { // ends with the process
		defer close(ended)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			w.mu.Lock()
			w.lines = append(w.lines, lines.Text())
			w.mu.Unlock()
		}
	}()
	t.Cleanup(func() {
		_ = w.process.Process.Kill()
		<-ended
		_ = w.process.Wait()
	})
	return w
}

// send sends a command without waiting for its reply.
func (w *worker) send(line string) {
	w.t.Helper()
	if _, err := fmt.Fprintln(w.in, line); err != nil {
		w.t.Fatal(err)
	}
}

// do sends a command and waits for a reply that contains want.
func (w *worker) do(line, want string) {
	w.t.Helper()
	w.send(line)
	w.await(strings.Fields(line)[0], want)
}

// await waits for a reply to the command id that contains want. Its timeout only catches
// a hang, so a waiter's fallback poll can satisfy it.
func (w *worker) await(id, want string) {
	w.t.Helper()
	redistest.Eventually(w.t, redistest.HangTimeout, id+": "+want, func() bool { return w.hasReplied(id, want) })
}

// hasReplied reports whether a reply to the command id contains want.
func (w *worker) hasReplied(id, want string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, line := range w.lines {
		if strings.HasPrefix(line, id+" ") && strings.Contains(line, want) {
			return true
		}
	}
	return false
}
