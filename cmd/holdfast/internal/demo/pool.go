package demo

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"
)

// A process is the parent's handle on one worker process.
type process struct {
	name   string
	cmd    *exec.Cmd
	stdin  io.WriteCloser // closing it makes the worker exit
	stderr tailBuffer
	exited chan struct{} // closed once the process has exited and been reaped
}

// A workerPool owns the worker processes. However the parent dies, the workers' standard
// input is closed and they exit too.
type workerPool struct {
	processes []*process
	events    chan event

	closing    chan struct{} // closed by stop; events are dropped from then on
	goroutines sync.WaitGroup
}

// startWorkers starts one worker per name. The caller must call stop on the returned
// pool, even if the error is not nil.
func startWorkers(names []string, cfg workerConfig) (*workerPool, error) {
	pool := &workerPool{events: make(chan event), closing: make(chan struct{})}
	self, err := os.Executable()
	if err != nil {
		return pool, err
	}
	// All workers share one pipe, so their events arrive in the order they were written.
	out, in, err := os.Pipe()
	if err != nil {
		return pool, err
	}
	// The reader sees EOF when the last worker exits, because the parent closes its own
	// copy of the write end.
	pool.goroutines.Go(func() { pool.readEvents(out) })
	defer in.Close()
	for _, name := range names {
		cfg.Worker = name
		if err := pool.start(self, in, cfg); err != nil {
			return pool, fmt.Errorf("start %s: %w", name, err)
		}
	}
	return pool, nil
}

func (pool *workerPool) start(self string, out *os.File, cfg workerConfig) error {
	p := &process{name: cfg.Worker, cmd: exec.Command(self, WorkerCommand), exited: make(chan struct{})}
	p.cmd.Stdout, p.cmd.Stderr = out, &p.stderr
	stdin, err := p.cmd.StdinPipe()
	if err != nil {
		return err
	}
	p.stdin = stdin
	if err := p.cmd.Start(); err != nil {
		return err
	}
	pool.processes = append(pool.processes, p)
	pool.goroutines.Go(func() { // returns when the process exits; stop ensures that
		err := p.cmd.Wait()
		close(p.exited)
		text := strings.TrimSpace(fmt.Sprint(err) + "\n" + p.stderr.text())
		pool.deliver(event{Worker: p.name, Kind: eventExited, At: time.Now(), Text: text})
	})
	return writeLine(stdin, cfg)
}

// readEvents decodes the workers' output and delivers it as events.
func (pool *workerPool) readEvents(out *os.File) {
	defer out.Close()
	for lines := bufio.NewScanner(out); lines.Scan(); {
		var e event
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			e = event{Kind: eventFailed, Text: "unexpected output from a worker: " + lines.Text()}
		}
		pool.deliver(e)
	}
}

func (pool *workerPool) deliver(e event) {
	select {
	case pool.events <- e:
	case <-pool.closing:
	}
}

// kill sends SIGKILL to the worker and waits for it to exit.
func (p *process) kill() {
	_ = p.cmd.Process.Kill() // fails only if the process has already exited
	<-p.exited
}

// stop shuts down every worker and waits for all of them to exit. Workers get a grace
// period to release their locks, and are killed after it.
func (pool *workerPool) stop() {
	close(pool.closing)
	for _, p := range pool.processes {
		_ = p.stdin.Close()
	}
	limit := time.After(2 * shutdownGrace)
	for _, p := range pool.processes {
		select {
		case <-p.exited:
		case <-limit:
			limit = time.After(0)
			p.kill()
		}
	}
	pool.goroutines.Wait()
}

// A tailBuffer keeps the last 4096 bytes written to it. It is safe for concurrent use.
type tailBuffer struct {
	mu    sync.Mutex
	bytes []byte
}

func (t *tailBuffer) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.bytes = append(t.bytes, p...)
	t.bytes = t.bytes[max(0, len(t.bytes)-4096):]
	return len(p), nil
}

func (t *tailBuffer) text() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(t.bytes)
}
