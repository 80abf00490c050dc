package upgrade

import (
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

func run(t *testing.T, dir, name string, args ...string) {
	t.Helper()
	cmd := exec.Command(name, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", cmd, err, out)
	}
}

// unoptimized shortens the build of an older version, which is never in the build cache.
const unoptimized = "-gcflags=github.com/holdfast-go/...=-N -l -dwarf=false"

// build compiles the worker in dir.
func build(t *testing.T, dir string, flags ...string) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "worker")
	run(t, dir, "go", append([]string{"build", "-ldflags=-s -w", "-o", program}, flags...)...)
	return program
}

// buildOld compiles the worker against an older commit of the library. It uses the
// current dependencies, which are already downloaded and compiled.
func buildOld(t *testing.T, commit string, files []string) string {
	t.Helper()
	library, worker := t.TempDir(), t.TempDir()
	archive := filepath.Join(library, "old.tar")
	if out, err := exec.Command("git", "-C", "../..", "archive", "-o", archive, commit).CombinedOutput(); err != nil {
		t.Logf("git archive: %s", out)
		redistest.SkipMissing(t, "the full git history (git fetch --unshallow)")
	}
	run(t, library, "tar", "-xf", archive)
	run(t, "../..", "cp", "go.mod", library)
	run(t, "../../cmd/holdfast", "cp", "go.mod", "go.sum", worker)
	run(t, "worker", "cp", append(files, worker)...)
	run(t, worker, "go", "mod", "edit", "-module", "worker", "-replace", "github.com/holdfast-go/holdfast="+library)
	return build(t, worker, unoptimized)
}

// buildOldCLI compiles the CLI of an older commit, with the current dependencies.
func buildOldCLI(t *testing.T, commit string) string {
	t.Helper()
	library := t.TempDir()
	archive, dir := filepath.Join(library, "old.tar"), filepath.Join(library, "cmd", "holdfast")
	if exec.Command("git", "-C", "../..", "archive", "-o", archive, commit).Run() != nil {
		redistest.SkipMissing(t, "the full git history (git fetch --unshallow)")
	}
	run(t, library, "tar", "-xf", archive, "--exclude", "go.work")
	run(t, "../..", "cp", "go.mod", library)
	run(t, "../../cmd/holdfast", "cp", "go.mod", "go.sum", dir)
	run(t, dir, "go", "mod", "edit", "-replace", "github.com/holdfast-go/holdfast="+library)
	return build(t, dir, unoptimized)
}

// format3CLI is the CLI that several tests use.
var format3CLI = sharedCLI{commit: "6953d00"}

// A sharedCLI is an older CLI that is compiled once for all tests.
type sharedCLI struct {
	commit string
	dir    string // outlives the tests; TestMain sets it

	mu    sync.Mutex
	built bool
}

// path returns the program, and compiles it if no test has done so yet.
func (c *sharedCLI) path(t *testing.T) string {
	t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	program := filepath.Join(c.dir, "holdfast")
	if !c.built {
		run(t, ".", "mv", buildOldCLI(t, c.commit), program)
		c.built = true
	}
	return program
}
