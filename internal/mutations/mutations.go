// Package mutations lists deliberate bugs, which show that the tests can fail. They are
// injected with a build overlay, so the working tree is not modified.
//
// The package's test verifies that every mutation still applies. With -inject, it also
// runs those that ordinary tests must catch:
//
//	make mutations                            # all
//	make mutations ONLY='no local handoff'    # by name
//
// The modules tests/soak and tests/interop run the lists in soak.go and interop.go.
package mutations

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// ordinary lists the bugs that ordinary tests must catch.
var ordinary = slices.Concat(backlog, cliAddresses, cliProtection, disconnected, errorRules, exclusion, failover, fallbacks,
	grace, groups, host, names, observers, options, otherData, policies, ratelimiter, redisClient, stalls, telemetry, waiting, wakeups, work)

// A Mutation is a deliberate bug.
type Mutation struct {
	Name  string
	Edits []Edit

	// Test selects the tests that must fail. It is a pattern for "go test -run" that
	// begins with the name of a test, or with enough of it to identify its package.
	Test   string
	Long   bool   // the tests run without -short
	Valkey bool   // the tests run on Valkey
	Panic  string // a crash with this text in its message counts as a failure
}

// An Edit replaces a text that occurs exactly once in a file. The file's path is relative
// to the root of the repository.
type Edit struct{ File, Old, New string }

// mutate returns a mutation with one edit.
func mutate(name, test, file, old, replacement string) Mutation {
	return Mutation{Name: name, Test: test, Edits: []Edit{{file, old, replacement}}}
}

func (m Mutation) long() Mutation              { m.Long = true; return m }
func (m Mutation) onValkey() Mutation          { m.Valkey = true; return m }
func (m Mutation) panics(text string) Mutation { m.Panic = text; return m }

// Apply returns the mutated contents of the files under root that m edits, by absolute
// path. It writes nothing, and fails if an edit no longer matches the source.
func (m Mutation) Apply(root string) (map[string]string, error) {
	files := map[string]string{}
	for _, e := range m.Edits {
		path, err := filepath.Abs(filepath.Join(root, e.File))
		if err != nil {
			return nil, err
		}
		if _, read := files[path]; !read {
			text, err := os.ReadFile(path)
			if err != nil {
				return nil, fmt.Errorf("mutation %q: %w", m.Name, err)
			}
			files[path] = string(text)
		}
		if n := strings.Count(files[path], e.Old); n != 1 {
			return nil, fmt.Errorf("mutation %q: %s: got %d occurrences of %q, want 1", m.Name, e.File, n, e.Old)
		}
		// Blank lines make up for removed ones. Later declarations then keep their
		// positions, which are part of what importers are compiled against.
		before, after, _ := strings.Cut(files[path], e.Old)
		removed := max(0, strings.Count(e.Old, "\n")-strings.Count(e.New, "\n"))
		files[path] = before + e.New + strings.Replace(after, "\n", strings.Repeat("\n", removed+1), 1)
	}
	return files, nil
}

// Overlay writes the result of Apply to the existing directory dir, and returns the path
// of a file for "go build -overlay".
func (m Mutation) Overlay(root, dir string) (string, error) {
	files, err := m.Apply(root)
	if err != nil {
		return "", err
	}
	replace := map[string]string{}
	for path, text := range files {
		replace[path] = filepath.Join(dir, fmt.Sprintf("%d-%s", len(replace), filepath.Base(path)))
		if err := os.WriteFile(replace[path], []byte(text), 0o644); err != nil {
			return "", err
		}
	}
	content, err := json.Marshal(struct{ Replace map[string]string }{replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(dir, "overlay.json")
	return overlay, os.WriteFile(overlay, content, 0o644)
}
