package wire

import (
	"regexp"
	"slices"
	"testing"

	"github.com/holdfast-go/holdfast/fairlock"
	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/counter"
	"github.com/holdfast-go/holdfast/internal/fencedlock"
	"github.com/holdfast-go/holdfast/internal/latch"
	"github.com/holdfast-go/holdfast/internal/lockvalue"
	"github.com/holdfast-go/holdfast/internal/ratelimiter"
	"github.com/holdfast-go/holdfast/internal/rwlock"
	"github.com/holdfast-go/holdfast/internal/semaphore"
	"github.com/holdfast-go/holdfast/rlock"
)

var allScripts = slices.Concat(rlock.Scripts(), fairlock.Scripts(), fencedlock.Scripts(), rwlock.Scripts(), semaphore.Scripts(),
	latch.Scripts(), ratelimiter.Scripts(), advisory.Scripts(), lockvalue.Scripts(), counter.Scripts())

// innerCall matches how a script passes its keys or its arguments to another script.
var innerCall = regexp.MustCompile(`, KEYS, K\b|, ARGV, A\b`)

// forbidden matches a use of KEYS or ARGV without an index, and the names K and A.
var (
	comment   = regexp.MustCompile(`--[^\n]*`)
	forbidden = regexp.MustCompile(`\b(KEYS|ARGV)\b[^\[]|#(KEYS|ARGV)\b[^\[]|\b[KA]\b`)
)

// In the combined program, KEYS and ARGV belong to the whole call, and K and A are the
// offsets of one operation. A script must therefore not count KEYS or ARGV, pass them on,
// or use the names K and A, except to run another script. The test also checks its own
// pattern against good and bad samples.
func TestScriptsReadKeysAndArgumentsOnlyByIndex(t *testing.T) {
	for _, v := range allScripts {
		if found := forbidden.FindString(innerCall.ReplaceAllString(comment.ReplaceAllString(v.Source, ""), "")); found != "" {
			t.Errorf("%s: got %q, want KEYS and ARGV read only by index, and no variable K or A", v.Name, found)
		}
	}
	for _, bad := range []string{"return #ARGV\n", "unpack(KEYS)", "local A = 1", "ipairs(ARGV) do", "#KEYS >"} {
		if !forbidden.MatchString(bad) {
			t.Errorf("%q: got no match, want one", bad)
		}
	}
	for _, good := range []string{"#ARGV[1] > 12", "KEYS[1],", "ARGV[i]", "'HKEYS', KEYS[1]"} {
		if forbidden.MatchString(good) {
			t.Errorf("%q: got a match, want none", good)
		}
	}
}

// Only a position that has a name can be compared with the operation that Go builds.
func TestWrappersNameThePositionsThatTheySkipOrOverwrite(t *testing.T) {
	unnamed := regexp.MustCompile(`(?m)\bA \+ (\w+ \+ )*\d|^\s*(ARGV\[[^]]*\], )*ARGV\[[^]]*\d`)
	for _, v := range allScripts {
		if found := unnamed.FindString(comment.ReplaceAllString(v.Source, "")); found != "" {
			t.Errorf("%s: got %q, want a name such as innerArg", v.Name, found)
		}
	}
	for _, bad := range []string{"ARGV, A + 7)", "A + innerArg + 1", "  ARGV[innerArg + 5] = '0'", "ARGV[entryArg], ARGV[7] = '', ''"} {
		if !unnamed.MatchString(bad) {
			t.Errorf("%q: got no match, want one", bad)
		}
	}
}
