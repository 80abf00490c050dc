package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// A workerPool manages the worker processes of a round.
type workerPool struct {
	binary        string
	recorder      *recorder
	noReplacement bool // killed workers are not replaced

	mu        sync.Mutex
	processes []*workerProcess
	ended     bool // the round is ending, so no worker is replaced
}

// A workerProcess is one worker process.
type workerProcess struct {
	name   string
	config workerConfig
	pool   *workerPool

	stdin  io.WriteCloser
	cmd    *exec.Cmd
	quiet  chan struct{} // closed when all its calls have returned
	swept  chan struct{} // closed when it has finished its sweep
	closed chan struct{} // closed when it has closed its clients
	exited chan struct{} // closed when the process has exited

	acquired atomic.Int64
	held     atomic.Int64 // by manyLocksWorkload
	killed   atomic.Bool
	faultMu  sync.Mutex // one fault at a time

	mu   sync.Mutex
	exit error
}

// start starts a worker.
func (p *workerPool) start(config workerConfig) (*workerProcess, error) {
	text, err := json.Marshal(config)
	if err != nil {
		return nil, err
	}
	w := &workerProcess{
		name: config.Name, config: config, pool: p, cmd: exec.Command(p.binary),
		quiet: make(chan struct{}), swept: make(chan struct{}), closed: make(chan struct{}), exited: make(chan struct{}),
	}
	w.cmd.Env = append(os.Environ(), workerVariable+"="+string(text))
	if config.Failover {
		w.cmd.Env = append(w.cmd.Env, "GOMAXPROCS=1")
	}
	w.cmd.Stderr = os.Stderr
	// A separate process group, so that Ctrl-C reaches only the controller.
	w.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	if w.stdin, err = w.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := w.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	started := make(chan error)
	go w.run(out, started) // ends with the process
	if err := <-started; err != nil {
		return nil, err
	}
	if config.Failover { // many workers that redial would starve the proxies in this process
		_ = syscall.Setpriority(syscall.PRIO_PGRP, w.cmd.Process.Pid, 8)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.processes = append(p.processes, w)
	return w, nil
}

// run starts the process and reads its output. It stays on one thread, because the kernel
// sends Pdeathsig when the thread that forked the worker exits.
func (w *workerProcess) run(out io.Reader, started chan<- error) {
	runtime.LockOSThread()
	err := w.cmd.Start()
	started <- err
	if err != nil {
		return
	}
	for lines := bufio.NewScanner(out); lines.Scan(); {
		var acquired, held int64
		if lines.Text() == "quiet" {
			close(w.quiet)
		} else if lines.Text() == "swept" {
			close(w.swept)
		} else if lines.Text() == "closed" {
			close(w.closed)
		} else if _, err := fmt.Sscanf(lines.Text(), "acquired %d held %d", &acquired, &held); err == nil {
			w.acquired.Store(acquired)
			w.held.Store(held)
		}
	}
	err = w.cmd.Wait()
	w.mu.Lock()
	if !w.killed.Load() {
		w.exit = err
	}
	w.mu.Unlock()
	close(w.exited)
}

// send writes a line to the worker.
func (w *workerProcess) send(word string) { _, _ = io.WriteString(w.stdin, word+"\n") }

func (w *workerProcess) alive() bool {
	select {
	case <-w.exited:
		return false
	default:
		return true
	}
}

// pause stops the process for d.
func (w *workerProcess) pause(ctx context.Context, d time.Duration) error {
	w.faultMu.Lock()
	defer w.faultMu.Unlock()
	if err := w.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return w.cmd.Process.Signal(syscall.SIGCONT)
}

// kill ends the process by SIGKILL.
func (w *workerProcess) kill() {
	w.faultMu.Lock()
	defer w.faultMu.Unlock()
	w.killed.Store(true)
	_ = w.cmd.Process.Kill()
	<-w.exited
	w.pool.recorder.add(event{Kind: kindDeath, Worker: w.name})
}

// replace kills a worker and starts another in its place.
func (p *workerPool) replace(w *workerProcess) error {
	w.kill()
	p.mu.Lock()
	ended := p.ended
	p.mu.Unlock()
	if ended || p.noReplacement {
		return nil
	}
	config := w.config
	config.Generation++
	_, err := p.start(config)
	return err
}

// living returns the workers that have not been killed.
func (p *workerPool) living() []*workerProcess {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(p.processes), func(w *workerProcess) bool { return w.killed.Load() })
}

