// Package mutations lists the bugs that the interoperability tests inject into the
// library to show that they can fail. Its own test needs neither Java nor Redis, so
// "make test" detects a change to the library that invalidates a mutation.
package mutations

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/holdfast-go/holdfast/internal/script"
)

// A File mutation replaces text in a source file of the library. It is applied with a
// build overlay, so the working tree is not modified.
type File struct {
	Name     string
	Path     string // relative to the library's root
	Old, New string
	Test     string // the subtest that must fail; DEPLOYMENT stands for a deployment's name
}

// Files are the differences from Redisson that the tests against Java must detect.
var Files = []File{
	{
		Name: "another channel",
		Path: "internal/keys/keys.go",
		Old:  `"redisson_lock__channel"`,
		New:  `"redisson_lock_channel"`,
		Test: "TestLocksAreSharedWithRedisson/DEPLOYMENT/RLock/names",
	},
	{
		Name: "a score without the waiter lease",
		Path: "fairlock/acquire.lua",
		Old:  "local expiry = now + waiterLease + allowance",
		New:  "local expiry = now + allowance",
		Test: "TestGoAndJavaWaitersShareOneFairQueue/DEPLOYMENT/FairLock/queue:_scores",
	},
	{
		Name: "an observer without Redisson's channel",
		Path: "internal/observe/observation.go",
		Old:  "shared := keys.Channel(o.key)",
		New:  "shared := keys.SemaphoreChannel(o.key)",
		Test: "TestValuesAndObserversWorkAlongsideRedisson/DEPLOYMENT/RLock/Java's_unlock_is_observed",
	},
	{
		Name: "grants that expire after half the interval",
		Path: "ratelimiter/prune.lua",
		Old:  "now / 1000 - interval)",
		New:  "now / 1000 - interval / 2)",
		Test: "TestGoAndJavaTogetherStayWithinTheRate/DEPLOYMENT/10_per_100ms",
	},
}

// Overlay writes the mutated file and an overlay for it to dir. It returns the overlay's
// path, for "go test -overlay".
func (m File) Overlay(dir string) (string, error) {
	root, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/holdfast-go/holdfast").Output()
	if err != nil {
		return "", fmt.Errorf("locate the library: %w", err)
	}
	original := filepath.Join(strings.TrimSpace(string(root)), m.Path)
	source, err := os.ReadFile(original)
	if err != nil {
		return "", err
	}
	mutated, err := replaceOnce(string(source), m.Old, m.New)
	if err != nil {
		return "", fmt.Errorf("mutation %q: %s: %w", m.Name, m.Path, err)
	}
	mutant := filepath.Join(dir, "mutant")
	if err := os.WriteFile(mutant, []byte(mutated), 0o600); err != nil {
		return "", err
	}
	content, err := json.Marshal(map[string]map[string]string{"Replace": {original: mutant}})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(dir, "overlay.json")
	return overlay, os.WriteFile(overlay, content, 0o600)
}

// A Script mutation replaces text in one Lua script at run time.
type Script struct {
	Name     string
	Script   string // the script's name
	Old, New string
}

// The script mutations that the random histories of each type must detect.
var (
	ReadWriteLock = []Script{
		{"a read release shortens the writer's lease", "rwlock.read_release", "values[1] == 'read' and ", ""},
		{"a reader has no lease key", "rwlock.read", "redis.call('SET', KEYS[2], '1', 'PX', ARGV[1])", ""},
	}
	Semaphore = []Script{
		{"permits are released twice", "semaphore.release", "redis.call('ZREM', KEYS[2], ARGV[1]) == 0 or ", ""},
		{"a duplicate acquires more permits", "semaphore.acquire", "expiry, holder) == 1", "expiry, holder) >= 0"},
		{"expired permits are not reclaimed", "semaphore.acquire", "if free then free = redis.call('INCRBY', KEYS[1], permits) end", ""},
	}
	PermitSemaphore = []Script{
		{"a duplicate acquires more permits", "permits.acquire", "'DECRBY', KEYS[1], added)", "'DECRBY', KEYS[1], n)"},
		{"expired permits are not reclaimed", "permits.acquire", "if free then free = redis.call('INCRBY', KEYS[1], #expired) end", ""},
	}
)

// Apply returns a copy of scripts that contains the mutation.
func (m Script) Apply(scripts []*script.Script) ([]*script.Script, error) {
	i := slices.IndexFunc(scripts, func(s *script.Script) bool { return s.Name == m.Script })
	if i < 0 {
		return nil, fmt.Errorf("mutation %q: no script is named %s", m.Name, m.Script)
	}
	mutated, err := replaceOnce(scripts[i].Source, m.Old, m.New)
	if err != nil {
		return nil, fmt.Errorf("mutation %q: %s: %w", m.Name, m.Script, err)
	}
	scripts = slices.Clone(scripts)
	scripts[i] = script.New(m.Script, mutated)
	return scripts, nil
}

func replaceOnce(source, old, replacement string) (string, error) {
	if n := strings.Count(source, old); n != 1 {
		return "", fmt.Errorf("got %d occurrences of %q, want 1", n, old)
	}
	return strings.Replace(source, old, replacement, 1), nil
}
