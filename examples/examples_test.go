// Package examples_test runs every example, as its reader would.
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

	"go.uber.org/goleak"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

func TestMain(m *testing.M) {
	redistest.AtOnce(8)
	goleak.VerifyTestMain(m)
}

// outputs is what each example prints.
var outputs = map[string]string{
	"quickstart": "total: 10\n",
	"trylock": `somebody else has it: acquire "lock:example:trylock": holdfast: not acquired, its lease lasts another <time>
acquired, after the first lease had ended
the first hold: unlock "lock:example:trylock": holdfast: hold lost
`,
	"reentrant": `hold number 2 of the same owner
still owed: 1 <nil>
with a plain context it is taken
locked after the last Unlock: false <nil>
`,
	"watchdog-loss": `after one lease and a half: <nil>
the work stops: holdfast: hold lost
Do tells too, though the work returned nil: true
`,
	"polling": "acquired without a subscription\n",
	"fair": `ticket 1: Ada
ticket 2: Grace
ticket 3: Edsger
ticket 4: Barbara
`,
	"transfer": "alice: 500 bob: 1500\n",
	"quorum":   "held with five servers\nheld with three of five\n",
}

// rest is a time that is never the same.
var rest = regexp.MustCompile(`another [0-9.]+m?s`)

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
				}
				cmd := exec.Command(filepath.Join(bin, name))
				cmd.Env = append(os.Environ(), "REDIS_URL="+url)
				var stderr bytes.Buffer // the library's log, among others
				cmd.Stderr = &stderr
				out, err := cmd.Output()
				if err != nil || rest.ReplaceAllString(string(out), "another <time>") != want {
					t.Errorf("got %v\n%s\nwant\n%s\nstderr %s", err, out, want, &stderr)
				}
				if strings.Contains("\n"+stderr.String(), "\nredis: ") {
					t.Errorf("got words of go-redis among the example's own, want none:\n%s", &stderr)
				}
			})
		}
	}
}

// Each is short enough to be read at a glance, and begins with what it shows.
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
		found = append(found, name)
		most := 60
		if recipes[name] != nil {
			most = 100
		}
		if n := strings.Count(string(text), "\n"); n >= most {
			t.Errorf("%s: got %d lines, want fewer than %d", file, n, most)
		}
		if want := "// " + strings.ToUpper(name[:1]) + name[1:] + ": "; !strings.HasPrefix(string(text), want) {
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
