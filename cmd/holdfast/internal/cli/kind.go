package cli

import (
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/pflag"
)

// kindSpellings lists each value of --kind, followed by the other names of its type.
var kindSpellings = [][]string{
	{"rlock", "plain", "reentrant"},
	{"fair"},
	{"fenced"},
	{"multi"},
	{"red"},
	{"rw", "readwrite"},
	{"semaphore"},
	{"permits", "permitsemaphore", "permitexpirablesemaphore"},
	{"latch", "countdownlatch"},
	{"ratelimiter", "limiter"},
}

// CanonicalKind returns the kind that text names, such as "fair" for "FairLock", or text
// itself if there is none. It ignores case, spaces, separators, the suffix "Lock" and
// Redisson's prefix "R".
func CanonicalKind(text string) string {
	word := strings.Map(func(r rune) rune {
		if r == '_' || r == '/' || unicode.In(r, unicode.White_Space, unicode.Pd, unicode.Cf) {
			return -1
		}
		return unicode.ToLower(r)
	}, text)
	for _, spellings := range kindSpellings {
		for _, name := range spellings {
			if slices.Contains([]string{name, name + "lock", "r" + name, "r" + name + "lock"}, word) {
				return spellings[0]
			}
		}
	}
	return text
}

// KindFlag defines --kind, whose value passes through CanonicalKind. The command must
// reject the kinds that it does not support.
func KindFlag(flags *pflag.FlagSet, kind *string, initial, usage string) {
	*kind = initial
	flags.Var((*kindValue)(kind), "kind", usage)
}

type kindValue string

func (k *kindValue) Type() string   { return "string" }
func (k *kindValue) String() string { return string(*k) }

func (k *kindValue) Set(text string) error {
	*k = kindValue(CanonicalKind(text))
	return nil
}
