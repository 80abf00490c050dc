package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// showRedisLog is the environment variable that makes the command print go-redis's log,
// which it normally discards.
const showRedisLog = "HOLDFAST_TEST_REDIS_LOG"

type redisLog struct{}

func (redisLog) Printf(_ context.Context, format string, args ...any) {
	fmt.Fprintf(os.Stderr, "go-redis: "+format+"\n", args...)
}

func init() {
	if os.Getenv(showRedisLog) != "" {
		cobra.OnInitialize(func() { redis.SetLogger(redisLog{}) })
	}
}

// documentedClusterUsers returns the commands of docs/security.md that create locker, with
// every lock type and option, and oncall.
func documentedClusterUsers(t *testing.T) (commands []string) {
	t.Helper()
	text, err := os.ReadFile("../../docs/security.md")
	if err != nil {
		t.Fatal(err)
	}
	// The rule for a cluster follows that for a single server, and resets the user.
	commands = regexp.MustCompile(`(?m)^ACL SETUSER (locker|oncall) .*$`).FindAllString(string(text), -1)
	for _, addition := range []string{"+cluster|slots", "+set +incrby +zremrangebyscore"} {
		if !strings.Contains(string(text), "`"+addition+"`") {
			t.Fatalf("docs/security.md no longer tells oncall to add %s", addition)
		}
		commands = append(commands, "ACL SETUSER oncall "+addition)
	}
	return commands
}

// takeRefusals returns how often the cluster has refused each command, key or channel since
// the last call.
func takeRefusals(t *testing.T, c *redistest.Cluster) map[string]int64 {
	t.Helper()
	counts := map[string]int64{}
	for _, node := range c.Nodes {
		entries, err := node.Client(t).ACLLog(t.Context(), 100).Result()
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			counts[e.Object] += e.Count
		}
		mustDo(t, node, "ACL LOG RESET")
	}
	return counts
}

// A command may try something optional once. A repeated refusal costs round trips, and
// hides real denials in ACL LOG.
func TestTheDocumentedUsersRunEveryCommandOnAClusterInSilence(t *testing.T) {
	t.Parallel()
	c := redistest.StartCluster(t, 2, 1)
	for _, command := range documentedClusterUsers(t) {
		for _, node := range c.Nodes {
			mustDo(t, node, command)
		}
	}
	rdb := c.Client(t)
	app := newClient(t, rdb, "billing-7", holdfast.WithNameMapper(func(name string) string { return "shop:" + name }))
	lock(t, app.RLock("orders"))
	lock(t, app.FairLock("tickets"))
	lock(t, app.ReadWriteLock("prices").WriteLock())
	seedLimiter(t, rdb, "shop:api")
	seedCycle(t, rdb, "shop-1", "stuck", "")

	start := func(t *testing.T, out *os.File, user, query, line string) *clitest.Program {
		env := []string{showRedisLog + "=1", "HOLDFAST_PREFIX=shop:", "REDIS_URL=" + user + ":CHANGE-ME@" + c.Nodes[0].Addr() + query}
		return startOnWithEnv(t, out, env, strings.Fields(line)...)
	}
	wantSilence := func(p *clitest.Program, line string, status int) {
		t.Helper()
		got := p.Status(redistest.HangTimeout)
		want(t, line, got, status, p.Stderr.String())
		// go-redis may also log that the exit has closed a connection while it reloaded the slots.
		if regexp.MustCompile(`go-redis: .*(NOPERM|command info)`).MatchString(p.Stderr.String()) {
			t.Errorf("%s: got\n%s\nwant no refusal in the log of go-redis", line, &p.Stderr)
		}
		for object, n := range takeRefusals(t, c) {
			if n > 1 {
				t.Errorf("%s: got %d refusals of %s, want at most 1", line, n, object)
			}
		}
	}
	for _, row := range []struct {
		user, query, line string
		status            int
	}{
		{"locker", "", "check", cli.ExitOK},
		{"locker", "", "check --kind fair --replica-acks 1", cli.ExitOK},
		{"locker", "", "run a -- true", cli.ExitOK},
		{"locker", "", "run a b c --kind fair -- true", cli.ExitOK},
		{"locker", "", "run d --kind fenced --value v -- true", cli.ExitOK},
		{"locker", "", "run orders --wait 1s -- true", cli.ExitBusy},
		{"locker", "", "run gpu --kind semaphore --permits 2 -- true", cli.ExitOK},
		{"locker", "?route_randomly=true", "run gpu --kind semaphore --permits 2 -- true", cli.ExitOK},
		{"oncall", "", "ls", cli.ExitOK},
		{"oncall", "", "show orders tickets prices api", cli.ExitOK},
		{"oncall", "", "deadlocks --no-prefix", cli.ExitDeadlock},
		{"oncall", "", "deadlocks --possible", cli.ExitOK},
		{"oncall", "", "wait orders --timeout 1s", cli.ExitBusy},
		{"oncall", "", "resize gpu --kind semaphore --permits 3", cli.ExitOK},
		{"oncall", "", "unlock tickets --yes", cli.ExitOK},
		{"oncall", "", "unlock prices --yes --whoever", cli.ExitOK},
	} {
		wantSilence(start(t, clitest.OutputFile(t), row.user, row.query, row.line), row.line+row.query, row.status)
	}

	master, slave := clitest.OpenTerminal(t, 120, 30)
	screen, read := &clitest.Transcript{}, make(chan struct{})
	go func() { // returns once the program has exited and the test has closed slave
		defer close(read)
		_, _ = io.Copy(screen, master)
	}()
	top := start(t, slave, "oncall", "", "top")
	redistest.Eventually(t, redistest.HangTimeout, "top shows the lock", func() bool { return strings.Contains(screen.Text(), "orders") })
	if _, err := io.WriteString(master, "q"); err != nil {
		t.Fatal(err)
	}
	wantSilence(top, "top", cli.ExitOK)
	_ = slave.Close()
	<-read
}
