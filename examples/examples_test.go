// Package examples_test builds and runs every example program, and tests the samples that
// the guides quote.
package examples_test

import (
	"bytes"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/leakcheck"
)

func TestMain(m *testing.M) {
	redistest.SetDefaultParallelism(8)
	leakcheck.Main(m)
}

// outputs is what each example prints.
var outputs = map[string]string{
	"quickstart": "total: 10\n",
	"trylock": `busy: acquire "lock:example:trylock": holdfast: not acquired, another call of this client holds the lock, acquired at trylock/main.go:26; this is normal for concurrent calls, but a nested call must use the hold's context
acquired after the first lease expired
first hold: unlock "lock:example:trylock": holdfast: hold lost: its fixed lease of 3s expired
`,
	"reentrant": `hold count after reentering: 2
hold count after the inner Unlock: 1 <nil>
busy for a caller without the hold's context
locked after the last Unlock: false <nil>
`,
	"lost-lock": `context error after 1.5 leases: <nil>
work canceled: holdfast: hold lost
Do returned ErrLost: true
`,
	"polling": "acquired without a subscription\n",
	"fair": `ticket 1: Ada
ticket 2: Grace
ticket 3: Edsger
ticket 4: Barbara
`,
	"startup-check":   "ready\n",
	"wait-until-free": "releasing the lock\nthe lock is free\n",
	"multilock":       "alice: 500 bob: 1500\n",
	"quorum":          "acquired with 5 of 5 servers\nacquired with 3 of 5 servers\n",
}

// closedInUse matches what go-redis logs if it is closed while a command is in flight. On a
// slow machine, a duplicate that is no longer needed may outlast the example.
var closedInUse = regexp.MustCompile(`(?m)^redis: .* state changed by hook to CLOSED, closing it\n`)

// Each single-process example prints its expected output on miniredis and on Redis,
// causes no go-redis log lines, and leaves no keys on Redis.
func TestExamples(t *testing.T) {
	bin := t.TempDir()
	if out, err := exec.Command("go", "build", "-o", bin, "./...").CombinedOutput(); err != nil {
		t.Fatalf("build: %v\n%s", err, out)
	}
	for name, want := range outputs {
		for _, backend := range []string{"miniredis", "redis"} {
			t.Run(name+" on "+backend, func(t *testing.T) {
				t.Parallel()
				url := ""
				if backend == "redis" {
					s := redistest.Start(t)
					url = "redis://" + s.Addr()
					defer s.AwaitCleanup(t, "*")
				} else if name == "quickstart" { // it embeds no server
					url = "redis://" + redistest.StartMiniredis(t).Addr()
				}
				cmd := exec.Command(filepath.Join(bin, name))
				cmd.Env = append(os.Environ(), "REDIS_URL="+url)
				var stderr bytes.Buffer // includes the library's log
				cmd.Stderr = &stderr
				out, err := cmd.Output()
				if err != nil || string(out) != want {
					t.Errorf("got %v\n%s\nwant\n%s\nstderr %s", err, out, want, &stderr)
				}
				if strings.Contains("\n"+closedInUse.ReplaceAllString(stderr.String(), ""), "\nredis: ") {
					t.Errorf("got go-redis log lines, want none:\n%s", &stderr)
				}
			})
		}
	}
}

// Each example is short, starts with a summary, and is run by a test.
func TestExamplesAreShort(t *testing.T) {
	files, err := filepath.Glob("*/main.go")
	if err != nil {
		t.Fatal(err)
	}
	var found []string
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		name := filepath.Dir(file)
		if name != "tracing" { // a module of its own, with its own tests
			found = append(found, name)
		}
		limit := 60
		if name == "leader" || name == "tracing" { // complete services
			limit = 200
		} else if recipes[name] != nil {
			limit = 100
		}
		if n := strings.Count(string(text), "\n"); n >= limit {
			t.Errorf("%s: got %d lines, want fewer than %d", file, n, limit)
		}
		if want := "// " + strings.ReplaceAll(name, "-", " ") + ": "; !strings.EqualFold(string(text[:len(want)]), want) {
			t.Errorf("%s: got no comment that begins with %q", file, want)
		}
	}
	run := slices.Sorted(maps.Keys(outputs))
	run = slices.AppendSeq(run, maps.Keys(recipes))
	slices.Sort(run)
	if !slices.Equal(found, run) {
		t.Errorf("examples: got %v, want each of them to be run: %v", found, run)
	}
}
