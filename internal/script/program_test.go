package script_test

import (
	"regexp"
	"slices"
	"testing"

	"github.com/holdfast-go/holdfast/fairlock"
	"github.com/holdfast-go/holdfast/fencedlock"
	"github.com/holdfast-go/holdfast/latch"
	"github.com/holdfast-go/holdfast/ratelimiter"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/rwlock"
	"github.com/holdfast-go/holdfast/semaphore"
)

// forbidden matches a use of KEYS or ARGV without an index, and the names K and A.
var (
	comment   = regexp.MustCompile(`--[^\n]*`)
	forbidden = regexp.MustCompile(`\b(KEYS|ARGV)\b[^\[]|#(KEYS|ARGV)\b[^\[]|\b[KA]\b`)
)

// In the combined program, KEYS and ARGV belong to the whole call, and K and A are the
// offsets of one operation. A script must therefore not count KEYS or ARGV, pass them on,
// or use the names K and A. The test also checks its own pattern against good and bad
// samples.
func TestScriptsReadKeysAndArgumentsOnlyByIndex(t *testing.T) {
	for _, v := range slices.Concat(rlock.Verbs(), fairlock.Verbs(), fencedlock.Verbs(), rwlock.Verbs(), semaphore.Verbs(), latch.Verbs(),
		ratelimiter.Verbs()) {
		if slices.Contains([]string{"semaphore.idle", "ratelimiter.acquire", "fairlock.last_attempt"}, v.Name) {
			continue // it wraps another script, like those of package advisory
		}
		if found := forbidden.FindString(comment.ReplaceAllString(v.Source, "")); found != "" {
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
