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
)

// ordinary lists the bugs that ordinary tests must catch.
var ordinary = slices.Concat(backlog, cliAddresses, cliProtection, disconnected, errorRules, eviction, exclusion, failover,
	fallbacks, finish, grace, graceWaits, groups, host, names, observers, options, otherData, policies, ratelimiter,
	redisClient, stalls, telemetry, waiting, wakeups, withoutPubSub, work)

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

// An Edit replaces a text that occurs exactly once in the source of the library and the
// CLI, so it still applies after that text has moved to another file.
type Edit struct {
	Old, New string

	// File is needed only if several files contain Old. It is the end of a path, such as
	// "owner.go" or "rlock/acquire.lua".
	File string
}

func edit(old, replacement string) Edit { return Edit{Old: old, New: replacement} }

func (e Edit) in(file string) Edit { e.File = file; return e }

// mutate returns a mutation with one edit.
func mutate(name, test, old, replacement string) Mutation {
	return Mutation{Name: name, Test: test, Edits: []Edit{edit(old, replacement)}}
}

// in sets the file of the edit that mutate has created.
func (m Mutation) in(file string) Mutation { m.Edits = []Edit{m.Edits[0].in(file)}; return m }

func (m Mutation) long() Mutation              { m.Long = true; return m }
func (m Mutation) onValkey() Mutation          { m.Valkey = true; return m }
func (m Mutation) panics(text string) Mutation { m.Panic = text; return m }

// Apply returns the mutated contents of the files under root that m edits, by absolute
// path. It writes nothing, and fails if an edit no longer matches the source.
func (m Mutation) Apply(root string) (map[string]string, error) {
	root, err := filepath.Abs(root)
	if err != nil {
		return nil, err
	}
	original, err := readSource(os.DirFS(root))
	if err != nil {
		return nil, fmt.Errorf("mutation %q: %w", m.Name, err)
	}
	mutated, err := original.mutate(m)
	if err != nil {
		return nil, err
	}
	files := map[string]string{}
	for path, text := range mutated {
		files[filepath.Join(root, path)] = text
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
