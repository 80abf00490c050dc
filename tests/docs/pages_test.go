package docs

import (
	"bytes"
	"encoding/json"
	"go/format"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// pages are all documents: those of the root, and docs with its folders.
func pages(t *testing.T) []string {
	t.Helper()
	all, err := filepath.Glob("*.md")
	if err != nil || len(all) == 0 {
		t.Fatalf("no pages in the root: %v", err)
	}
	err = filepath.WalkDir("docs", func(path string, _ fs.DirEntry, err error) error {
		if filepath.Ext(path) == ".md" {
			all = append(all, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

var block = regexp.MustCompile("(?ms)^```go\n(.*?)^```$")

// goBlocks are the Go code blocks of a page.
func goBlocks(t *testing.T, page string) (blocks []string) {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	for _, match := range block.FindAllStringSubmatch(string(text), -1) {
		blocks = append(blocks, match[1])
	}
	return blocks
}

// A code block is a program, which is compiled here, or it stands word for word in an
// example, which is compiled and run with the tests.
func TestCodeOfThePagesCompiles(t *testing.T) {
	var files []string
	for _, pattern := range []string{"example*_test.go", "examples/*/main.go", "examples/adapters/*/*.go"} {
		found, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, found...)
	}
	var examples []byte
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		examples = append(examples, text...)
	}
	total := 0
	for _, page := range pages(t) {
		for _, code := range goBlocks(t, page) {
			total++
			if formatted, err := format.Source([]byte(code)); err != nil || string(formatted) != code {
				t.Errorf("%s: gofmt would change this block (%v):\n%s", page, err, code)
			}
			switch {
			case strings.HasPrefix(code, "package main"):
				if out, err := goTool(t, code, "build", "-o", os.DevNull); err != nil {
					t.Errorf("%s: the program does not compile: %v\n%s", page, err, out)
				}
			case !strings.Contains(flat(string(examples)), flat(code)):
				t.Errorf("%s: this block is in no example:\n%s", page, code)
			}
		}
	}
	if total < 3 {
		t.Errorf("got %d code blocks in all pages, want more: are they still found?", total)
	}
}

// flat is code without its indentation.
func flat(code string) string {
	lines := strings.Split(strings.TrimSpace(code), "\n")
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	return strings.Join(lines, "\n")
}

// goTool runs a command of go on a program, as if that were a package of this module;
// nothing is written into the tree.
func goTool(t *testing.T, program string, command ...string) (output string, err error) {
	t.Helper()
	root, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	source, overlay := filepath.Join(dir, "main.go"), filepath.Join(dir, "overlay.json")
	text, err := json.Marshal(map[string]any{"Replace": map[string]string{filepath.Join(root, "readme-program", "main.go"): source}})
	if err != nil {
		t.Fatal(err)
	}
	for file, content := range map[string][]byte{source: []byte(program), overlay: text} {
		if err := os.WriteFile(file, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	args := append(command, "-overlay", overlay, "./readme-program")
	cmd := exec.Command("go", args...)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	err = cmd.Run()
	return out.String(), err
}

// The README's program runs as it is against a real server, but for its address.
func TestProgramOfTheReadmeRuns(t *testing.T) {
	t.Parallel()
	program := goBlocks(t, "README.md")[0]
	const address = "localhost:6379"
	if !strings.Contains(program, address) {
		t.Fatalf("the README's first block does not dial %s:\n%s", address, program)
	}
	server := redistest.Start(t)
	out, err := goTool(t, strings.Replace(program, address, server.Addr(), 1), "run")
	if want := "processing order 42\n"; err != nil || out != want {
		t.Errorf("got %q, %v, want %q", out, err, want)
	}
	if n, err := server.Do(t.Context(), "DBSIZE").Int(); n != 0 || err != nil {
		t.Errorf("it left %d keys (%v), want none", n, err)
	}
}

// The README names the versions that go.mod asks for.
func TestVersionsOfTheReadme(t *testing.T) {
	var text [2]string
	for i, file := range []string{"README.md", "go.mod"} {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		text[i] = string(content)
	}
	for said, asked := range map[string]string{
		`This needs Go (\d+\.\d+) `: `(?m)^go (\d+\.\d+)`,
		`\) (\d+\.\d+) or later\.`:  `/go-redis/v9 v(\d+\.\d+)`,
	} {
		got, want := regexp.MustCompile(said).FindStringSubmatch(text[0]), regexp.MustCompile(asked).FindStringSubmatch(text[1])
		if got == nil || want == nil || got[1] != want[1] {
			t.Errorf("got %q, want the version of %q", got, want)
		}
	}
}

// Without Redis, the program reports the cause and exits with a failure.
func TestProgramOfTheReadmeWithoutRedis(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	program := strings.Replace(goBlocks(t, "README.md")[0], "localhost:6379", fixture.ClosedAddr, 1)
	out, err := goTool(t, program, "run")
	if want := `acquire "lock:orders:42": dial tcp ` + fixture.ClosedAddr + ": connect: connection refused\n"; err == nil || !strings.Contains(out, want) { // go-redis may log a last dial after it
		t.Errorf("got %q, %v, want a failure and %q", out, err, want)
	}
}

var (
	pageLink = regexp.MustCompile(`(?:\]\(|src=")([^)#"]*)(?:#([^)]*))?[)"]`)
	fenced   = regexp.MustCompile("(?ms)^```.*?^```$")
	heading  = regexp.MustCompile(`(?m)^#+ (.*)$`)
	unlinked = regexp.MustCompile(`[^\p{L}\p{N} _-]`)
)

// anchors are what a link can name in a page: its headings, as GitHub writes them.
func anchors(t *testing.T, page string) (all []string) {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	for _, match := range heading.FindAllStringSubmatch(fenced.ReplaceAllString(string(text), ""), -1) {
		all = append(all, strings.ReplaceAll(unlinked.ReplaceAllString(strings.ToLower(match[1]), ""), " ", "-"))
	}
	return all
}

// Links within the tree lead to a file, and to a heading in it if they name one.
func TestLinksOfThePages(t *testing.T) {
	for _, page := range pages(t) {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range pageLink.FindAllStringSubmatch(string(text), -1) {
			target, anchor := page, match[2]
			if strings.Contains(match[1], "://") {
				continue
			}
			if match[1] != "" {
				target = filepath.Join(filepath.Dir(page), match[1])
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: a link leads nowhere: %v", page, err)
				continue
			}
			if anchor != "" && !slices.Contains(anchors(t, target), anchor) {
				t.Errorf("%s: %s has no heading #%s", page, target, anchor)
			}
		}
	}
}

// Users copy examples, so no example may lock a name that could be the key of their data.
func TestExamplesUsePrefixedNames(t *testing.T) {
	constructor := regexp.MustCompile(`(?:Lock|Semaphore|Latch)\((?:ctx, )?"([^"]+)"`)
	prefixed := regexp.MustCompile(`^(lock|semaphore|latch):`)
	for _, pattern := range []string{
		"README.md", "doc.go", "example*_test.go", "examples/*/*.go", "examples/*/*/*.go",
		"docs/choosing-a-lock.md", "docs/testing.md",
		"docs/getting-started.md", "docs/recipes.md", "docs/security.md", "docs/observability.md",
		"docs/cli.md", "docs/redisson.md", "cmd/holdfast/internal/demo/summary.go",
	} {
		files, err := filepath.Glob(pattern)
		if len(files) == 0 {
			t.Fatalf("%s: got no files (%v), want some", pattern, err)
		}
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, match := range constructor.FindAllSubmatch(text, -1) {
				if !prefixed.Match(match[1]) {
					t.Errorf("%s: got name %q, want one that matches %s", file, match[1], prefixed)
				}
			}
		}
	}
}
