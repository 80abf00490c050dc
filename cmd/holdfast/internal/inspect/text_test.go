package inspect_test

import (
	"slices"
	"testing"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

func TestMatchesAgreesWithRedisGlobPatterns(t *testing.T) {
	t.Parallel()
	rdb := redistest.Start(t).Client(t)
	names := []string{"a", "ab", "abc", "b", "a*c", "a?c", "[a]", "a-c", "a]c", `a\c`, "", "äb", "aXbXc", "^a", "a\nc"}
	for _, name := range names {
		rdb.Set(t.Context(), name, 1, 0)
	}
	for _, pattern := range []string{
		"*", "a*", "*c", "a?c", "a\\*c", "[ab]", "[a-c]*", "[^a]*", "[^a]", "a[]]c", "a[*]c", "\\[a\\]", "?b", "??b", "a*b*c", "", "[", "a[", "a\\", "[c-a]", "[a\\]]*", "**b**", "a[^b]c", "[a-]*", "\\^a",
	} {
		want := rdb.Keys(t.Context(), pattern).Val()
		slices.Sort(want)
		var got []string
		for _, name := range names {
			if inspect.Matches(pattern, name) {
				got = append(got, name)
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", pattern, got, want)
		}
	}
}

func TestTextEscapesUnprintableCharacters(t *testing.T) {
	for name, want := range map[string]string{
		`orders:42`: `orders:42`, `say "hi"`: `say "hi"`, "Bücher": "Bücher", `a\b`: `a\b`, `a\x1b\"b"`: `a\x1b\"b"`, "a\\\n": `a\\\n`,
		"\x1b[2Jgone": `\x1b[2Jgone`, "a\nb": `a\nb`, "a\u202eb": `a\u202eb`, "\xff": `\xff`,
	} {
		if got := inspect.Text(name); got != want {
			t.Errorf("%q: got %s, want %s", name, got, want)
		}
	}
}

func FuzzUnescapeReversesText(f *testing.F) {
	for _, name := range []string{"a\tb", "\xff\x00ü", " ", "  a\\ ", "\\\"\n", "a\u202e\u0085'"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		text := inspect.Text(name)
		if got, ok := inspect.Unescape(text); text != name && (!ok || got != name) {
			t.Errorf("%s: got %q, %v, want %q", text, got, ok, name)
		}
	})
}
