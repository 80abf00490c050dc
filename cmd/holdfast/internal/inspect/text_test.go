package inspect_test

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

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

// Short patterns from a small alphabet reach the malformed classes and escapes, in which
// glob dialects differ. Redis compares bytes as signed or unsigned, depending on the
// processor, so ranges are tested only with ASCII.
func TestMatchesAgreesWithRedisOnRandomPatterns(t *testing.T) {
	t.Parallel()
	rdb := redistest.Start(t).Client(t)
	random := rand.New(rand.NewPCG(1, 2))
	for _, alphabet := range []string{`aabc/***??[[]]^--\!{`, "aa\xc3\xa4***??[]^\\"} {
		text := func(longest int) string {
			b := make([]byte, 1+random.IntN(longest))
			for i := range b {
				b[i] = alphabet[random.IntN(len(alphabet))]
			}
			return string(b)
		}
		rdb.FlushAll(t.Context())
		for range 300 {
			rdb.Set(t.Context(), text(5), 1, 0)
		}
		names := rdb.Keys(t.Context(), "*").Val()
		slices.Sort(names)
		pipe := rdb.Pipeline()
		replies := map[string]*redis.StringSliceCmd{}
		for range 5000 {
			pattern := text(8)
			replies[pattern] = pipe.Keys(t.Context(), pattern)
		}
		if _, err := pipe.Exec(t.Context()); err != nil {
			t.Fatal(err)
		}
		for pattern, reply := range replies {
			got := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !inspect.Matches(pattern, name) })
			if want := slices.Sorted(slices.Values(reply.Val())); !slices.Equal(got, want) {
				t.Fatalf("%q: got %q, want %q", pattern, got, want)
			}
		}
	}
}

// A matcher that tries every position for every star would never finish.
func TestMatchesEndsWithManyStars(t *testing.T) {
	stars, name := strings.Repeat("*0", 50), strings.Repeat("0", 200)
	for pattern, want := range map[string]bool{stars + "*x": false, stars + "*": true} {
		if got := inspect.Matches(pattern, name); got != want {
			t.Errorf("%q: got %v, want %v", pattern, got, want)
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
