package deadlock

import (
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/presence"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A process is a running worker. Its methods that send requests are safe for concurrent
// use.
type process struct {
	config
	t      *testing.T
	cmd    *exec.Cmd
	ended  chan struct{}
	killed atomic.Bool // by the test
	paused bool        // by the test; only the test's goroutine uses it

	mu      sync.Mutex
	in      *json.Encoder
	lastID  int
	pending map[int]*call // nil once the worker has ended
	reads   map[keyRead]int
}

// A call is a request to a process. If it has acquired a lock, it also stands for the
// hold.
type call struct {
	process *process
	id      int
	done    chan struct{} // closed once the following fields are set
	reply
	at time.Time
}

// start runs a worker until the test ends.
func start(t *testing.T, c config) *process {
	t.Helper()
	program, err := os.Executable()
	check(t, err)
	configJSON, err := json.Marshal(c)
	check(t, err)
	cmd := exec.Command(program)
	cmd.Env = append(os.Environ(), workerVariable+"="+string(configJSON), "GORACE=halt_on_error=1")
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, redistest.DieWithParent()
	in, err := cmd.StdinPipe()
	check(t, err)
	out, err := cmd.StdoutPipe()
	check(t, err)
	p := &process{
		config: c, t: t, cmd: cmd, ended: make(chan struct{}),
		in: json.NewEncoder(in), pending: map[int]*call{}, reads: map[keyRead]int{},
	}
	started := make(chan error)
	go func() {
		// A paused worker cannot notice that the test has died, so it needs DieWithParent,
		// which is tied to this thread.
		runtime.LockOSThread()
		err := cmd.Start()
		if started <- err; err == nil {
			p.readReplies(out)
		}
	}()
	check(t, <-started)
	t.Cleanup(p.kill)
	return p
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// readReplies returns when the worker has ended.
func (p *process) readReplies(out io.Reader) {
	defer close(p.ended)
	for replies := json.NewDecoder(out); ; {
		var r reply
		if replies.Decode(&r) != nil {
			break
		}
		p.mu.Lock()
		if r.Read.Client != "" {
			p.reads[r.Read]++
		} else {
			p.pending[r.ID].finish(r)
			delete(p.pending, r.ID)
		}
		p.mu.Unlock()
	}
	if err := p.cmd.Wait(); p.cmd.ProcessState.Exited() || !p.killed.Load() {
		p.t.Errorf("%s: got %v, want it to run until it is killed", p.ID, err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.pending {
		c.finish(reply{Outcome: killed})
	}
	p.pending = nil
}

func (p *process) kill() {
	p.killed.Store(true)
	_ = p.cmd.Process.Kill() // fails only if it has ended
	<-p.ended
}

func (p *process) pause() {
	check(p.t, redistest.Stop(p.cmd.Process.Pid))
	p.paused = true
}

func (p *process) resume() {
	check(p.t, p.cmd.Process.Signal(syscall.SIGCONT))
	p.paused = false
}

// wantStillPaused ends the test if the test has paused p, but p is running.
func (p *process) wantStillPaused() {
	p.t.Helper()
	if p.paused && !redistest.Stopped(p.cmd.Process.Pid) {
		p.t.Fatalf("%s: got a process that was resumed from outside the test, want it stopped; a victim would not be false", p.ID)
	}
}

// walks returns how often p's detector has read waiting calls of the given clients.
func (p *process) walks(clients ...string) (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, client := range clients {
		n += p.reads[keyRead{Client: client, Calls: true}]
	}
	return n
}

// hasReadKeyOf reports whether p's detector has read the client key of client, with or
// without calls.
func (p *process) hasReadKeyOf(client string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reads[keyRead{Client: client}]+p.reads[keyRead{Client: client, Calls: true}] > 0
}

func (p *process) send(r request) *call {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastID++
	r.ID = p.lastID
	c := &call{process: p, id: r.ID, done: make(chan struct{})}
	if p.pending == nil {
		c.finish(reply{Outcome: killed})
	} else {
		p.pending[r.ID] = c
		_ = p.in.Encode(r) // if the worker has ended, readReplies finishes the call
	}
	return c
}

// hold acquires a lock that is free.
func (p *process) hold(l lock) *call {
	p.t.Helper()
	return p.send(request{Lock: l}).want(succeeded)
}

// nest starts to acquire l with the context of c's hold. A wait of 0 has no limit.
func (c *call) nest(l lock, wait time.Duration) *call {
	return c.process.send(request{Lock: l, Hold: c.id, Wait: wait})
}

func (c *call) unlock() *call { return c.process.send(request{Hold: c.id}) }

func (c *call) finish(r reply) {
	c.reply, c.at = r, time.Now()
	close(c.done)
}

func (c *call) returned() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// want waits until c returns, and ends the test if it has another outcome.
func (c *call) want(want outcome) *call {
	t := c.process.t
	t.Helper()
	redistest.Await(t, redistest.HangTimeout, c.process.ID+" replies: "+string(want), c.done)
	if c.Outcome != want {
		t.Fatalf("%s: got %q (%s), want %q", c.process.ID, c.Outcome, c.Error, want)
	}
	return c
}

// newReader returns a reader of the client keys that workers with this config write.
func newReader(t *testing.T, c config) presence.Reader {
	rdb := c.connect()
	t.Cleanup(func() { _ = rdb.Close() })
	return presence.Reader{Redis: rdb, Key: c.key}
}
