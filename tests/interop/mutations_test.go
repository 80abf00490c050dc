package interop

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast/internal/mutations"
	"github.com/holdfast-go/holdfast/internal/script"
)

const repositoryRoot = "../.."

// mutantVariable is set in a test process that was built with a mutation.
const mutantVariable = "HOLDFAST_INTEROP_MUTANT"

// Each mutation makes the library differ from Redisson in one detail. This package is
// rebuilt with it, and the subtest that covers that detail must fail.
func TestDifferencesFromRedissonAreDetected(t *testing.T) {
	skipInCore(t)
	if os.Getenv(mutantVariable) != "" {
		return
	}
	t.Parallel()
	for _, m := range mutations.Interop {
		t.Run(m.Name, func(t *testing.T) {
			t.Parallel()
			overlay, err := m.Overlay(repositoryRoot, t.TempDir())
			if err != nil {
				t.Fatal(err)
			}
			subtest := strings.ReplaceAll(m.Test, "DEPLOYMENT", strings.ReplaceAll(deployments[0].name, " ", "_"))
			parts := strings.Split(subtest, "/")
			for i, part := range parts {
				parts[i] = "^" + regexp.QuoteMeta(part) + "$"
			}
			run := exec.Command("go", "test", "-count=1", "-timeout=120s", "-overlay", overlay, "-run", strings.Join(parts, "/"))
			run.Env = append(os.Environ(), mutantVariable+"=1", deploymentsVariable+"="+deployments[0].name)
			out, err := run.CombinedOutput()
			if err == nil || !strings.Contains(string(out), "--- FAIL: "+subtest) {
				t.Errorf("go test: got %v, want a failure of %s:\n%s", err, subtest, out)
				return
			}
			results.note("mutation %q: detected by %s", m.Name, subtest)
		})
	}
}

// mutateScripts returns a copy of scripts that contains a mutation of their Lua files.
func mutateScripts(t *testing.T, m mutations.Mutation, scripts []*script.Script) []*script.Script {
	t.Helper()
	files, err := m.Apply(repositoryRoot)
	if err != nil {
		t.Fatal(err)
	}
	scripts = slices.Clone(scripts)
	for path, mutated := range files {
		original, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		i := slices.IndexFunc(scripts, func(s *script.Script) bool { return s.Source == string(original) })
		if i < 0 {
			t.Fatalf("got no script with the source of %s, want one", path)
		}
		scripts[i] = script.New(scripts[i].Name, mutated)
	}
	return scripts
}
