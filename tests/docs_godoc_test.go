package tests

import (
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/holdfast-go/holdfast"
)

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
