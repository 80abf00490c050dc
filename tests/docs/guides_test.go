package docs

import (
	"context"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

var (
	errorName = regexp.MustCompile(`(?m)^\t(Err\w+) += `)
	errorRow  = regexp.MustCompile("(?m)^\\| `(Err\\w+)` \\| [^|]*[^| ] \\| [^|]*[^| ] \\|$")
)

// Each sentinel error has a table row with its meaning and an action. The rows are in the
// order of errors.go, with ErrLost first.
func TestTheReferenceListsEverySentinelError(t *testing.T) {
	source, err := os.ReadFile("errors.go")
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile("docs/reference.md")
	if err != nil {
		t.Fatal(err)
	}
	var declared, documented []string
	for _, match := range errorName.FindAllStringSubmatch(string(source), -1) {
		declared = append(declared, match[1])
	}
	for _, match := range errorRow.FindAllStringSubmatch(string(text), -1) {
		documented = append(documented, match[1])
	}
	if len(declared) == 0 || !slices.Equal(documented, declared) {
		t.Errorf("complete error rows in docs/reference.md: got %v, want %v", documented, declared)
	}
	if slices.Index(documented, "ErrLost") != 0 {
		t.Errorf("got rows %v, want ErrLost first", documented)
	}
}

// A standalone server accepts a name that a cluster rejects, and Do returns the
// ErrNotAcquired of an inner lock with the text that the tutorial shows.
func TestThePitfallsInTheGuidesAreReal(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		page, err := os.ReadFile("docs/getting-started.md")
		if err != nil {
			t.Fatal(err)
		}
		z := fixture.New(t)
		if !strings.Contains(readFile(t, "docs/reference.md"), "A standalone server accepts `a{b`") {
			t.Error("the reference does not warn that a standalone server accepts names that a cluster rejects")
		}
		z.MustUnlock(z.MustLock(z.Client.RLock("a{b")))

		stock := z.MustLock(z.DirectClient().RLock("lock:stock"))
		err = z.Client.RLock("orders").Do(z.Ctx(), func(ctx context.Context) error {
			_, err := z.Client.RLock("lock:stock").TryLock(ctx, 0, 0)
			return err
		})
		z.WantError("Do with an inner lock that is taken", err, holdfast.ErrNotAcquired)
		if prefix, _, _ := strings.Cut(err.Error(), ","); !strings.Contains(string(page), "`"+prefix) {
			t.Errorf("the page does not show %q, the error of an inner lock", prefix)
		}
		z.MustUnlock(stock)
	})
}

// Each program that examples/README.md links to compiles after the replacements in that
// page's table, which remove the examples' helper package anyredis.
func TestExamplesCompileWhenCopied(t *testing.T) {
	redistest.Long(t)
	page, err := os.ReadFile("examples/README.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := regexp.MustCompile("(?m)^\\| `([^`]*)` \\| `([^`]*)`.* \\|$").FindAllStringSubmatch(string(page), -1)
	programs := regexp.MustCompile(`\]\(([\w-]+/main\.go)\)`).FindAllStringSubmatch(string(page), -1)
	if len(programs) < 5 {
		t.Errorf("got %d linked programs, want at least 5", len(programs))
	}
	for _, program := range programs {
		if program[1] == "quorum/main.go" || program[1] == "tracing/main.go" {
			continue // one needs several servers, and the other is a separate module
		}
		text, err := os.ReadFile("examples/" + program[1])
		if err != nil {
			t.Fatal(err)
		}
		code := strings.Replace(string(text), "package main", "package recipe", 1) // skips linking
		for _, row := range rows {
			replacement := row[2]
			if strings.HasPrefix(replacement, `"`) && strings.Contains(code, replacement) {
				replacement = "" // already imported
			}
			code = strings.ReplaceAll(code, row[1], replacement)
		}
		if out, err := goTool(t, code, "build", "-o", os.DevNull); err != nil {
			t.Errorf("%s: a copy does not compile: %v\n%s", program[1], err, out)
		}
	}
}

func TestTheIndexListsEveryExample(t *testing.T) {
	entries, err := os.ReadDir("examples")
	if err != nil {
		t.Fatal(err)
	}
	index := readFile(t, "examples/README.md")
	for _, entry := range entries {
		if name := entry.Name(); entry.IsDir() && name != "internal" && !strings.Contains(index, "| ["+name+"](") {
			t.Errorf("examples/README.md has no row for %s", name)
		}
	}
}

// The primitives are the results of Client's methods that have a name in Redis.
func TestTheReferenceHasASampleForEveryPrimitive(t *testing.T) {
	calls := []string{"TryLock", "Lead", "WithRetry"}
	client, named := reflect.TypeFor[*holdfast.Client](), reflect.TypeFor[interface{ Name() string }]()
	for i := range client.NumMethod() {
		if method := client.Method(i); method.Type.NumOut() == 1 && method.Type.Out(0).Implements(named) {
			calls = append(calls, method.Name)
		}
	}
	if !slices.Contains(calls, "RateLimiter") {
		t.Fatalf("got %v, want all primitives", calls)
	}
	page := readFile(t, "docs/reference.md")
	for _, call := range calls {
		_, section, _ := strings.Cut(page, "\n### `"+call+"`\n")
		section, _, _ = strings.Cut(section, "\n##")
		sample := goBlock.FindString(section)
		if strings.Contains(section, "[sample](../README.md#") {
			sample = strings.Join(goBlocks(t, "README.md"), "")
		}
		if !strings.Contains(sample, "."+call+"(") {
			t.Errorf("%s: got no sample that calls it", call)
		}
	}
}

// The tutorial's program is compiled with the other Go blocks. Its handler must be the one
// that examples/http-handler tests.
func TestTheTutorialEndsWithTheTestedHandler(t *testing.T) {
	blocks := goBlocks(t, "docs/getting-started.md")
	_, handler, found := strings.Cut(blocks[len(blocks)-1], "\nfunc pay(")
	if !found || !strings.Contains(readFile(t, "examples/http-handler/main.go"), handler) {
		t.Errorf("got the handler\n%s\nwant that of examples/http-handler", handler)
	}
}