// randomName returns the name of a random living worker.
func (p *workerPool) randomName(rng *rand.Rand) string {
	living := p.living()
	return living[rng.IntN(len(living))].name
}

// killable returns the living workers that may be killed.
func (p *workerPool) killable() []*workerProcess {
	return slices.DeleteFunc(p.living(), func(w *workerProcess) bool { return !w.config.Killable })
}

// randomKillable returns a random killable worker, or nil if there is none.
func (p *workerPool) randomKillable(rng *rand.Rand) *workerProcess {
	killable := p.killable()
	if len(killable) == 0 {
		return nil
	}
	return killable[rng.IntN(len(killable))]
}

// acquired returns the number of acquires of all workers, including killed ones.
func (p *workerPool) acquired() (sum int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, w := range p.processes {
		sum += w.acquired.Load()
	}
	return sum
}

// allHaveAcquired returns an error unless every living worker has reported an acquire.
func (p *workerPool) allHaveAcquired() error {
	for _, w := range p.living() {
		if w.acquired.Load() == 0 {
			return fmt.Errorf("%s has acquired no lock", w.name)
		}
	}
	return nil
}

// failed returns an error for each worker that exited unexpectedly.
func (p *workerPool) failed() (err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, w := range p.processes {
		w.mu.Lock()
		if w.exit != nil {
			err = errors.Join(err, fmt.Errorf("worker %s: %w", w.name, w.exit))
		} else if !w.alive() && !w.killed.Load() && !p.ended {
			err = errors.Join(err, fmt.Errorf("worker %s ended", w.name))
		}
		w.mu.Unlock()
	}
	return err
}

// stop stops the workloads and waits for their calls to return. It returns the names of
// the workers that exceed the limit.
func (p *workerPool) stop(limit time.Duration) (stuck []string) {
	p.mu.Lock()
	p.ended = true
	p.mu.Unlock()
	deadline := time.Now().Add(limit)
	living := p.living()
	for _, w := range living {
		w.send("stop")
	}
	for _, w := range living {
		if !w.awaitQuiet(time.Until(deadline)) {
			stuck = append(stuck, w.name)
		}
	}
	return stuck
}

// awaitQuiet reports whether the worker's calls return within limit. The limit starts over
// while manyLocksWorkload keeps unlocking, which it only begins at the end of the round.
func (w *workerProcess) awaitQuiet(limit time.Duration) bool {
	for {
		held := w.held.Load()
		select {
		case <-w.quiet:
			return true
		case <-w.exited:
			return true
		case <-time.After(limit):
			if w.held.Load() >= held {
				return false
			}
		}
	}
}

// sweep makes every worker run its sweep, and waits for them.
func (p *workerPool) sweep() {
	living := p.living()
	for _, w := range living {
		w.send("sweep")
	}
	for _, w := range living {
		select {
		case <-w.swept:
		case <-w.exited:
		}
	}
}

// close makes the workers close their clients. The processes live on until killAll.
func (p *workerPool) close(limit time.Duration) {
	living := p.living()
	for _, w := range living {
		w.send("close")
	}
	deadline := time.After(limit)
	for _, w := range living {
		select {
		case <-w.closed:
		case <-w.exited:
		case <-deadline:
			deadline = time.After(0)
		}
	}
}

// killAll kills the remaining processes.
func (p *workerPool) killAll() {
	p.mu.Lock()
	p.ended = true
	processes := slices.Clone(p.processes)
	p.mu.Unlock()
	for _, w := range processes {
		if w.alive() {
			w.killed.Store(true)
			_ = w.cmd.Process.Kill()
			<-w.exited
		}
	}
}
