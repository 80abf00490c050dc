package mutations

import (
	"context"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const root = "../.."

var inject = flag.Bool("inject", false, "inject each selected mutation, and require its tests to fail")

var selected, caught atomic.Int32

func TestMain(m *testing.M) {
	// Many failing tests wait for a timeout, so the default exceeds the number of cores.
	_ = flag.Set("test.parallel", fmt.Sprint(runtime.GOMAXPROCS(0)+2))
	m.Run()
	if *inject {
		fmt.Printf("caught %d of %d mutations\n", caught.Load(), selected.Load())
		if selected.Load() == 0 {
			fmt.Println("no mutation has a matching name")
			os.Exit(1)
		}
	}
}

func TestEveryMutationMatchesTheSource(t *testing.T) {
	original, err := readSource(os.DirFS(root))
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range slices.Concat(ordinary, Soak, Interop, ReadWriteHistories, SemaphoreHistories, PermitHistories) {
		if _, err := original.mutate(m); err != nil {
			t.Error(err)
		}
	}
	for _, m := range slices.Concat(ordinary, Interop) {
		if _, err := packageOf(m); err != nil {
			t.Error(err)
		}
	}
}

func TestEveryMutationIsCaught(t *testing.T) {
	if !*inject {
		t.Skip("needs -inject")
	}
	// After an interrupt, the test must still end normally to remove its binaries.
	ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt)
	t.Cleanup(stop)
	in := &injector{ctx: ctx, dir: t.TempDir(), steps: map[string]func() error{}}
	for _, m := range ordinary {
		t.Run(m.Name, func(t *testing.T) {
			selected.Add(1)
			t.Parallel()
			switch err := in.inject(m, t.TempDir()); {
			case ctx.Err() != nil:
				t.Error("interrupted")
			case err != nil:
				fmt.Println("FAILED:", m.Name) // t.Error prints only after all subtests
				t.Error(err)
			default:
				fmt.Printf("caught %d/%d: %s\n", caught.Add(1), selected.Load(), m.Name)
			}
		})
	}
}

// An injector builds and runs tests with mutations. It is safe for concurrent use.
type injector struct {
	ctx   context.Context
	dir   string // for the original binaries and Valkey
	mu    sync.Mutex
	steps map[string]func() error
}

// inject returns nil if the mutation's tests pass without the bug and fail with it. It
// builds the mutant in dir.
func (in *injector) inject(m Mutation, dir string) error {
	pkg, err := packageOf(m)
	if err != nil {
		return err
	}
	if m.Valkey {
		if err := in.once("valkey", in.installValkey); err != nil {
			return err
		}
	}
	original := filepath.Join(in.dir, pkg, "original.test")
	if err := in.once(original, func() error { return buildOriginal(in.ctx, pkg, original) }); err != nil {
		return err
	}
	baseline := fmt.Sprint(m.Test, m.Long, m.Valkey)
	if err := in.once(baseline, func() error { return in.test(m, pkg, original) }); err != nil {
		return fmt.Errorf("the tests fail without the bug: %w", err)
	}
	mutant := filepath.Join(dir, "mutant.test")
	if err := buildMutant(in.ctx, m, pkg, original, mutant); err != nil {
		return fmt.Errorf("the mutant does not compile: %w", err)
	}
	failure := "--- FAIL"
	if m.Panic != "" {
		failure += "|(?m)^panic: .*" + regexp.QuoteMeta(m.Panic)
	}
	if err = in.test(m, pkg, mutant); err == nil {
		return fmt.Errorf("not caught: %s passes with the bug", m.Test)
	}
	if !regexp.MustCompile(failure).MatchString(err.Error()) {
		return fmt.Errorf("not caught: want a failed test, got %w", err)
	}
	return nil
}

// once runs the first step with the given key, and returns its result to every caller.
func (in *injector) once(key string, step func() error) error {
	in.mu.Lock()
	if in.steps[key] == nil {
		in.steps[key] = sync.OnceValue(step)
	}
	step = in.steps[key]
	in.mu.Unlock()
	return step()
}

func (in *injector) installValkey() error {
	return run(in.ctx, ".", nil, "scripts/server.sh", "valkey-server", "9.1", filepath.Join(in.dir, "valkey"))
}

// test runs the mutation's tests in a binary.
func (in *injector) test(m Mutation, pkg, binary string) error {
	timeout := "2m"
	if m.Long {
		timeout = "10m" // some build older versions
	}
	var env []string
	if m.Valkey {
		env = []string{"HOLDFAST_REDIS_SERVER=" + filepath.Join(in.dir, "valkey/bin/valkey-server")}
	}
	return run(in.ctx, pkg, env, binary, fmt.Sprint("-test.short=", !m.Long), "-test.failfast",
		"-test.timeout", timeout, "-test.run", m.Test)
}

// run runs a command in a directory of the repository. Its error includes the output.
func run(ctx context.Context, dir string, env []string, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = filepath.Join(root, dir)
	cmd.Env = append(cmd.Environ(), env...)
	cmd.WaitDelay = 10 * time.Second // the children of a crashed test may keep the pipe open
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, strings.TrimSpace(string(out)))
	}
	return nil
}

// packageOf returns the directory of the only package that has the mutation's test.
func packageOf(m Mutation) (string, error) {
	tests, err := testsByPackage()
	if err != nil {
		return "", err
	}
	prefix, _, _ := strings.Cut(m.Test, "/")
	pattern, err := regexp.Compile("^" + prefix)
	if err != nil {
		return "", fmt.Errorf("mutation %q: %w", m.Name, err)
	}
	var dirs []string
	for dir, names := range tests {
		if slices.ContainsFunc(names, pattern.MatchString) {
			dirs = append(dirs, dir)
		}
	}
	if len(dirs) != 1 {
		return "", fmt.Errorf("mutation %q: got the test %s in the packages %q, want exactly one",
			m.Name, prefix, dirs)
	}
	return dirs[0], nil
}

// testsByPackage returns the names of the repository's tests by directory.
var testsByPackage = sync.OnceValues(func() (map[string][]string, error) {
	tests := map[string][]string{}
	err := fs.WalkDir(os.DirFS(root), ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && path != "." && strings.HasPrefix(d.Name(), "."):
			return fs.SkipDir
		case !strings.HasSuffix(path, "_test.go"):
			return nil
		}
		source, err := os.ReadFile(filepath.Join(root, path))
		for _, rest := range strings.Split(string(source), "\nfunc Test")[1:] {
			name, _, _ := strings.Cut(rest, "(")
			tests[filepath.Dir(path)] = append(tests[filepath.Dir(path)], "Test"+name)
		}
		return err
	})
	return tests, err
})
