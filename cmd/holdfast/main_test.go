package main

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/demo"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

func TestMain(m *testing.M) {
	clitest.Main(m, func([]string) int { main(); return 0 })
}

func TestHelpVersionAndUsageErrorsHaveTheirExitStatus(t *testing.T) {
	for _, c := range []struct {
		name   string
		args   string
		status int
		stdout string
		stderr string
	}{
		{"no arguments", "", cli.ExitOK, "holdfast demo", ""},
		{"help", "-h", cli.ExitOK, "holdfast demo", ""},
		{"help of the demo", "demo -h", cli.ExitOK, "--redis URL", ""},
		{"help of run", "run -h", cli.ExitOK, "(SIGSTOP)", ""},
		{"version", "version", cli.ExitOK, "holdfast ", ""},
		{"unknown command", "dmeo", cli.ExitUsage, "", `unknown command "dmeo"`},
		{"unknown flag", "demo --plian", cli.ExitUsage, "", "-plian"},
		{"an extra argument", "demo redis://localhost", cli.ExitUsage, "", `takes no arguments, got "redis://localhost"`},
		{"a worker without a parent", demo.WorkerCommand, cli.ExitUsage, "", `"holdfast demo"`},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := clitest.Start(t, strings.Fields(c.args)...)
			if got := p.Status(20 * time.Second); got != c.status {
				t.Errorf("exit status: got %d, want %d", got, c.status)
			}
			p.WantIn("stdout", p.Output(), c.stdout)
			p.WantIn("stderr", p.Stderr.String(), c.stderr)
		})
	}
}

// earlyClientInfo is for tests that wait for client info. It sets the longest lease with
// which a client publishes its holds after the minimum delay of 3 seconds.
var earlyClientInfo = holdfast.WithWatchdogTimeout(9 * time.Second)

// runCLI runs the command against url and waits for it to exit.
func runCLI(t *testing.T, url string, args ...string) (status int, stdout, stderr string) {
	t.Helper()
	p := clitest.Start(t, append(args[:1:1], append([]string{"--redis", url}, args[1:]...)...)...)
	status = p.Status(30 * time.Second)
	return status, p.Output(), p.Stderr.String()
}

// startWithEnv starts the command with additional environment variables.
func startWithEnv(t *testing.T, env []string, args ...string) *clitest.Program {
	t.Helper()
	return startOnWithEnv(t, clitest.OutputFile(t), env, args...)
}

// startOnWithEnv is startWithEnv with out as the standard output.
func startOnWithEnv(t *testing.T, out *os.File, env []string, args ...string) *clitest.Program {
	t.Helper()
	cmd := exec.Command(os.Args[0], args...)
	cmd.Env = append(os.Environ(), env...)
	return clitest.StartCommand(t, out, cmd)
}

// want checks that a command exited with status, and that text contains all parts.
func want(t *testing.T, action string, got, status int, text string, parts ...string) {
	t.Helper()
	if got != status {
		t.Errorf("%s: got exit status %d, want %d; output:\n%s", action, got, status, text)
	}
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%s: got\n%s\nwant %q in it", action, text, part)
		}
	}
}

func newClient(t *testing.T, rdb redis.UniversalClient, id string, opts ...holdfast.Option) *holdfast.Client {
	t.Helper()
	c, err := holdfast.New(rdb, append(opts, holdfast.WithClientID(id))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func lock(t *testing.T, l holdfast.Lock) holdfast.Hold {
	t.Helper()
	h, err := l.Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// seedLock writes a lock that another owner holds for longer than any test.
func seedLock(t *testing.T, s *redistest.Server, name string) {
	t.Helper()
	const script = `redis.call('HSET', KEYS[1], 'billing-7:1000000000000001', 1) return redis.call('EXPIRE', KEYS[1], 600)`
	if err := s.Do(t.Context(), "EVAL", script, 1, name).Err(); err != nil {
		t.Fatal(err)
	}
}

// startWaiter starts a caller that waits until it gets the lock or the test ends.
func startWaiter(t *testing.T, l holdfast.Lock) <-chan holdfast.Hold {
	got := make(chan holdfast.Hold, 1)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { // ends with ctx
		defer close(done)
		if h, err := l.Lock(ctx); err == nil {
			got <- h
		}
	}()
	t.Cleanup(func() { cancel(); <-done })
	return got
}

// deployments start servers, and return their URL and a client.
var deployments = map[string]func(*testing.T) (string, redis.UniversalClient){
	"single": func(t *testing.T) (string, redis.UniversalClient) {
		s := redistest.Start(t)
		return "redis://" + s.Addr(), s.Client(t)
	},
	"sentinel": func(t *testing.T) (string, redis.UniversalClient) {
		s := redistest.StartSentinel(t, 1)
		return "redis://" + s.Addrs()[0] + "?master_name=" + s.Name, s.Client(t)
	},
	"cluster": func(t *testing.T) (string, redis.UniversalClient) {
		c := redistest.StartCluster(t, 3, 0)
		return "redis://" + c.Nodes[1].Addr(), c.Client(t)
	},
}
