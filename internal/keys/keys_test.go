package keys

import (
	"strings"
	"testing"
)

// The expected slots are the replies of Redis 7.0 to CLUSTER KEYSLOT.
func TestSlotMatchesClusterKeyslot(t *testing.T) {
	for key, want := range map[string]int{
		"":                     0,
		"123456789":            12739,
		"foo":                  12182,
		"{user1000}.following": 3443,
		"{user1000}.followers": 3443,
		"foo{}{bar}":           8363,
		"foo{{bar}}zap":        4015,
		"foo{bar}{zap}":        5061,
	} {
		if got := Slot(key); got != want {
			t.Errorf("Slot(%q): got %d, want %d", key, got, want)
		}
	}
}

// Each name is Redisson's prefix followed by the lock's name, which is put in braces
// unless it already contains an opening brace.
func TestChannelQueueAndTimeoutNamesMatchRedisson(t *testing.T) {
	for prefix, companion := range map[string]func(string) string{
		"redisson_lock__channel": Channel, "redisson_lock_queue": Queue, "redisson_lock_timeout": Timeout,
	} {
		for name, want := range map[string]string{
			"order:7":  ":{order:7}",
			"{shop}:7": ":{shop}:7",
			"a{b":      ":a{b",
			"a}b":      ":{a}b}",
			"plain":    ":{plain}",
		} {
			if got := companion(name); got != prefix+want {
				t.Errorf("name %q: got %q, want %q", name, got, prefix+want)
			}
		}
	}
}

// Unbalanced or empty braces in a name put its channel and queue into another slot than
// the lock's key. Names with a valid hash tag or without braces are accepted.
func TestInOneSlotRejectsNamesWhoseKeysRedissonPutsInDifferentSlots(t *testing.T) {
	for _, name := range []string{"plain", "a{b}c", "{b}", "a{b}{c}", "}{x}", "{a}}", "naïve name", "{shop}:7"} {
		if !InOneSlot(name) {
			t.Errorf("InOneSlot(%q): got false, want true", name)
		}
	}
	for _, name := range []string{"a{b", "a}b", "a{}b", "{}", "{}x", "a{", "}", "a{}b{c}"} {
		if InOneSlot(name) {
			t.Errorf("InOneSlot(%q): got true, want false", name)
		}
	}
}

// InOneSlot is true exactly if the name's channel, queue and timeout keys are in its
// slot. It is true for every nonempty name without braces.
func FuzzInOneSlotAgreesWithSlot(f *testing.F) {
	f.Add("a{b}c")
	f.Add("}{")
	f.Fuzz(func(t *testing.T, name string) {
		if !strings.ContainsAny(name, "{}") && !InOneSlot(name) && name != "" {
			t.Errorf("InOneSlot(%q): got false for a name without braces, want true", name)
		}
		for _, companion := range []func(string) string{Channel, Queue, Timeout} {
			if InOneSlot(name) != (Slot(name) == Slot(companion(name))) {
				t.Errorf("InOneSlot(%q): got %v, but its key is in slot %d, %s in %d",
					name, InOneSlot(name), Slot(name), companion(name), Slot(companion(name)))
			}
		}
	})
}

func TestOnlyTwinsShareTheirAuxiliaryKeys(t *testing.T) {
	names := []string{"a", "{a}", "{{a}}", "a}b", "{a}b}", "{a}b", "b{a}", "ba", "{}", "{", "{a}:{b}", "a}:{b"}
	for _, a := range names {
		for _, b := range names {
			if got, want := Twin(a) == b, a != b && RateLog(a) == RateLog(b); got != want {
				t.Errorf("Twin(%q) == %q: got %v, want %v", a, b, got, want)
			}
		}
	}
}
