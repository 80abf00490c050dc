package interop

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A cliFixture runs the holdfast command against locks that a Java client uses.
type cliFixture struct {
	*testing.T
	binary     string
	deployment *deployment
	java       *remoteClient
}

// The commands show and ls report a Java client's locks, semaphores and latches with
// their waiters. The command unlock releases a Java holder's lock. The commands run and
// wait proceed once Java has unlocked, and run --no-wait fails until then.
func TestTheCLIReportsJavaHoldersAndWaiters(t *testing.T) {
	skipInCore(t)
	binary := filepath.Join(t.TempDir(), "holdfast")
	if out, err := exec.Command("go", "build", "-C", "../../cmd/holdfast", "-o", binary, ".").CombinedOutput(); err != nil {
		t.Fatalf("build the command: %v\n%s", err, out)
	}
	t.Run("deployments", func(t *testing.T) { // keeps the binary until all subtests end
		for _, d := range deployments {
			for name, run := range map[string]func(*cliFixture){
				"locks": (*cliFixture).locks, "synchronizers": (*cliFixture).synchronizers, "run and wait": (*cliFixture).runAndWait,
			} {
				t.Run(d.name+"/"+name, func(t *testing.T) {
					t.Parallel()
					run(&cliFixture{t, binary, d, d.client(t, "Java", settings{}).(*remoteClient)})
				})
			}
		}
	})
}

// start starts the command, and returns a function that waits for it.
func (c *cliFixture) start(args ...string) (end func() (status int, out string)) {
	ctx, cancel := context.WithTimeout(context.Background(), callLimit)
	cmd := exec.CommandContext(ctx, c.binary, args...)
	cmd.Env = append(cmd.Environ(), "REDIS_URL="+c.deployment.addresses()[0])
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		c.Fatal(err)
	}
	return func() (int, string) {
		defer cancel()
		var status *exec.ExitError
		if err := cmd.Wait(); err != nil && !errors.As(err, &status) {
			c.Fatal(err)
		}
		return cmd.ProcessState.ExitCode(), out.String()
	}
}

// wantOutput runs the command, and checks that it succeeds and prints all the parts.
func (c *cliFixture) wantOutput(args []string, parts ...string) {
	c.Helper()
	status, out := c.start(args...)()
	if status != 0 {
		c.Errorf("%q: got status %d, want 0\n%s", args, status, out)
	}
	for _, part := range parts {
		if !strings.Contains(out, part) {
			c.Errorf("%q: got\n%s\nwant %q in it", args, out, part)
		}
	}
}

// awaitWaiters waits until "show" reports that many waiters, and returns the kind that it
// reports.
func (c *cliFixture) awaitWaiters(name string, waiters int) (kind string) {
	c.Helper()
	redistest.Eventually(c, callLimit, fmt.Sprintf("show reports %d waiters for %s", waiters, name), func() bool {
		var all []struct {
			Kind    string
			Waiters int
		}
		_, out := c.start("show", "-o", "json", name)()
		if err := json.Unmarshal([]byte(out), &all); err != nil || len(all) != 1 {
			c.Fatalf("%v:\n%s", err, out)
		}
		kind = all[0].Kind
		return all[0].Waiters == waiters
	})
	return kind
}

func (c *cliFixture) name(what string) string {
	return fmt.Sprintf("cli %d: %s", lockNumber.Add(1), what)
}

// must makes a call on a Java thread and waits for it.
func (c *cliFixture) must(a actor, op string, lock spec) {
	c.Helper()
	if got := a.do(call{op: op, lock: lock}); got.err != nil {
		c.Errorf("%s %v: %v", op, lock, got.err)
	}
}

// inBackground runs fn in a goroutine, and returns a channel that is closed afterwards.
func (c *cliFixture) inBackground(fn func()) (done chan struct{}) {
	done = make(chan struct{})
	go func() {
		defer close(done)
		fn()
	}()
	return done
}

