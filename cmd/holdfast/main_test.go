package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/connection"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/demo"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

func TestMain(m *testing.M) {
	clitest.Main(m, func(args []string) int { return run(args, os.Stdout, os.Stderr) })
}

func TestCommandsAndMisuse(t *testing.T) {
	for _, c := range []struct {
		name   string
		args   string
		status int
		stdout string
		stderr string
	}{
		{"alone", "", cli.ExitOK, "holdfast demo", ""},
		{"help", "-h", cli.ExitOK, "holdfast demo", ""},
		{"help of the demo", "demo -h", cli.ExitOK, "--redis URL", ""},
		{"help of a command under a lock", "run -h", cli.ExitOK, "(SIGSTOP)", ""},
		{"version", "version", cli.ExitOK, "holdfast ", ""},
		{"unknown command", "dmeo", cli.ExitUsage, "", `unknown command "dmeo"`},
		{"unknown flag", "demo --plian", cli.ExitUsage, "", "-plian"},
		{"an argument too many", "demo redis://localhost", cli.ExitUsage, "", `takes no arguments, got "redis://localhost"`},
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

// clientInfoDelay is the watchdog timeout of the test clients, and how long they hold a
// lock before they publish client info.
const clientInfoDelay = 3 * time.Second

// runCLI runs the command against url and waits for it to exit.
func runCLI(t *testing.T, url string, args ...string) (status int, stdout, stderr string) {
	t.Helper()
	p := clitest.Start(t, append(args[:1:1], append([]string{"--redis", url}, args[1:]...)...)...)
	status = p.Status(30 * time.Second)
	return status, p.Output(), p.Stderr.String()
}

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
	c, err := holdfast.New(rdb, append(opts, holdfast.WithClientID(id), holdfast.WithWatchdogTimeout(clientInfoDelay))...)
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

// plantLock writes a lock that another owner holds for longer than any test.
func plantLock(t *testing.T, s *redistest.Server, name string) {
	t.Helper()
	const plant = `redis.call('HSET', KEYS[1], 'billing-7:1', 1) return redis.call('EXPIRE', KEYS[1], 600)`
	if err := s.Do(t.Context(), "EVAL", plant, 1, name).Err(); err != nil {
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

// On each kind of deployment, the CLI shows the holder, its age and the waiters, and
// releases the lock from that holder.
func TestTheFourQuestions(t *testing.T) {
	t.Parallel()
	topologies := map[string]string{"single": "a master with no replicas", "sentinel": "a master with 1 replica", "cluster": "3 shards with no replicas"}
	for name, connect := range deployments {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url, rdb := connect(t)
			billing, shop := newClient(t, rdb, "billing-7", holdfast.WithClientInfo("billing, eu-1")), newClient(t, rdb, "shop-1")
			hold, fair := lock(t, billing.RLock("orders:42")), lock(t, billing.FairLock("stock"))
			next := startWaiter(t, shop.RLock("orders:42"))
			startWaiter(t, shop.FairLock("stock"))
			redistest.Eventually(t, 20*time.Second, "both clients tell who they are", func() bool {
				told := rdb.HGet(t.Context(), "holdfast_client:billing-7", "holds").Val() + rdb.HGet(t.Context(), "holdfast_client:shop-1", "waits").Val()
				return strings.Count(told, `"lock"`) == 4
			})

			status, out, _ := runCLI(t, url, "ls", "orders:*")
			want(t, "ls", status, cli.ExitOK, out, "NAME ", "orders:42 ", "billing, eu-1 ")
			if strings.Contains(out, "stock") {
				t.Errorf("ls of a pattern: got\n%s", out)
			}
			status, out, _ = runCLI(t, url, "show", "orders:42", "stock")
			want(t, "show", status, cli.ExitOK, out, "billing, eu-1 on ", hold.Owner(), fair.Owner(), "since ", "renewed ", "waiters  1", ", waiting for ")

			var statuses []lockStatus
			status, out, _ = runCLI(t, url, "show", "-o", "json", "stock")
			if err := json.Unmarshal([]byte(out), &statuses); err != nil || status != cli.ExitOK {
				t.Fatalf("json: got %d, %v:\n%s", status, err, out)
			}
			if s := statuses[0]; s.Kind != "fair" || s.Holders[0].Client.Name != "billing, eu-1" || *s.Holders[0].HeldMS < 3000 || len(s.Waiting) != 1 || s.Waiting[0].Client.ID != "shop-1" || *s.Waiting[0].WaitsMS < 3000 {
				t.Errorf("json: got %+v", s)
			}

			status, _, stderr := runCLI(t, url, "unlock", "orders:42", "--owner", "shop-1:1")
			want(t, "unlock of another owner", status, cli.ExitOtherOwner, stderr, hold.Owner())
			status, _, stderr = runCLI(t, url, "unlock", "orders:42")
			want(t, "unlock where nobody can be asked", status, cli.ExitUsage, stderr, "--owner")
			status, _, stderr = runCLI(t, url, "unlock", "orders:42", "--owner", hold.Owner())
			want(t, "unlock", status, cli.ExitOK, stderr, "orders:42 was released (holder: billing, eu-1 ")
			select {
			case h := <-next:
				defer h.Unlock(context.Background())
			case <-time.After(10 * time.Second):
				t.Fatal("the waiter was not woken")
			}
			if <-hold.Done(); !errors.Is(hold.Err(), holdfast.ErrLost) {
				t.Errorf("the holder: got %v, want ErrLost", hold.Err())
			}
			status, _, stderr = runCLI(t, url, "unlock", "orders:42", "--owner", hold.Owner())
			want(t, "unlock once more", status, cli.ExitOtherOwner, stderr, "shop-1:")
			status, _, stderr = runCLI(t, url, "unlock", "nothing", "--yes")
			want(t, "unlock of a free lock", status, cli.ExitFree, stderr, `"nothing" is free`)
			status, out, _ = runCLI(t, url, "show", "nothing")
			want(t, "show of a free lock", status, cli.ExitFree, out, "nothing  free")
			status, _, stderr = runCLI(t, url, "wait", "stock", "--timeout", "3s") // includes the time to connect
			want(t, "wait", status, cli.ExitBusy, stderr, "still held after 3s")
			status, _, stderr = runCLI(t, url, "wait", "nothing")
			want(t, "wait for a free lock", status, cli.ExitOK, stderr)
			status, _, stderr = runCLI(t, url, "check", "--kind", "fair")
			want(t, "check", status, cli.ExitOK, stderr, "no problems", topologies[name])
			status, _, stderr = runCLI(t, url, "run", "stock", "--kind", "fair", "--no-wait", "--", "true")
			want(t, "run under a lock that another owner has", status, cli.ExitBusy, stderr)
			status, out, stderr = runCLI(t, url, "run", "nothing", "--wait", "20s", "--", "echo", "it ran")
			want(t, "run", status, cli.ExitOK, out+stderr, "it ran\n")

			d, err := (&options{Flags: connection.Flags{URL: url}, stderr: io.Discard}).connect(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			defer d.rdb.Close()
			top := newTop(d, "*")
			top.update(top.readSnapshot(t.Context()))
			if s := top.statuses[0]; top.err != nil || len(top.statuses) != 2 || s.Name != "stock" || s.longestWait() < 3000 {
				t.Errorf("top: got %+v, %v, want two locks, and first the one that somebody waits for", top.statuses, top.err)
			}
		})
	}
}

// The ACL rule in docs/security.md is sufficient to inspect and release locks.
func TestRightsOfAnOperator(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../docs/security.md")
	if err != nil {
		t.Fatal(err)
	}
	rule := regexp.MustCompile(`(?m)^ACL SETUSER oncall .*$`).FindString(string(text))
	s := redistest.Start(t)
	var words []any
	for _, word := range strings.Fields(rule) {
		words = append(words, word)
	}
	if err := s.Do(t.Context(), words...).Err(); err != nil {
		t.Fatalf("%q: %v", rule, err)
	}
	hold := lock(t, newClient(t, s.Client(t), "billing-7").RLock("orders:42"))
	url := "redis://oncall:CHANGE-ME@" + s.Addr()
	for _, args := range [][]string{{"ls"}, {"show", "orders:42"}, {"deadlocks"}, {"deadlocks", "orders:42"}, {"wait", "stock"}, {"unlock", "orders:42", "--owner", hold.Owner()}} {
		status, out, stderr := runCLI(t, url, args...)
		want(t, fmt.Sprint(args), status, cli.ExitOK, out+stderr)
	}
	prices := newClient(t, s.Client(t), "billing-8").ReadWriteLock("prices")
	lock(t, prices.ReadLock())
	writes := lock(t, newClient(t, s.Client(t), "billing-9").ReadWriteLock("stock").WriteLock())
	reads := lock(t, prices.ReadLock())
	for name, owner := range map[string]string{"prices": reads.Owner(), "stock": writes.Owner()} {
		status, out, stderr := runCLI(t, url, "unlock", name, "--owner", owner)
		want(t, "unlock "+name, status, cli.ExitOK, out+stderr)
	}
	if log, err := s.Do(t.Context(), "ACL", "LOG").Slice(); err != nil || len(log) > 0 {
		t.Errorf("ACL LOG: got %v, %v", log, err)
	}
}
