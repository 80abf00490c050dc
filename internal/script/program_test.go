package script_test

import (
	"regexp"
	"slices"
	"testing"

	"github.com/holdfast-go/holdfast/fairlock"
	"github.com/holdfast-go/holdfast/fencedlock"
	"github.com/holdfast-go/holdfast/latch"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/rwlock"
	"github.com/holdfast-go/holdfast/semaphore"
)

// In the program a script's KEYS and ARGV are those of the whole call, and K and A tell where its own begin (NewProgram).
// So it may not count them, pass them on, or have names like these.
var (
	comment = regexp.MustCompile(`--[^\n]*`)
	whole   = regexp.MustCompile(`\b(KEYS|ARGV)\b[^\[]|#(KEYS|ARGV)\b[^\[]|\b[KA]\b`)
)

func TestScriptsReadTheirOwnByIndex(t *testing.T) {
	for _, v := range slices.Concat(rlock.Verbs(), fairlock.Verbs(), fencedlock.Verbs(), rwlock.Verbs(), semaphore.Verbs(), latch.Verbs()) {
		if v.Name == "semaphore.idle" {
			continue // it wraps another script, like those of package advisory
		}
		if found := whole.FindString(comment.ReplaceAllString(v.Source, "")); found != "" {
			t.Errorf("%s: %q: KEYS and ARGV are read by index alone, and K and A are taken", v.Name, found)
		}
	}
	for _, bad := range []string{"return #ARGV\n", "unpack(KEYS)", "local A = 1", "ipairs(ARGV) do", "#KEYS >"} {
		if !whole.MatchString(bad) {
			t.Errorf("%q is not found", bad)
		}
	}
	for _, good := range []string{"#ARGV[1] > 12", "KEYS[1],", "ARGV[i]", "'HKEYS', KEYS[1]"} {
		if whole.MatchString(good) {
			t.Errorf("%q is found", good)
		}
	}
}
