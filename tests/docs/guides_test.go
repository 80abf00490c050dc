package docs

import (
	"context"
	"os"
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
func TestGettingStartedListsEverySentinelError(t *testing.T) {
	source, err := os.ReadFile("errors.go")
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile("docs/getting-started.md")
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
		t.Errorf("complete error rows in docs/getting-started.md: got %v, want %v", documented, declared)
	}
	if slices.Index(documented, "ErrLost") != 0 {
		t.Errorf("got rows %v, want ErrLost first", documented)
	}
}

// A standalone server accepts a name that a cluster rejects, and Do returns the
// ErrNotAcquired of an inner lock with the text that the page shows.
func TestThePitfallsInGettingStartedAreReal(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		page, err := os.ReadFile("docs/getting-started.md")
		if err != nil {
			t.Fatal(err)
		}
		z := fixture.New(t)
		if !strings.Contains(string(page), "A standalone server accepts `a{b`") {
			t.Error("the page does not warn that a standalone server accepts names that a cluster rejects")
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

// Each program that docs/recipes.md links to compiles after the replacements in that
// page's table, which remove the examples' helper package anyredis.
func TestRecipesCompileWhenCopied(t *testing.T) {
	redistest.Long(t)
	page, err := os.ReadFile("docs/recipes.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := regexp.MustCompile("(?m)^\\| `([^`]*)` \\| `([^`]*)`.* \\|$").FindAllStringSubmatch(string(page), -1)
	programs := regexp.MustCompile(`\]\(\.\./(examples/[\w-]+/main\.go)\)`).FindAllStringSubmatch(string(page), -1)
	if len(programs) < 5 {
		t.Errorf("got %d linked programs, want at least 5", len(programs))
	}
	for _, program := range programs {
		text, err := os.ReadFile(program[1])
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
