package mutations

import (
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
)

// A source has the contents of Go and Lua files, by their path in the repository.
type source map[string]string

// testDirs are the directories that belong to neither the library nor the CLI.
var testDirs = []string{"bench", "examples", "tests", "internal/faultproxy", "internal/mutations", "internal/redistest"}

// readSource reads the files that a mutation can edit.
func readSource(repository fs.FS) (source, error) {
	s := source{}
	err := fs.WalkDir(repository, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (slices.Contains(testDirs, name) || name != "." && strings.HasPrefix(d.Name(), ".")):
			return fs.SkipDir
		case path.Ext(name) != ".go" && path.Ext(name) != ".lua", strings.HasSuffix(name, "_test.go"):
			return nil
		}
		text, err := fs.ReadFile(repository, name)
		s[name] = string(text)
		return err
	})
	return s, err
}

// mutate returns the files that m edits, with their new contents. Each edit applies to the
// result of the previous ones.
func (s source) mutate(m Mutation) (source, error) {
	s = maps.Clone(s)
	mutated := source{}
	for _, e := range m.Edits {
		name, err := s.find(e)
		if err != nil {
			return nil, fmt.Errorf("mutation %q: %w", m.Name, err)
		}
		// Blank lines make up for removed ones. Later declarations then keep their
		// positions, which are part of what importers are compiled against.
		before, after, _ := strings.Cut(s[name], e.Old)
		removed := max(0, strings.Count(e.Old, "\n")-strings.Count(e.New, "\n"))
		s[name] = before + e.New + strings.Replace(after, "\n", strings.Repeat("\n", removed+1), 1)
		mutated[name] = s[name]
	}
	return mutated, nil
}

// find returns the path of the file with the only occurrence of an edit's text.
func (s source) find(e Edit) (string, error) {
	var found []string
	for name, text := range s {
		if e.File == "" || strings.HasSuffix("/"+name, "/"+e.File) {
			found = append(found, slices.Repeat([]string{name}, strings.Count(text, e.Old))...)
		}
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		slices.Sort(found)
		return "", fmt.Errorf("got %d occurrences of %q, want 1: %s", len(found), e.Old, strings.Join(found, ", "))
	case e.File != "":
		return "", fmt.Errorf("got 0 occurrences of %q in %s, want 1", e.Old, e.File)
	}
	return "", fmt.Errorf("got 0 occurrences of %q, want 1", e.Old)
}
