//go:build unix

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// startShell runs a shell script in which $RUN is "holdfast run", with s as the default
// server.
func startShell(t *testing.T, s *redistest.Server, script string, env ...string) *clitest.Program {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("sh", "-c", script)
	cmd.Dir, cmd.SysProcAttr = t.TempDir(), &syscall.SysProcAttr{Setsid: true}
	cmd.Env = append(append(os.Environ(), "RUN="+self+" run", "REDIS_URL="+s.Addr()), env...)
	p := clitest.StartCommand(t, clitest.OutputFile(t), cmd)
	t.Cleanup(func() {
		if t.Failed() { // the runs may be deadlocked
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		}
	})
	return p
}

// A run of a plain lock is nested in a run of a fenced lock. Its command sees the inner
// name and owner in the environment, and does not inherit the outer HOLDFAST_TOKEN.
func TestAnInnerRunDescribesOnlyItsOwnHold(t *testing.T) {
	t.Parallel()
	const show = `echo "$HOLDFAST_LOCK ${HOLDFAST_TOKEN-unset} $HOLDFAST_OWNER"`
	p := startShell(t, redistest.Start(t), `$RUN a --kind fenced -- sh -c 'eval "$SHOW"; $RUN b -- sh -c "$SHOW"'`, "SHOW="+show)
	want(t, "run", p.Status(redistest.HangTimeout), cli.ExitOK, p.Stderr.String())
	got := strings.Fields(p.Output())
	if len(got) != 6 || got[1] == "unset" || got[3] != "b" || got[4] != "unset" || got[5] == got[2] {
		t.Errorf("got %q, want the inner name and owner, and only an outer token", got)
	}
}

// A run that needs a lock or permit of an enclosing run fails and explains why. It exits
// with ExitDeadlock, or with the busy status if its wait is limited. A nested run that
// does not conflict succeeds.
func TestRunDoesNotWaitForAnEnclosingRun(t *testing.T) {
	t.Parallel()
	const one, two = " --kind semaphore --permits 1", " --kind semaphore --permits 2"
	for _, c := range []struct {
		name, script string
		status       int
	}{
		{"the same name", "$RUN a -- $RUN a -- true", cli.ExitDeadlock},
		{"another kind", "$RUN a --kind fenced -- $RUN a --kind fair -- true", cli.ExitDeadlock},
		{"another spelling", "$RUN a --prefix shop: -- $RUN shop:a --redis redis://$REDIS_URL/0 -- true", cli.ExitDeadlock},
		{"one of several names", "$RUN a b c -- $RUN d c -- true", cli.ExitDeadlock},
		{"two levels up", "$RUN a -- $RUN b -- $RUN a -E 0 -- true", cli.ExitDeadlock},
		{"a quorum", "$RUN a --quorum $QUORUM -- $RUN a --quorum $QUORUM -- true", cli.ExitDeadlock},
		{"a limited wait", "$RUN a -- $RUN a --wait 1h -- true", cli.ExitBusy},
		{"no wait", "$RUN a -- $RUN a -n -E 9 -- true", 9},
		{"the only permit", "$RUN a" + one + " -- $RUN a --kind semaphore -- true", cli.ExitDeadlock},
		{"all permits", strings.Repeat("$RUN a"+two+" -- ", 3) + "true", cli.ExitDeadlock},

		{"another name", "$RUN a -- $RUN b -- true", cli.ExitOK},
		{"another prefix", "$RUN a -- $RUN a --prefix shop: -- true", cli.ExitOK},
		{"another database", "$RUN a -- $RUN a --redis $REDIS_URL/1 -- true", cli.ExitOK},
		{"another server", "$RUN a -- $RUN a --redis $(tail -1 $QUORUM) -- true", cli.ExitOK},
		{"a minority of a quorum", "$RUN a -- $RUN a --quorum $QUORUM -- true", cli.ExitOK},
		{"a free permit", "$RUN a" + two + " -- $RUN a --kind semaphore -- true", cli.ExitOK},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := redistest.Start(t)
			servers := s.Addr()
			if strings.Contains(c.script, "QUORUM") {
				servers += "\n" + redistest.Start(t).Addr() + "\n" + redistest.Start(t).Addr()
			}
			p := startShell(t, s, c.script, "QUORUM="+quorumFile(t, servers))
			want(t, "run", p.Status(redistest.HangTimeout), c.status, p.Stderr.String())
			if got := p.Stderr.String(); strings.Contains(got, `enclosing "holdfast run"`) != (c.status != cli.ExitOK) {
				t.Errorf("got %q, want the reason for a failure only", got)
			}
		})
	}
}

