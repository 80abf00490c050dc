package interop

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"
)

// redissonVersion is the version that the agent is compiled against, and that most tests
// use.
const redissonVersion = "4.8.0"

// An agent is a child process that serves requests: the Java agent, or this test binary
// (see startGoChild). It is safe for concurrent use.
type agent struct {
	cmd   *exec.Cmd
	in    io.WriteCloser
	log   string        // path of the file that receives its standard error
	ended chan struct{} // closed when the process has exited

	mu      sync.Mutex
	lastID  int64
	waiting map[int64]chan reply
}

// A request is one line of the agent's input; see Request.java.
type request struct {
	ID            int64          `json:"id"`
	Op            string         `json:"op"`
	Client        string         `json:"client,omitempty"`
	Worker        string         `json:"worker,omitempty"`
	Kind          string         `json:"kind,omitempty"`
	Names         []string       `json:"names,omitempty"`
	Clients       []string       `json:"clients,omitempty"`
	WaitMillis    int64          `json:"waitMillis,omitempty"`
	LeaseMillis   int64          `json:"leaseMillis,omitempty"`
	Permits       int            `json:"permits,omitempty"` // or a latch's count, or a rate
	PerClient     bool           `json:"perClient,omitempty"`
	KeepAlive     int64          `json:"keepAliveMillis,omitempty"`
	KeepState     bool           `json:"keepState,omitempty"`
	IDs           []string       `json:"ids,omitempty"`
	Interruptible bool           `json:"interruptible,omitempty"`
	Cluster       bool           `json:"cluster,omitempty"`
	Addresses     []string       `json:"addresses,omitempty"`
	Watchdog      int64          `json:"watchdogMillis,omitempty"`
	FairWait      int64          `json:"fairWaitMillis,omitempty"`
	Prefix        string         `json:"prefix,omitempty"`
	Millis        int64          `json:"millis,omitempty"`
	Seed          int64          `json:"seed,omitempty"`
	Targets       []stressTarget `json:"targets,omitempty"`
}

// A reply is one line of the agent's output; see Reply.java.
type reply struct {
	ID      int64           `json:"id"`
	Value   json.RawMessage `json:"value"`
	Error   string          `json:"error"`
	Message string          `json:"message"`
	Start   int64           `json:"start"`
	End     int64           `json:"end"`
	Thread  int64           `json:"thread"`
}

// A javaError is an exception that the agent caught.
type javaError struct{ class, message string }

func (e *javaError) Error() string { return e.class + ": " + e.message }

var errAgentExited = errors.New("the agent has exited")

// startAgent starts the Java agent with the given Redisson version and JVM options.
func startAgent(version string, options ...string) (*agent, error) {
	libraries := filepath.Join("agent", "target", "lib-"+version)
	if _, err := os.Stat(libraries); err != nil {
		return nil, fmt.Errorf(`the Java agent is not built: run "make interop": %w`, err)
	}
	args := append([]string{
		"-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto",
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dorg.slf4j.simpleLogger.showDateTime=true",
		"-Dorg.slf4j.simpleLogger.log.org.redisson.Redisson=off", // it logs a deprecation warning for every RedLock
	}, options...)
	args = append(args, "-cp", filepath.Join("agent", "target", "agent.jar")+":"+filepath.Join(libraries, "*"), "holdfast.interop.Agent")
	return launchAgent(exec.Command("java", args...))
}

// launchAgent runs a command that serves requests.
func launchAgent(cmd *exec.Cmd) (*agent, error) {
	log, err := os.CreateTemp("", "interop-agent-*.log")
	if err != nil {
		return nil, err
	}
	defer log.Close()
	a := &agent{
		cmd: cmd, log: log.Name(),
		ended: make(chan struct{}), waiting: map[int64]chan reply{},
	}
	a.cmd.Stderr = log
	out, err := a.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if a.in, err = a.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	if err := a.cmd.Start(); err != nil {
		return nil, fmt.Errorf("start the agent: %w", err)
	}
	go a.listen(out) // returns when the process exits
	return a, nil
}

// listen passes each reply to its caller, until the process exits.
func (a *agent) listen(out io.Reader) {
	lines := bufio.NewReader(out)
	for {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			break
		}
		var r reply
		if err := json.Unmarshal(line, &r); err != nil {
			fmt.Fprintf(os.Stderr, "invalid reply %q from the agent: %v\n", line, err)
			continue
		}
		a.mu.Lock()
		caller := a.waiting[r.ID]
		delete(a.waiting, r.ID)
		a.mu.Unlock()
		if caller != nil {
			caller <- r
		}
	}
	_ = a.cmd.Wait() // fails if the process was killed
	close(a.ended)
}

// send sends a request and returns the channel that receives its reply.
func (a *agent) send(r request) <-chan reply {
	replied := make(chan reply, 1)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.lastID++
	r.ID = a.lastID
	a.waiting[r.ID] = replied
	line, err := json.Marshal(r)
	if err != nil {
		panic(err) // a request contains only strings and numbers
	}
	_, _ = a.in.Write(append(line, '\n')) // if the pipe is broken, callers see that ended is closed
	return replied
}

// call sends a request and waits for its reply.
func (a *agent) call(r request) (reply, error) {
	select {
	case got := <-a.send(r):
		if got.Error != "" {
			return got, &javaError{got.Error, got.Message}
		}
		return got, nil
	case <-a.ended:
		return reply{}, errAgentExited
	}
}

// redisson returns the agent's Redisson version.
func (a *agent) redisson() (string, error) {
	r, err := a.call(request{Op: "version"})
	if err != nil {
		return "", err
	}
	return strconv.Unquote(string(r.Value))
}

// kill sends SIGKILL and waits until the process has exited.
func (a *agent) kill() {
	_ = a.cmd.Process.Kill() // fails only if it has already exited
	<-a.ended
	_ = os.Remove(a.log)
}

// close closes the agent's input, which makes it exit without releasing anything.
func (a *agent) close() {
	_ = a.in.Close()
	select {
	case <-a.ended:
		_ = os.Remove(a.log)
	case <-time.After(5 * time.Second):
		a.kill()
	}
}

// tail returns the last 30 lines of the agent's log.
func (a *agent) tail() string {
	text, _ := os.ReadFile(a.log)
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return strings.Join(lines[max(0, len(lines)-30):], "\n")
}
