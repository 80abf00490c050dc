package tests

import (
	"context"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

var (
	errorName = regexp.MustCompile(`(?m)^\t(Err\w+) += `)
	errorRow  = regexp.MustCompile("(?m)^\\| `(Err\\w+)` \\| [^|]*[^| ] \\| [^|]*[^| ] \\|$")
)

// Each error has a row that tells what it means and what to do.
func TestErrorsOfGettingStarted(t *testing.T) {
	source, err := os.ReadFile("errors.go")
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile("docs/getting-started.md")
	if err != nil {
		t.Fatal(err)
	}
	var declared, told []string
	for _, match := range errorName.FindAllStringSubmatch(string(source), -1) {
		declared = append(declared, match[1])
	}
	for _, match := range errorRow.FindAllStringSubmatch(string(text), -1) {
		told = append(told, match[1])
	}
	if len(declared) == 0 || !slices.Equal(told, declared) {
		t.Errorf("rows of docs/getting-started.md with all that they need: got %v, want %v", told, declared)
	}
	if slices.Index(told, "ErrLost") != 0 {
		t.Errorf("got rows %v, want ErrLost first", told)
	}
}

// What Getting started says of errors that a test or a caller may mistake.
func TestSurprisesOfGettingStarted(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		page, err := os.ReadFile("docs/getting-started.md")
		if err != nil {
			t.Fatal(err)
		}
		z := newHazard(t)
		if !strings.Contains(string(page), "One server takes `a{b`") {
			t.Error("it does not say that one server takes a name that a cluster refuses")
		}
		z.mustUnlock(z.mustLock(z.client.RLock("a{b")))

		stock := z.mustLock(z.direct().RLock("lock:stock"))
		err = z.client.RLock("orders").Do(z.ctx(), func(ctx context.Context) error {
			_, err := z.client.RLock("lock:stock").TryLock(ctx, 0, 0)
			return err
		})
		z.want("Do with an inner lock that is taken", err, holdfast.ErrNotAcquired)
		if said, _, _ := strings.Cut(err.Error(), ","); !strings.Contains(string(page), "`"+said) {
			t.Errorf("it does not show %q, the error of an inner lock", said)
		}
		z.mustUnlock(stock)
	})
}

// A recipe compiles anywhere once its Redis is replaced as the page says.
func TestRecipesCompileWhenCopied(t *testing.T) {
	redistest.Long(t)
	page, err := os.ReadFile("docs/recipes.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := regexp.MustCompile("(?m)^\\| `([^`]*)` \\| `([^`]*)`.* \\|$").FindAllStringSubmatch(string(page), -1)
	programs := regexp.MustCompile(`\]\(\.\./(examples/\w+/main\.go)\)`).FindAllStringSubmatch(string(page), -1)
	if len(programs) < 5 {
		t.Errorf("got %d programs, want more: are they still found?", len(programs))
	}
	for _, program := range programs {
		text, err := os.ReadFile(program[1])
		if err != nil {
			t.Fatal(err)
		}
		code := strings.Replace(string(text), "package main", "package recipe", 1) // which nobody has to link
		for _, row := range rows {
			mine := row[2]
			if strings.HasPrefix(mine, `"`) && strings.Contains(code, mine) {
				mine = "" // it is imported already
			}
			code = strings.ReplaceAll(code, row[1], mine)
		}
		if out, err := goTool(t, code, "build", "-o", os.DevNull); err != nil {
			t.Errorf("%s: a copy does not compile: %v\n%s", program[1], err, out)
		}
	}
}
