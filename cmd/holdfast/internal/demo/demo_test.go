package demo

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/connection"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/loopback"
)

// demoTimeout limits a whole run, allowing for tests that run in parallel.
const demoTimeout = 2 * time.Minute

// The demo with no flags, as a new user runs it. It narrates the scenarios, and its
// summary has violations only without the lock. It exits with 0, writes no escape
// sequences to a file, and leaves no process behind.
func TestDemoRunsAllScenariosOnAnEmbeddedServer(t *testing.T) {
	t.Parallel()
	p := start(t, "demo")
	if got := p.Status(demoTimeout); got != cli.ExitOK {
		t.Errorf("exit status: got %d, want 0; stderr %s", got, &p.Stderr)
	}
	out := p.Output()
	p.WantIn("stdout", out,
		"\nbaseline: without a lock\n", "\nscenario 1 of 5: contention\n", "scenario 5 of 5",
		"unlocked (waited ", "watchdog renewed worker-2's lease",
		"killed worker-3 (pid ", "with SIGKILL", "after the kill",
		"calling ForceUnlock while worker-4 holds the lock", "worker-4 detected the loss after", "(holdfast: hold lost)")
	_, summary, _ := strings.Cut(out, "\nSummary\n")
	for _, line := range []string{
		`without a lock  [1-9]\d* mutual exclusion violations? in one second`,
		`with the lock   no violations in [1-9]\d+ acquisitions by 5 processes`,
		`handoff         the lock passed to a waiting worker [1-9]\d* time`,
		`fairness        a new request overtook a waiting worker \d+ time`,
		`lease renewal   a \d+\.\d+ s job kept its 3\.00 s lease through [1-9]\d* renewal`,
		`holder crash    worker-3 was killed with \d+\.\d+ s of its lease left`,
		`force-unlock    worker-\d got the lock after .* worker-4 detected`,
		`go mod edit -require github.com/holdfast-go/holdfast@v0.0.0`,
	} {
		if !regexp.MustCompile(`(?m)^  ` + line).MatchString(summary) {
			t.Errorf("the summary: got\n%s\nwant a line %s", summary, line)
		}
	}
	if strings.Contains(out, "\x1b") {
		t.Errorf("escape sequences in plain output:\n%q", out)
	}
	p.wantGone()
}

// The demo finds no violations, and leaves no key or process behind. The password is not
// in its output, or in the workers' arguments or environment.
func TestDemoOnRealServerLeavesNoKey(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t, "--requirepass", "s3cret")
	rdb := s.Client(t, func(o *redis.Options) { o.Password = "s3cret" })
	p := start(t, "demo", "--plain", "--redis", "redis://:s3cret@"+s.Addr()+"/0")
	p.waitFor("scenario 2 of 5")
	p.wantHidden("s3cret")
	if got := p.Status(demoTimeout); got != cli.ExitOK {
		t.Errorf("exit status: got %d, want 0; stderr %s", got, &p.Stderr)
	}
	p.WantIn("stdout", p.Output(), "with the lock   no violations in ", "redis://***@"+s.Addr())
	if strings.Contains(p.Output()+p.Stderr.String(), "s3cret") {
		t.Errorf("the password is in the output:\n%s", p.Output())
	}
	wantNoKeys(t, rdb)
	p.wantGone()
}

// Given one node, the demo detects the cluster and finds no violations. It leaves no
// process behind, and no key on any node.
func TestDemoOnClusterLeavesNoKey(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	c := redistest.StartCluster(t, 3, 0)
	p := start(t, "demo", "--plain", "--redis", "redis://"+c.Nodes[1].Addr())
	if got := p.Status(demoTimeout); got != cli.ExitOK {
		t.Errorf("exit status: got %d, want 0; stderr %s", got, &p.Stderr)
	}
	p.WantIn("stdout", p.Output(), "(cluster)", "with the lock   no violations in ")
	for _, node := range c.Nodes {
		wantNoKeys(t, node.Client(t))
	}
	p.wantGone()
}

