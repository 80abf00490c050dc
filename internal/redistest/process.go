package redistest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// binary finds the redis-server to run.
func binary() (string, error) {
	name := os.Getenv("HOLDFAST_REDIS_SERVER")
	if name == "" {
		name = "redis-server"
	}
	path, err := exec.LookPath(name)
	if err != nil {
		return "", fmt.Errorf("redistest: run \"apt-get install redis-server\", or set HOLDFAST_REDIS_SERVER to its path: %w", err)
	}
	return path, nil
}

// versionText is the output of redis-server --version.
var versionText = sync.OnceValues(func() (string, error) {
	path, err := binary()
	if err != nil {
		return "", err
	}
	text, err := exec.Command(path, "--version").Output()
	if err != nil {
		return "", fmt.Errorf("redistest: %s --version: %w", path, err)
	}
	return string(text), nil
})

// version returns the server's major and minor version.
func version() ([2]int, error) {
	text, err := versionText()
	if err != nil {
		return [2]int{}, err
	}
	return parseVersion(text)
}

func isValkey() bool {
	text, _ := versionText()
	return strings.HasPrefix(text, "Valkey")
}

// NeedRedis skips a test on a server older than this version. missing names the feature
// that older servers lack.
func NeedRedis(t testing.TB, major, minor int, missing string) {
	t.Helper()
	NeedServer(t)
	v, err := version()
	if err != nil {
		t.Fatal(err)
	}
	if v[0] < major || v[0] == major && v[1] < minor {
		t.Skipf("Redis %d.%d, this needs %d.%d: %s", v[0], v[1], major, minor, missing)
	}
}

var versionPattern = regexp.MustCompile(`\bv=(\d+)\.(\d+)\.`)

func parseVersion(text string) ([2]int, error) {
	found := versionPattern.FindStringSubmatch(text)
	if found == nil {
		return [2]int{}, fmt.Errorf("redistest: no version in %q", text)
	}
	major, err := strconv.Atoi(found[1])
	if err != nil {
		return [2]int{}, err
	}
	minor, err := strconv.Atoi(found[2])
	return [2]int{major, minor}, err
}

// A process is one run of a server.
type process struct {
	cmd   *exec.Cmd
	ended chan struct{} // closed once it has exited and been reaped
}

// startProcess runs a program in dir, with env added to this process's environment. Its
// output is appended to dir's redis.log.
func startProcess(path, dir string, env, args []string) (*process, error) {
	log, err := os.OpenFile(filepath.Join(dir, "redis.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()

	cmd := exec.Command(path, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, log, log
	cmd.Env = append(cmd.Environ(), env...)
	cmd.SysProcAttr = DieWithParent()
	p := &process{cmd: cmd, ended: make(chan struct{})}
	started := make(chan error)
	go p.run(started) // ends with the process, which Close kills
	if err := <-started; err != nil {
		return nil, fmt.Errorf("redistest: %w", err)
	}
	return p, nil
}

// run forks the process and waits for it on the same thread. The thread stays locked, so
// it cannot exit before the process does.
func (p *process) run(started chan<- error) {
	runtime.LockOSThread()
	err := p.cmd.Start()
	started <- err
	if err != nil {
		return
	}
	_ = p.cmd.Wait() // the exit status of a killed server is irrelevant
	close(p.ended)
}

func (p *process) pid() int { return p.cmd.Process.Pid }

func (p *process) running() bool {
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill() // fails only if it has already exited
	<-p.ended
}

// terminate sends SIGTERM, and kills the process if it has not exited within limit.
func (p *process) terminate(limit time.Duration) {
	_ = p.cmd.Process.Signal(syscall.SIGTERM)
	_ = p.cmd.Process.Signal(syscall.SIGCONT) // a paused process handles SIGTERM only once it resumes
	select {
	case <-p.ended:
	case <-time.After(limit):
		p.kill()
	}
}

// pause suspends the process. See [Stop].
func (p *process) pause() error { return Stop(p.pid()) }

// Stop suspends a process with SIGSTOP. The signal is asynchronous, so Stop waits until
// all threads of the process have stopped.
//
// The process needs its own process group. If the shell that started the test exits, the
// test's group is orphaned, and if it has a stopped member, all get SIGHUP and SIGCONT.
func Stop(pid int) error {
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), HangTimeout)
	defer cancel()
	return poll(ctx, func() error {
		if !Stopped(pid) {
			return errors.New("still running after SIGSTOP")
		}
		return nil
	})
}
