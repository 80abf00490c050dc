package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// "make test" runs this test, so that a change to the library cannot silently invalidate
// a mutation.
func TestMutationsApply(t *testing.T) {
	root, err := libraryRoot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	texts := map[string]string{}
	for _, c := range controls {
		for _, e := range c.edits {
			path := filepath.Join(root, e.file)
			if _, read := texts[path]; !read {
				text, err := os.ReadFile(path)
				if err != nil {
					t.Fatal(err)
				}
				texts[path] = string(text)
			}
			if n := strings.Count(texts[path], e.old); n != 1 {
				t.Errorf("%s: %s has its text %d times, want once: %q", c.name, e.file, n, e.old)
			}
		}
	}
}