func wantNoKeys(t *testing.T, rdb *redis.Client) {
	t.Helper()
	keys, err := rdb.Keys(context.Background(), "*").Result()
	if err != nil || len(keys) > 0 {
		t.Errorf("keys: got %q, %v, want none", keys, err)
	}
}

// The occupancy check is useful only if it detects a lock that admits two workers. With
// --without-lock, the demo reports a broken lock and exits with 1.
func TestViolationsAreDetectedWithoutLock(t *testing.T) {
	t.Parallel()
	p := start(t, "demo", "--without-lock")
	if got := p.Status(demoTimeout); got != cli.ExitFailure {
		t.Errorf("exit status: got %d, want 1", got)
	}
	if found := regexp.MustCompile(`with the lock   THE LOCK IS BROKEN: [1-9]\d* violation`).FindString(p.Output()); found == "" {
		t.Errorf("got\n%s\nwant it counted", p.Output())
	}
}

// After SIGINT or SIGTERM, the demo prints "interrupted", exits with 130, and leaves no
// process or key behind.
func TestInterruptStopsDemo(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		signal syscall.Signal
	}{{"Ctrl-C", syscall.SIGINT}, {"terminate", syscall.SIGTERM}} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := redistest.Start(t)
			p := start(t, "demo", "--redis", "redis://"+s.Addr())
			p.waitFor("scenario 2 of 5")
			p.Signal(c.signal)
			if got := p.Status(20 * time.Second); got != cli.ExitInterrupted {
				t.Errorf("exit status: got %d, want 130", got)
			}
			if got, want := p.Stderr.String(), "holdfast: interrupted\n"; got != want {
				t.Errorf("stderr: got %q, want %q", got, want)
			}
			p.wantGone()
			wantNoKeys(t, s.Client(t))
		})
	}
}

func TestWorkersDieWithTheirParent(t *testing.T) {
	t.Parallel()
	p := start(t, "demo")
	p.waitFor("scenario 2 of 5")
	if len(p.processes()) < 2 {
		t.Fatalf("processes: got %v, want a parent and its workers", p.processes())
	}
	p.Signal(syscall.SIGKILL)
	p.Status(20 * time.Second)
	redistest.Eventually(t, 10*time.Second, "the workers are gone", func() bool { return len(p.processes()) == 0 })
}

func TestDemoReportsAnUnreachableServerWithoutItsPassword(t *testing.T) {
	t.Parallel()
	unresponsive, err := net.Listen("tcp", "127.0.0.1:0") // accepts connections and never replies
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unresponsive.Close() }) // after the parallel subtests
	unused, err := loopback.Hold()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(unused.Close)
	closed := unused.Addr()
	withoutTLS := redistest.Start(t)

	for _, c := range []struct{ name, url, named string }{
		{"refuses", "redis://me:s3cret@" + closed + "/1", "redis://***@" + closed + "/1"},
		{"refuses, cluster", "redis://me:s3cret@" + closed + "," + closed, "redis://***@" + closed + "," + closed},
		{"hangs", "redis://:s3cret@" + unresponsive.Addr().String(), "redis://***@" + unresponsive.Addr().String()},
		{"TLS to a server without TLS", "rediss://:s3cret@" + withoutTLS.Addr(), "if the server does not support TLS, use redis://"},
		{"invalid URL", "redis://:s3cret@lo calhost", "redis://***@lo ***"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			p := start(t, "demo", "--redis", c.url)
			if got := p.Status(30 * time.Second); got != cli.ExitFailure {
				t.Errorf("exit status: got %d, want 1", got)
			}
			p.WantIn("stderr", p.Stderr.String(), c.named)
			if strings.Contains(p.Output()+p.Stderr.String(), "s3cret") {
				t.Errorf("the password is in %q, %q", p.Output(), &p.Stderr)
			}
		})
	}
}

