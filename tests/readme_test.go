package tests

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"go/format"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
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
	for _, pattern := range []string{"example*_test.go", "examples/*/main.go", "examples/adapters/*/main.go"} {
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
	if want := "order 42 is ours alone\n"; err != nil || out != want {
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

// Without a Redis it ends too, and says why.
func TestProgramOfTheReadmeWithoutRedis(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	program := strings.Replace(goBlocks(t, "README.md")[0], "localhost:6379", nobodyListens, 1)
	out, err := goTool(t, program, "run")
	if want := `acquire "lock:orders:42": dial tcp ` + nobodyListens + ": connect: connection refused\n"; err != nil || !strings.Contains(out, want) { // go-redis may tell of a last dial after it
		t.Errorf("got %q, %v, want %q in it", out, err, want)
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

// pkg.go.dev does not show the methods of an alias, so the package's own page lists those of Lock and Hold. Its links
// lead somewhere.
func TestMethodsOnThePackagesPage(t *testing.T) {
	text, err := os.ReadFile("doc.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, link := range regexp.MustCompile(`holdfast/blob/main/([^#\s]+)(?:#(\S+))?`).FindAllStringSubmatch(string(text), -1) {
		if all := anchors(t, link[1]); link[2] != "" && !slices.Contains(all, link[2]) {
			t.Errorf("doc.go: %s has no heading #%s", link[1], link[2])
		}
	}
	var want, got []string
	for _, kind := range []reflect.Type{reflect.TypeFor[holdfast.Lock](), reflect.TypeFor[holdfast.Hold]()} {
		for i := range kind.NumMethod() {
			want = append(want, kind.Method(i).Name)
		}
	}
	for _, match := range regexp.MustCompile(`(?m)^//\t([A-Z]\w*)\(`).FindAllStringSubmatch(string(text), -1) {
		got = append(got, match[1])
	}
	slices.Sort(want)
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("methods in doc.go: got %v, want %v", got, want)
	}
}

// What is refused before anything is sent is told in the words of the page.
func TestRefusalsOfTheFailuresPage(t *testing.T) {
	text, err := os.ReadFile("docs/failures.md")
	if err != nil {
		t.Fatal(err)
	}
	rdb := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{"127.0.0.1:1"}})
	defer rdb.Close()
	client, err := holdfast.New(rdb)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	unnamed, err := holdfast.New(rdb, holdfast.WithNameMapper(func(string) string { return "" }))
	if err != nil {
		t.Fatal(err)
	}
	defer unnamed.Close()
	lock := func(client *holdfast.Client, name string, lease time.Duration) error {
		_, err := client.RLock(name).Lock(t.Context(), holdfast.WithLease(lease))
		return err
	}
	_, watchdog := holdfast.New(rdb, holdfast.WithWatchdogTimeout(50*time.Millisecond))
	for _, err := range []error{
		lock(client, "orders", 500*time.Microsecond), lock(client, "orders", -1), lock(client, "orders", 20*365*24*time.Hour), watchdog,
		lock(client, "", time.Second), lock(client, strings.Repeat("x", 513), time.Second), lock(unnamed, "orders", time.Second),
		lock(client, "a{b", time.Second),
	} {
		if !errors.Is(err, holdfast.ErrInvalidDuration) && !errors.Is(err, holdfast.ErrInvalidName) {
			t.Errorf("got %v, want a refusal", err)
			continue
		}
		_, reason, _ := strings.Cut(err.Error(), ": holdfast: invalid ")
		_, reason, _ = strings.Cut(reason, ": ")
		if !strings.Contains(string(text), err.Error()+"`") && (reason == "" || !strings.Contains(string(text), "`… "+reason+"`")) {
			t.Errorf("docs/failures.md: got neither %q nor its end, want one", err)
		}
	}
}

// What a program's own mistakes are told, too.
func TestMistakesOfTheFailuresPage(t *testing.T) {
	text, err := os.ReadFile("docs/failures.md")
	if err != nil {
		t.Fatal(err)
	}
	rdb := redis.NewClient(&redis.Options{Addr: "127.0.0.1:1"})
	defer rdb.Close()
	ring := redis.NewRing(&redis.RingOptions{})
	defer ring.Close()
	client, err := holdfast.New(rdb)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	closed, err := holdfast.New(rdb)
	if err != nil {
		t.Fatal(err)
	}
	if err := closed.Close(); err != nil {
		t.Fatal(err)
	}
	made := func(rdb redis.UniversalClient, opts ...holdfast.Option) error {
		_, err := holdfast.New(rdb, opts...)
		return err
	}
	lock := func(l holdfast.Lock, opts ...holdfast.AcquireOption) error {
		_, err := l.Lock(t.Context(), opts...)
		return err
	}
	_, look := closed.RLock("orders").IsLocked(t.Context())
	var none *holdfast.Client
	for _, err := range []error{
		made(nil), made(rdb, nil), made(ring), lock(none.RLock("orders")), lock(closed.RLock("orders")), look,
		lock(client.RLock("orders", nil)), lock(client.RLock("orders"), nil),
	} {
		if err == nil {
			t.Error("got no error, want one")
			continue
		}
		told, _, _ := strings.Cut(err.Error(), "it moves keys") // the page leaves the reason out
		_, end, _ := strings.Cut(told, ": holdfast: ")
		if told = strings.TrimSpace(told); !strings.Contains(string(text), "`"+told) && (end == "" || !strings.Contains(string(text), "`… "+end+"`")) {
			t.Errorf("docs/failures.md: got neither %q nor its end, want one", told)
		}
	}
	if err := none.Close(); err != nil {
		t.Errorf("Close of a nil client: got %v, want nil", err)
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

// comments are the doc comments of the root package's types and constructors, by name.
func comments(t *testing.T) map[string]string {
	t.Helper()
	all := map[string]string{}
	for _, file := range []string{"client.go", "named.go"} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range regexp.MustCompile(`(?m)((?:^//.*\n)+)^(type|func \(c \*Client\)) (\w+)`).FindAllStringSubmatch(string(text), -1) {
			all[match[2]+" "+match[3]] = strings.Join(strings.Fields(strings.ReplaceAll(match[1], "//", " ")), " ")
		}
	}
	return all
}

// go doc shows no methods of an alias: its comment says where they are, and names them.
func TestCommentsNameTheMethodsOfAliases(t *testing.T) {
	every := reflect.TypeFor[holdfast.Lock]()
	told := comments(t)
	for name, kind := range map[string]reflect.Type{
		"Lock": every, "Hold": reflect.TypeFor[holdfast.Hold](),
		"FencedLock": reflect.TypeFor[*holdfast.FencedLock](), "ReadWriteLock": reflect.TypeFor[*holdfast.ReadWriteLock](),
		"Semaphore": reflect.TypeFor[*holdfast.Semaphore](), "PermitSemaphore": reflect.TypeFor[*holdfast.PermitSemaphore](),
		"CountDownLatch": reflect.TypeFor[*holdfast.CountDownLatch](),
	} {
		_, methods, found := strings.Cut(told["type "+name], "Its methods are documented at ["+strings.TrimPrefix(kind.String(), "*")+"]: ")
		if !found {
			t.Errorf("%s: its comment does not say that its methods are documented at %v", name, kind)
		}
		methods, _, _ = strings.Cut(methods, ".")
		named := strings.FieldsFunc(methods, func(r rune) bool { return !unicode.IsLetter(r) })
		for i := range kind.NumMethod() {
			method := kind.Method(i).Name
			if _, general := every.MethodByName(method); !general && method != "Single" && !slices.Contains(named, method) {
				t.Errorf("%s: its comment does not name %s", name, method)
			}
		}
	}
}

// Who locks the name of his data loses them with the lock. It is said wherever a first lock is made.
func TestNamesAreSaidToBeKeysOfTheirOwn(t *testing.T) {
	const words = "key of its own"
	for _, page := range []string{"README.md", "docs/getting-started.md", "doc.go"} {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(text), words) {
			t.Errorf("%s does not say %q", page, words)
		}
	}
	told := comments(t)
	for _, name := range []string{"RLock", "FairLock", "FencedLock", "ReadWriteLock", "Semaphore", "PermitSemaphore", "CountDownLatch", "NamedLocks"} {
		if !strings.Contains(told["func (c *Client) "+name], words) {
			t.Errorf("the comment of Client.%s does not say %q", name, words)
		}
	}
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

// Users copy examples, so no example may lock a name that could be the key of their data.
func TestExamplesUsePrefixedNames(t *testing.T) {
	constructor := regexp.MustCompile(`(?:Lock|Semaphore|Latch)\((?:ctx, )?"([^"]+)"`)
	prefixed := regexp.MustCompile(`^(lock|semaphore|latch):`)
	for _, pattern := range []string{
		"README.md", "doc.go", "example*_test.go", "examples/*/*.go", "examples/*/*/*.go",
		"docs/getting-started.md", "docs/recipes.md", "docs/security.md", "docs/observability.md",
		"docs/on-call.md", "docs/from-redisson.md", "cmd/holdfast/summary.go",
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