// "show" and "ls" report a Java holder and its waiter, and "unlock" releases its lock.
func (c *cliFixture) locks() {
	for _, k := range []struct{ held, wanted, kind string }{
		{"lock", "lock", "plain"}, {"fenced", "fenced", "plain"}, {"fair", "fair", "fair"}, {"read", "write", "rw"}, {"write", "read", "rw"},
	} {
		name := c.name(k.held)
		lock, wanted := spec{k.held, []string{name}}, spec{k.wanted, []string{name}}
		holder, waiter := c.java.actor(), c.java.actor()
		c.must(holder, "lock", lock)
		got := c.inBackground(func() { c.must(waiter, "lock", wanted) })
		if kind := c.awaitWaiters(name, 1); kind != k.kind {
			c.Errorf("%s: kind: got %q, want %q", k.held, kind, k.kind)
		}
		_, thread, _ := strings.Cut(holder.owner(), ":")
		c.wantOutput([]string{"show", name}, "Redisson client "+c.java.id()+", thread "+thread+"\n", "waiters  1\n")
		c.wantOutput([]string{"ls", name[:len(name)-1] + "?"}, name, "Redisson "+c.java.id())
		if k.kind == "rw" {
			c.must(holder, "unlock", lock)
		} else {
			c.wantOutput([]string{"unlock", name, "--owner", holder.owner()}, "was released (holder: Redisson "+c.java.id()+")")
		}
		<-got
		c.must(waiter, "unlock", wanted)
		if status, out := c.start("show", name)(); status != 3 {
			c.Errorf("show of a free lock: got status %d, want 3\n%s", status, out)
		}
	}

	multi := spec{"multi", []string{c.name("a"), c.name("b")}}
	holder := c.java.actor()
	c.must(holder, "lock", multi)
	c.wantOutput(append([]string{"show"}, multi.names...), multi.names[0]+"  held\n", multi.names[1]+"  held\n", "Redisson client "+c.java.id())
	c.must(holder, "unlock", multi)
}

// "show" and "ls" report semaphores and latches that have a Java waiter.
func (c *cliFixture) synchronizers() {
	for _, k := range []struct {
		kind, acquire, wait, release string
		output                       []string
	}{
		{"semaphore", "acquire", "acquire", "release", []string{"  semaphore\n", "free     0\n", "holders  unknown", "waiters  1\n"}},
		{"permits", "acquire", "acquire", "", []string{"  semaphore\n", "free     0\n", "permit   ", "expires  ", "waiters  1\n"}},
		{"latch", "", "await", "countDown", []string{"  latch\n", "count    1\n", "waiters  1\n"}},
	} {
		name := c.name(k.kind)
		do := func(op string, lease time.Duration) {
			c.Helper()
			_, err := c.java.agent.call(request{
				Op: op, Client: c.java.name, Worker: name + op + fmt.Sprint(lease), Kind: k.kind, Names: []string{name}, Permits: 1, LeaseMillis: lease.Milliseconds(),
			})
			if err != nil {
				c.Errorf("%s of %s: %v", op, name, err)
			}
		}
		do("set", 0)
		c.wantOutput([]string{"show", name}, "integer 1: may be a semaphore or a latch")
		if k.acquire != "" {
			do(k.acquire, 10*time.Second) // only a permit semaphore uses the lease
		}
		got := c.inBackground(func() { do(k.wait, 0) })
		if kind := c.awaitWaiters(name, 1); kind != k.kind {
			c.Errorf("kind: got %q, want %q", kind, k.kind)
		}
		c.wantOutput([]string{"show", name}, k.output...)
		c.wantOutput([]string{"ls", name}, name)
		if k.release != "" {
			do(k.release, 0)
		}
		<-got
	}
}

// "run" and "wait" proceed once Java has released the lock. "run --no-wait" fails before.
func (c *cliFixture) runAndWait() {
	for kind, flag := range map[string]string{"lock": "rlock", "fair": "fair", "fenced": "fenced"} {
		lock := spec{kind, []string{c.name(kind)}}
		name, holder := lock.names[0], c.java.actor()
		c.must(holder, "lock", lock)
		if status, out := c.start("run", name, "--kind", flag, "--no-wait", "--", "true")(); status != 75 {
			c.Errorf("run --no-wait: got status %d, want 75\n%s", status, out)
		}
		endWait, endRun := c.start("wait", name), c.start("run", name, "--kind", flag, "--", "echo", "it ran")
		c.awaitWaiters(name, 1)
		c.must(holder, "unlock", lock)
		if status, out := endRun(); status != 0 || out != "it ran\n" {
			c.Errorf("run --kind %s: got status %d, %q, want 0 and the output of echo", flag, status, out)
		}
		if status, out := endWait(); status != 0 {
			c.Errorf("wait: got status %d, want 0\n%s", status, out)
		}
	}
}