// Stopping the pool while a worker holds the lock removes the lock and the occupancy set.
// The pool runs in the test process, so that goleak checks its goroutines.
func TestWorkerPoolLeavesNothingBehind(t *testing.T) {
	s, err := startEmbedded()
	if err != nil {
		t.Fatal(err)
	}
	defer s.stop()
	c, err := startWorkers(workerNames[:2], workerConfig{URL: s.URL, Prefix: "x:", Lease: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	seen := 0
	for seen < 2 {
		if e := <-c.events; e.Kind != eventReady {
			t.Fatalf("got %+v, want ready", e)
		}
		seen++
	}
	_ = writeLine(c.processes[0].stdin, job{Hold: holdIndefinitely, Times: 1})
	for (<-c.events).Kind != eventEntered { // skip eventWaiting
	}
	c.stop()
	rdb, err := connection.Dial(s.URL, false)
	if err != nil {
		t.Fatal(err)
	}
	defer rdb.Close()
	if n := rdb.Exists(context.Background(), "x:"+lockName, "x:inside").Val(); n != 0 {
		t.Errorf("keys after the workers stopped: got %d, want 0", n)
	}
}

func (p *program) waitFor(text string) {
	p.t.Helper()
	redistest.Eventually(p.t, demoTimeout, text, func() bool { return strings.Contains(p.Output(), text) })
}

// processes returns the PIDs of the live demo and its workers, identified by a marker in
// their environment.
func (p *program) processes() (found []string) {
	p.t.Helper()
	if runtime.GOOS != "linux" {
		redistest.SkipMissing(p.t, "Linux, to list processes in /proc")
	}
	all, err := filepath.Glob("/proc/[0-9]*/environ")
	if err != nil || len(all) == 0 {
		p.t.Fatalf("/proc: got %v, %v", all, err)
	}
	for _, file := range all {
		text, err := os.ReadFile(file) // empty if the process has just exited
		if err == nil && strings.Contains(string(text), p.Mark) {
			found = append(found, filepath.Base(filepath.Dir(file)))
		}
	}
	return found
}

func (p *program) wantGone() {
	p.t.Helper()
	if left := p.processes(); len(left) > 0 {
		p.t.Errorf("processes left: got %v, want none", left)
	}
}

// wantHidden checks that secret is in no worker's arguments, which every user on the
// machine can read, or environment. The parent's arguments are the user's choice.
func (p *program) wantHidden(secret string) {
	p.t.Helper()
	workers := 0
	for _, pid := range p.processes() {
		args, _ := os.ReadFile("/proc/" + pid + "/cmdline")
		if !strings.Contains(string(args), WorkerCommand) {
			continue
		}
		workers++
		environ, _ := os.ReadFile("/proc/" + pid + "/environ")
		if strings.Contains(string(args)+string(environ), secret) {
			p.t.Errorf("the password is visible in worker %s: %q", pid, args)
		}
	}
	if workers == 0 {
		p.t.Error("got no workers to check, want some")
	}
}

func TestDemoRejectsInvalidFlags(t *testing.T) {
	for _, c := range []struct {
		name   string
		args   string
		stderr string
	}{
		{"unknown lock type", "demo --kind spin", `--kind must be one of rlock, fair, multi, red, rw, semaphore, got "spin"`},
		{"a quorum on one server", "demo --kind red --redis redis://localhost", "--kind red uses embedded servers"},
		{"a cluster without a URL", "demo --cluster", "--cluster requires --redis"},
		{"a worker without a parent", WorkerCommand, `is internal; run "holdfast demo" instead`},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := start(t, strings.Fields(c.args)...)
			if got := p.Status(20 * time.Second); got != cli.ExitUsage {
				t.Errorf("exit status: got %d, want %d", got, cli.ExitUsage)
			}
			p.WantIn("stderr", p.Stderr.String(), c.stderr)
		})
	}
}
