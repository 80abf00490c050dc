package holdfast_test

import (
	"encoding/json"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/holdfast-go/holdfast"

// layers are the packages of the library, the lowest first: each may import only what lies below its own layer. A new package
// gets its layer here first.
var layers = map[string]int{}

func init() {
	for layer, packages := range [][]string{
		{"locking", "internal/script", "internal/keys", "internal/waitline", "internal/callsite", "internal/waitgraph", "tracing"},
		{"pubsub", "watchdog", "internal/advisory"},
		{"internal/backend"},  // what the locks of one client share
		{"internal/holding"},  // who has a lock, and how it ends
		{"internal/presence"}, // what people on call see of a client
		{"internal/engine"},   // one call of Lock on its way
		{"internal/group"},    // several locks as one
		{"internal/quorum"},
		{"rlock", "fairlock", "fencedlock", "rwlock", "semaphore", "latch", "redlock", "multilock"},
		{""}, // package holdfast
		{"holdfasttest"},
	} {
		for _, pkg := range packages {
			layers[pkg] = layer
		}
	}
}

// sideways are the imports within a layer that are meant.
var sideways = map[string]string{
	"internal/waitline": "internal/callsite", // where each waiter was called
	"fairlock":          "rlock",             // a plain lock with a queue before it: what a hold does is the same
	"fencedlock":        "rlock",             // a plain lock with a token
	"rwlock":            "rlock",             // a writer is renewed as the owner of a plain lock
	"multilock":         "redlock",           // a quorum lock can be a member
	"internal/script":   "internal/keys",     // it splits calls by slot
	"tracing":           "locking",           // it tells the contract's errors apart
}

// users are the folders that stand on the library, and enter through the root like anyone else. It does not use those
// under internal, but its tests do, and its command.
var users = []string{"cmd", "examples", "docs", "interop", "bench", "soak", "tests", "internal/redistest", "internal/faultproxy", "internal/inspect"}

// libraries are the modules that the library may stand on.
var libraries = []string{
	"github.com/redis/go-redis/v9", "github.com/google/uuid", "github.com/cenkalti/backoff/v4", "go.opentelemetry.io/otel",
}

// forTests are the modules that only tests, examples, holdfasttest and the demo stand on. Programs that import the
// library do not build them, but find them in their module graph.
var forTests = []string{miniredisModule, "go.uber.org/goleak", "pgregory.net/rapid"}

const miniredisModule = "github.com/alicebob/miniredis/v2"

// Whoever imports the library gets all that its go.mod names, at least in these versions.
func TestRequiredModules(t *testing.T) {
	out, err := exec.Command("go", "mod", "edit", "-json").Output()
	if err != nil {
		t.Fatal(err)
	}
	var mod struct {
		Require []struct {
			Path     string
			Indirect bool
		}
		Replace []any
	}
	if err := json.Unmarshal(out, &mod); err != nil {
		t.Fatal(err)
	}
	for _, required := range mod.Require {
		if !required.Indirect && !fromLibrary(required.Path) && !slices.Contains(forTests, required.Path) {
			t.Errorf("go.mod requires %s: what only tests need goes into the module tests/", required.Path)
		}
	}
	if len(mod.Replace) > 0 {
		t.Error("go.mod replaces modules: then go install refuses the command")
	}
}

func TestImportsOnlyGoDown(t *testing.T) {
	seen := map[string]bool{}
	err := fs.WalkDir(os.DirFS("."), ".", func(file string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") {
			return err
		}
		pkg := path.Dir(file)
		if pkg == "." {
			pkg = ""
		}
		if outside(pkg) {
			return nil
		}
		layer, ok := layers[pkg]
		if !ok {
			t.Errorf("package %s has no layer", pkg)
			return nil
		}
		seen[pkg] = true
		parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.ImportsOnly)
		if err != nil {
			return err
		}
		for _, spec := range parsed.Imports {
			imported, err := strconv.Unquote(spec.Path.Value)
			if err != nil {
				return err
			}
			checkImport(t, file, pkg, layer, imported)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for pkg := range layers {
		if !seen[pkg] {
			t.Errorf("package %q has a layer but no files", pkg)
		}
	}
}

// Only a program that imports holdfasttest links it, miniredis or package testing.
func TestLibraryLinksNoTestCode(t *testing.T) {
	args := []string{"list", "-deps", module + "/internal/inspect"} // the CLI imports that too
	for pkg := range layers {
		if pkg != "holdfasttest" {
			args = append(args, path.Join(module, pkg))
		}
	}
	out, err := exec.Command("go", args...).Output()
	if err != nil {
		t.Fatal(err)
	}
	linked := strings.Fields(string(out))
	if !slices.Contains(linked, module) {
		t.Fatalf("got %q, want the library and its dependencies", linked)
	}
	for _, unwanted := range []string{"testing", miniredisModule, module + "/holdfasttest"} {
		if slices.Contains(linked, unwanted) {
			t.Errorf("got a dependency on %s, want none", unwanted)
		}
	}
}

func outside(pkg string) bool {
	for _, folder := range users {
		if pkg == folder || strings.HasPrefix(pkg, folder+"/") {
			return true
		}
	}
	return false
}

func checkImport(t *testing.T, file, pkg string, layer int, imported string) {
	t.Helper()
	inner, ours := strings.CutPrefix(imported, module)
	if !ours {
		if pkg == "holdfasttest" && strings.HasPrefix(imported, miniredisModule) {
			return
		}
		if strings.Contains(strings.Split(imported, "/")[0], ".") && !fromLibrary(imported) {
			t.Errorf("%s imports %s, which is none of the library's dependencies", file, imported)
		}
		return
	}
	inner = strings.TrimPrefix(inner, "/")
	switch below, ok := layers[inner]; {
	case !ok:
		t.Errorf("%s imports %s, which has no layer", file, imported)
	case below > layer, below == layer && sideways[pkg] != inner:
		t.Errorf("%s in layer %d imports %s in layer %d", file, layer, inner, below)
	}
}

func fromLibrary(imported string) bool {
	for _, library := range libraries {
		if imported == library || strings.HasPrefix(imported, library+"/") {
			return !strings.HasPrefix(imported, "go.opentelemetry.io/otel/sdk")
		}
	}
	return false
}