// The check needs no more than the permissions of a plain lock.
func TestANestedRunIsDetectedWithAMinimalACL(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	var rule []any
	for word := range strings.FieldsSeq("ACL SETUSER locker on >pw allkeys allchannels +evalsha +eval +exists +hget +hset +hdel" +
		" +hexists +hlen +pexpire +pttl +del +publish +subscribe +unsubscribe +ping +info") {
		rule = append(rule, word)
	}
	s.Do(t.Context(), rule...)
	p := startShell(t, s, "$RUN a b -- $RUN b -- true", "REDIS_URL=redis://locker:pw@"+s.Addr())
	want(t, "run", p.Status(redistest.HangTimeout), cli.ExitDeadlock, p.Stderr.String())
}

// The enclosing run has one of two permits, and another holder has the second. That is no
// deadlock, so the inner run, which has -n, reports an ordinary busy semaphore.
func TestAnInnerRunThatNeedsAnotherHoldersPermitIsBusy(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	semaphore := newClient(t, s.Client(t), "other").Semaphore("a")
	if _, err := semaphore.TrySetPermits(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
	hold, err := semaphore.Acquire(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	defer hold.Unlock(t.Context())
	s.Do(t.Context(), "SET", "java", 1) // Redisson holds the second permit, and leaves no record
	for _, flags := range []string{"a --kind semaphore", "java --kind semaphore --permits 2"} {
		p := startShell(t, s, "$RUN "+flags+" -- $RUN "+flags+" -n -- true")
		want(t, flags, p.Status(redistest.HangTimeout), cli.ExitBusy, p.Stderr.String(), "not acquired")
	}
}

// The enclosing run does not wait for a daemon, so the daemon may wait for its lock. The
// daemon's run prints a warning, and runs its command after the release.
func TestADaemonWaitsForTheRunThatStartedIt(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("setsid"); err != nil {
		t.Skip(err)
	}
	s := redistest.Start(t)
	p := startShell(t, s, `$RUN orders -- sh -c 'setsid $RUN orders --wait 1m -- sh -c "echo \$\$ >ran" &
		echo $$ >started; while [ -e started ]; do sleep 0.05; done'`)
	wantWaiter(t, s)
	waitForPID(t, filepath.Join(p.Cmd.Dir, "started"))
	_ = os.Remove(filepath.Join(p.Cmd.Dir, "started"))
	waitForPID(t, filepath.Join(p.Cmd.Dir, "ran"))
	want(t, "run", p.Status(redistest.HangTimeout), cli.ExitOK, p.Stderr.String(), "warning", "another session")
}

// With --at-least, the owner of a run that has ended still holds the lock. A later run
// with that run's variables reports a busy lock, not a deadlock.
func TestTheEnvironmentOfAnEndedRunIsIgnored(t *testing.T) {
	t.Parallel()
	p := startShell(t, redistest.Start(t), `eval "$($RUN a --at-least 1h -- sh -c 'export -p' | grep HOLDFAST_)"; $RUN a -n -- true`)
	want(t, "run", p.Status(redistest.HangTimeout), cli.ExitBusy, p.Stderr.String(), "not acquired")
}
