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

// A caller types commands of holdfast, as somebody on call does.
type caller struct {
	*testing.T
	binary string
	site   *site
	java   *remoteClient
}

// What people on call ask of the command is answered for holders and waiters of Java too, of every kind.
func TestCommandSeesJava(t *testing.T) {
	skipInCore(t)
	binary := filepath.Join(t.TempDir(), "holdfast")
	if out, err := exec.Command("go", "build", "-C", "../cmd/holdfast", "-o", binary, ".").CombinedOutput(); err != nil {
		t.Fatalf("build the command: %v\n%s", err, out)
	}
	t.Run("sites", func(t *testing.T) { // the binary stays until all are done
		for _, s := range sites {
			for name, ask := range map[string]func(*caller){
				"locks": (*caller).locks, "counters": (*caller).counters, "waits": (*caller).waits,
			} {
				t.Run(s.name+"/"+name, func(t *testing.T) {
					t.Parallel()
					ask(&caller{t, binary, s, s.client(t, "Java", settings{}).(*remoteClient)})
				})
			}
		}
	})
}

// start begins a command; end waits for it.
func (c *caller) start(args ...string) (end func() (status int, out string)) {
	ctx, cancel := context.WithTimeout(context.Background(), callLimit)
	cmd := exec.CommandContext(ctx, c.binary, args...)
	cmd.Env = append(cmd.Environ(), "REDIS_URL="+c.site.addresses()[0])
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

// says runs a command, which is to succeed and to say all this.
func (c *caller) says(args []string, parts ...string) {
	c.Helper()
	status, out := c.start(args...)()
	if status != 0 {
		c.Errorf("%q: got status %d\n%s", args, status, out)
	}
	for _, part := range parts {
		if !strings.Contains(out, part) {
			c.Errorf("%q: got\n%s\nwant %q in it", args, out, part)
		}
	}
}

// sees waits until the command tells of so many waiters, and returns the kind that it tells.
func (c *caller) sees(name string, waiters int) (kind string) {
	c.Helper()
	redistest.Eventually(c, callLimit, fmt.Sprintf("%d wait for %s", waiters, name), func() bool {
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

func (c *caller) name(what string) string {
	return fmt.Sprintf("on call %d: %s", lockNumber.Add(1), what)
}

// must has a thread of Java do something, and returns when it has.
func (c *caller) must(a actor, op string, lock spec) {
	c.Helper()
	if got := a.do(call{op: op, lock: lock}); got.err != nil {
		c.Errorf("%s %v: %v", op, lock, got.err)
	}
}

// later has it done meanwhile.
func (c *caller) later(deed func()) (done chan struct{}) {
	done = make(chan struct{})
	go func() { // ends with the deed, which has a limit
		defer close(done)
		deed()
	}()
	return done
}

// Who holds it, who waits, and free it from that thread.
func (c *caller) locks() {
	for _, k := range []struct{ java, wanted, kind string }{
		{"lock", "lock", "plain"}, {"fenced", "fenced", "plain"}, {"fair", "fair", "fair"}, {"read", "write", "rw"}, {"write", "read", "rw"},
	} {
		name := c.name(k.java)
		lock, wanted := spec{k.java, []string{name}}, spec{k.wanted, []string{name}}
		holder, waiter := c.java.actor(), c.java.actor()
		c.must(holder, "lock", lock)
		got := c.later(func() { c.must(waiter, "lock", wanted) })
		if kind := c.sees(name, 1); kind != k.kind {
			c.Errorf("%s: got the kind %q, want %q", k.java, kind, k.kind)
		}
		_, thread, _ := strings.Cut(holder.owner(), ":")
		c.says([]string{"show", name}, "Redisson client "+c.java.id()+", thread "+thread+"\n", "waiters  1\n")
		c.says([]string{"ls", name[:len(name)-1] + "?"}, name, "Redisson "+c.java.id())
		if k.kind == "rw" {
			c.must(holder, "unlock", lock)
		} else {
			c.says([]string{"unlock", name, "--owner", holder.owner()}, "was released (holder: Redisson "+c.java.id()+")")
		}
		<-got
		c.must(waiter, "unlock", wanted)
		if status, out := c.start("show", name)(); status != 3 {
			c.Errorf("show of a free lock: got %d\n%s", status, out)
		}
	}

	multi := spec{"multi", []string{c.name("a"), c.name("b")}}
	holder := c.java.actor()
	c.must(holder, "lock", multi)
	c.says(append([]string{"show"}, multi.names...), multi.names[0]+"  held\n", multi.names[1]+"  held\n", "Redisson client "+c.java.id())
	c.must(holder, "unlock", multi)
}

// Semaphores and latches, with somebody who waits for each.
func (c *caller) counters() {
	for _, k := range []struct {
		kind, acquire, wait, release string
		says                         []string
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
		c.says([]string{"show", name}, "integer 1: may be a semaphore or a latch")
		if k.acquire != "" {
			do(k.acquire, 10*time.Second) // a permit comes back then; a semaphore has no lease
		}
		got := c.later(func() { do(k.wait, 0) })
		if kind := c.sees(name, 1); kind != k.kind {
			c.Errorf("got the kind %q, want %q", kind, k.kind)
		}
		c.says([]string{"show", name}, k.says...)
		c.says([]string{"ls", name}, name)
		if k.release != "" {
			do(k.release, 0)
		}
		<-got
	}
}

// A command waits until Java has let go.
func (c *caller) waits() {
	for kind, flag := range map[string]string{"lock": "rlock", "fair": "fair", "fenced": "fenced"} {
		lock := spec{kind, []string{c.name(kind)}}
		name, holder := lock.names[0], c.java.actor()
		c.must(holder, "lock", lock)
		if status, out := c.start("run", name, "--kind", flag, "--no-wait", "--", "true")(); status != 75 {
			c.Errorf("run --no-wait: got status %d, want 75\n%s", status, out)
		}
		waits, runs := c.start("wait", name), c.start("run", name, "--kind", flag, "--", "echo", "it ran")
		c.sees(name, 1)
		c.must(holder, "unlock", lock)
		if status, out := runs(); status != 0 || out != "it ran\n" {
			c.Errorf("run --kind %s: got status %d, %q", flag, status, out)
		}
		if status, out := waits(); status != 0 {
			c.Errorf("wait: got status %d\n%s", status, out)
		}
	}
}
