//go:build unix

package main

import (
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// The new size includes the permits that are held, so the number of free ones can become
// negative. The operator's ACL from docs/security.md needs only three more commands. Both
// semaphore types are resized with --permits and --add. resize fails with the wrong
// --kind, or if it would remove more permits than exist.
func TestResizeCountsHeldPermits(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	page, err := os.ReadFile("../../docs/security.md")
	if err != nil {
		t.Fatal(err)
	}
	var rule []any
	for word := range strings.FieldsSeq(regexp.MustCompile(`(?m)^ACL SETUSER oncall .*$`).FindString(string(page)) + " +set +incrby +zremrangebyscore") {
		rule = append(rule, word)
	}
	if err := s.Do(t.Context(), rule...).Err(); err != nil {
		t.Fatal(err)
	}
	client := newClient(t, s.Client(t), "billing-7")
	plain, withIDs := client.Semaphore("app:plain", holdfast.WithInitialPermits(10)), client.PermitSemaphore("app:ids", holdfast.WithInitialPermits(10))
	if _, err := plain.Acquire(t.Context(), 3, holdfast.WithLease(redistest.HangTimeout)); err != nil {
		t.Fatal(err)
	}
	if _, err := withIDs.Acquire(t.Context(), 3, holdfast.WithLease(redistest.HangTimeout)); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"plain", "ids"} {
		for _, c := range []struct{ flags, message, free string }{
			{"--permits 2", "had 10 permits and now has 2, with 3 held", "-1"},
			{"--permits 2", "now has 2", "-1"},
			{"--add 6", "now has 8", "5"},
			{"--add -1", "now has 7", "4"},
		} {
			status, _, stderr := runCLI(t, "redis://oncall:CHANGE-ME@"+s.Addr(), strings.Fields("resize --prefix app: "+name+" "+c.flags)...)
			want(t, name+" "+c.flags, status, cli.ExitOK, stderr, c.message)
			if got := s.Do(t.Context(), "GET", "app:"+name).Val(); got != c.free {
				t.Errorf("%s %s: got %v free permits, want %s", name, c.flags, got, c.free)
			}
		}
	}
	status, _, stderr := runCLI(t, s.Addr(), "resize", "app:ids", "--kind", "semaphore", "--permits", "1")
	want(t, "the wrong kind", status, cli.ExitFailure, stderr, "--kind permits")
	status, _, stderr = runCLI(t, s.Addr(), "resize", "app:ids", "--add", "-8")
	want(t, "more than it has", status, cli.ExitFailure, stderr, "has only 7 permits")
}

// resize refuses a lock, a text, a latch, --add on a missing key, and invalid flags, and
// changes no value. A bare integer is resized only with --kind; if it has a TTL, the
// message mentions the expiry.
func TestResizeRefusesWhatIsNotASemaphore(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	seedLock(t, s, "lock")
	s.Do(t.Context(), "MSET", "text", "hello", "number", 7)
	if _, err := newClient(t, s.Client(t), "billing-7").CountDownLatch("latch").TrySetCount(t.Context(), 7); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args    string
		status  int
		message string
	}{
		{"lock --permits 2 --kind permits", cli.ExitFailure, "is a lock"},
		{"text --permits 2 --kind permits", cli.ExitFailure, "is not a semaphore"},
		{"latch --permits 2 --kind semaphore", cli.ExitFailure, "is a latch"},
		{"missing --add 2 --kind semaphore", cli.ExitFailure, "does not exist"},
		{"number --permits 2", cli.ExitFailure, "--kind semaphore"},
		{"number 2", cli.ExitUsage, "--permits"},
		{"number", cli.ExitUsage, "--permits"},
		{"number --permits 2 --add 1", cli.ExitUsage, "either"},
		{"number --permits 0", cli.ExitUsage, "from 1"},
		{"number --permits +2", cli.ExitUsage, "--add"},
		{"number --add 2147483648", cli.ExitUsage, "--add"},
		{"number --add 1 --kind fair", cli.ExitUsage, "semaphore, permits"},
	} {
		status, _, stderr := runCLI(t, s.Addr(), strings.Fields("resize "+c.args)...)
		want(t, c.args, status, c.status, stderr, c.message)
	}
	if got := s.Do(t.Context(), "MGET", "text", "number", "latch", "missing").String(); !strings.HasSuffix(got, "[hello 7 7 <nil>]") {
		t.Errorf("got %s, want the values unchanged", got)
	}
	s.Do(t.Context(), "EXPIRE", "number", 600)
	status, _, stderr := runCLI(t, s.Addr(), "resize", "number", "--kind", "semaphore", "--permits", "2")
	want(t, "an idle semaphore", status, cli.ExitOK, stderr, "now has 2", "when it expires")
}

// The size goes from 5 to exactly 8. resize succeeds if a retry gets a reply. If every
// reply is lost, it exits with ExitUnavailable and says that it may have been applied.
func TestResizeAppliesOnceWhenAReplyIsLost(t *testing.T) {
	t.Parallel()
	for flags, everyReply := range map[string]bool{
		"semaphore --permits 8": false, "permits --permits 8": false, "permits --add 3": false, "semaphore --add 3": true,
	} {
		t.Run(flags, func(t *testing.T) {
			t.Parallel()
			s := redistest.Start(t)
			s.Do(t.Context(), "SET", "gpus", 5)
			proxy := faultproxy.New(t, s.Addr(), 1)
			var lost atomic.Int32
			proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
				// Only the change has a receipt. Replies are lost until it has been applied.
				if strings.Contains(strings.Join(c.Args, " "), "holdfast_done") && c.Name != "SCRIPT" &&
					(everyReply || s.Do(t.Context(), "GET", "gpus").Val() == "5") {
					lost.Add(1)
					return faultproxy.ResetAfter
				}
				return faultproxy.Pass
			})
			status, _, stderr := runCLI(t, proxy.Addr(), strings.Fields("resize gpus --kind "+flags)...)
			if everyReply {
				want(t, flags, status, cli.ExitUnavailable, stderr, "may have been applied")
			} else {
				want(t, flags, status, cli.ExitOK, stderr, "now has 8")
			}
			if got := s.Do(t.Context(), "GET", "gpus").Val(); got != "8" || lost.Load() == 0 {
				t.Errorf("%s: got %v permits after %d lost replies, want 8", flags, got, lost.Load())
			}
		})
	}
}

// Another client adds a permit between resize's read and its change. resize fails and
// reports the actual size.
func TestResizeReportsAConcurrentChange(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	s.Do(t.Context(), "SET", "gpus", 5)
	proxy := faultproxy.New(t, s.Addr(), 1)
	proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
		if strings.Contains(strings.Join(c.Args, " "), "holdfast_done") {
			s.Do(t.Context(), "SET", "gpus", 6)
		}
		return faultproxy.Pass
	})
	status, _, stderr := runCLI(t, proxy.Addr(), "resize", "gpus", "--kind", "semaphore", "--permits", "8")
	want(t, "resize", status, cli.ExitFailure, stderr, "has 9 permits instead of 8")
}
