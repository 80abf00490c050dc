package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// startWithReplicas starts a master, and returns once its replicas acknowledge writes.
func startWithReplicas(t *testing.T, replicas int) *redistest.Server {
	t.Helper()
	master := redistest.Start(t, "--repl-diskless-sync-delay", "0")
	for range replicas {
		redistest.Start(t, "--replicaof", "127.0.0.1", strconv.Itoa(master.Port))
	}
	conn := master.Client(t).Conn()
	defer conn.Close()
	redistest.Eventually(t, 20*time.Second, "the replicas acknowledge a write", func() bool {
		conn.Incr(t.Context(), "probe")
		return conn.Wait(t.Context(), replicas, 100*time.Millisecond).Val() == int64(replicas)
	})
	return master
}

// runLine runs a command line whose arguments contain no spaces.
func runLine(t *testing.T, url, line string) (status int, stdout, stderr string) {
	t.Helper()
	return runCLI(t, url, strings.Fields(line)...)
}

// The flags are checked before connecting. That includes a --lease or --at-least that
// exceeds --recovery-delay.
func TestInvalidFailoverFlagsAreUsageErrors(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	s.Kill() // connecting first would exit with 69
	for line, message := range map[string]string{
		"run a --recovery-delay soon -- true":              `--recovery-delay must be a non-negative duration`,
		"run a --recovery-delay 10s -- true":               "--lease 30s exceeds --recovery-delay 10s",
		"run a --recovery-delay 1m --at-least 61s -- true": "--at-least 1m1s exceeds --recovery-delay 1m0s",
		"run a --replica-acks -1 -- true":                  "--replica-acks must be from 0 to",
		"run a --replica-acks all -- true":                 `--replica-acks must be a whole number, got "all"`,
		"run a --failover-grace off -- true":               "--failover-grace must be a non-negative duration",
		"run a --failover-grace 1us -- true":               "--failover-grace must be 0 or from 1ms to ten years, got 1µs",
		"check --failover-grace 4000d":                     "--failover-grace must be 0 or from 1ms to ten years",
		"check --recovery-delay 30ms":                      "--recovery-delay must be 0 or at least 100ms, got 30ms",
		"check --replica-acks -1":                          "--replica-acks must be from 0 to",
	} {
		status, _, stderr := runLine(t, s.Addr(), line)
		want(t, line, status, cli.ExitUsage, stderr, message)
	}
}

// A cron job that skips a busy lock with -E 0 must not silently skip a free one. During
// the delay, run exits with ExitUnavailable for each lock type, and does not start the
// command.
func TestTheRecoveryDelayIsNotABusyLock(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	quorum := filepath.Join(t.TempDir(), "servers")
	servers := fmt.Sprintf("%s\n%s\n%s\n", s.Addr(), redistest.Start(t).Addr(), redistest.Start(t).Addr())
	if err := os.WriteFile(quorum, []byte(servers), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{
		{"a"}, {"a", "b"}, {"a", "--kind", "fair"}, {"a", "--quorum", quorum},
		{"gpu", "--kind", "semaphore", "--permits", "2"},
	} {
		args = append(append([]string{"run"}, args...), "-n", "-E", "0", "--recovery-delay", "1h", "--", "echo", "ran")
		status, out, stderr := runCLI(t, s.Addr(), args...)
		want(t, fmt.Sprint(args), status, cli.ExitUnavailable, stderr, "recovery delay")
		if out != "" {
			t.Errorf("%v: got output %q, want the command not to run", args, out)
		}
	}
}

func TestRunWaitsThroughTheRecoveryDelay(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	s := startWithReplicas(t, 1)
	lease := redistest.ShortLease.String()
	status, out, stderr := runCLI(t, s.Addr(),
		"run", "a", "--lease", lease, "--recovery-delay", lease, "--replica-acks", "1", "--", "echo", "ran")
	want(t, "run", status, cli.ExitOK, out+stderr, "ran\n")
}

// With one replica, --replica-acks 1 works for a lock and a semaphore. With
// --replica-acks 2, run exits with ExitUnavailable, not with the busy status.
func TestRunNeedsTheReplicasToAcknowledge(t *testing.T) {
	t.Parallel()
	s := startWithReplicas(t, 1)
	for _, lock := range []string{"a", "gpu --kind semaphore --permits 2"} {
		status, out, stderr := runLine(t, s.Addr(), "run "+lock+" --replica-acks 1 -- echo ran")
		want(t, lock+" with enough replicas", status, cli.ExitOK, out+stderr, "ran\n")
	}
	status, _, stderr := runLine(t, s.Addr(), "run a -n -E 0 --replica-acks 2 -- true")
	want(t, "too few replicas", status, cli.ExitUnavailable, stderr, "replicas acknowledged")
}

// check writes the recovery marker, and warns that no lock is granted until the delay
// ends.
func TestCheckStartsTheRecoveryDelay(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	status, _, stderr := runLine(t, s.Addr(), "check --prefix shop: --recovery-delay 1h")
	want(t, "check", status, cli.ExitOK, stderr, "holdfast: warning: "+s.Addr()+": no new lock is granted yet: the server",
		"recovery delay has ", "\nlocks will work once the recovery delay has ended\n")
	if strings.Count(stderr, "\n") != 2 {
		t.Errorf("got %q, want only a warning and the result", stderr)
	}
	if n, err := s.Do(t.Context(), "EXISTS", "shop:holdfast_recovery").Int(); n != 1 {
		t.Errorf("got %d markers and error %v, want 1", n, err)
	}
}

// With --replica-acks 1 and no replica, check fails and explains why no lock is granted.
func TestCheckNeedsTheReplicasToAcknowledge(t *testing.T) {
	t.Parallel()
	status, out, stderr := runLine(t, redistest.Start(t).Addr(), "check --replica-acks 1")
	want(t, "check", status, cli.ExitFailure, out+stderr, "unavailable: ", "no lock can be granted", "0 connected replicas")
}

func TestCheckAcceptsTheSettingsThatItRecommends(t *testing.T) {
	t.Parallel()
	const settings = "--recovery-delay 30s --replica-acks 1"
	s := startWithReplicas(t, 2)
	status, _, stderr := runLine(t, s.Addr(), "check")
	want(t, "without flags", status, cli.ExitOK, stderr, "a master with 2 replicas", settings)
	status, out, stderr := runLine(t, s.Addr(), "check "+settings)
	want(t, settings, status, cli.ExitOK, out+stderr, "locks will work")
}

// The recommendation goes to stderr, because every line on stdout is a problem. If the
// user may not run INFO, check only warns. Without --recovery-delay, it writes no
// recovery marker.
func TestCheckRecommendsSettingsWithoutFailing(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	s.Do(t.Context(), "ACL", "SETUSER", "locker", "on", ">x", "~*", "&*", "+@all", "-info")
	for url, parts := range map[string][]string{
		s.Addr(): {"no problems found", "a master with no replicas"},
		"redis://locker:x@" + s.Addr(): {
			"holdfast: warning: " + s.Addr() + ": cannot verify", "grace period is inactive",
			"\nlocks work, with 2 warnings\n", "Cannot count replicas",
		},
	} {
		status, out, stderr := runLine(t, url, "check")
		want(t, url, status, cli.ExitOK, stderr, append(parts, "docs/failover.md")...)
		if out != "" {
			t.Errorf("%s: got %q on stdout, want nothing", url, out)
		}
	}
	if n, err := s.Do(t.Context(), "EXISTS", "holdfast_recovery").Int(); n != 0 || err != nil {
		t.Errorf("got %d markers and error %v, want neither", n, err)
	}
}
