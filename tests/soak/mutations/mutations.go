// Package mutations lists the bugs that the soak test injects into the library to show
// that its checks can fail. The soak command defines, for each name, the round that
// exposes the bug and the checks that must catch it.
//
// The package imports only the standard library, so that "make test" can verify quickly
// that every mutation still matches the library's source.
package mutations

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A Mutation is an injected bug. One without edits misconfigures the servers or the
// clients instead of changing the library.
type Mutation struct {
	Name  string
	Edits []Edit
}

// An Edit replaces a text that occurs exactly once in a file. The file's path is relative
// to the root of the repository.
type Edit struct{ File, Old, New string }

// Named returns the mutation with the given name.
func Named(name string) (m Mutation, found bool) {
	i := slices.IndexFunc(All, func(m Mutation) bool { return m.Name == name })
	if i < 0 {
		return Mutation{}, false
	}
	return All[i], true
}

// Apply returns the mutated contents of the files under root that m edits, by path. It
// writes nothing. It fails if an edit no longer matches the source.
func (m Mutation) Apply(root string) (map[string]string, error) {
	files := map[string]string{}
	for _, e := range m.Edits {
		path := filepath.Join(root, e.File)
		if _, read := files[path]; !read {
			text, err := os.ReadFile(path)
			if err != nil {
				return nil, fmt.Errorf("mutation %q: %w", m.Name, err)
			}
			files[path] = string(text)
		}
		if n := strings.Count(files[path], e.Old); n != 1 {
			return nil, fmt.Errorf("mutation %q: occurrences of %q in %s: got %d, want 1; update tests/soak/mutations/list.go",
				m.Name, e.Old, e.File, n)
		}
		files[path] = strings.Replace(files[path], e.Old, e.New, 1)
	}
	return files, nil
}
