package script

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestCommentsAreStrippedButStringsAndLinesAreKept(t *testing.T) {
	for source, want := range map[string]string{
		"-- it's a comment\n\treturn 1 -- \"one\"\n": "\nreturn 1\n",
		`return '--', "--" -- two`:                   `return '--', "--"`,
		`return 'it\'s -- text', "'" -- it's not`:    `return 'it\'s -- text', "'"`,
		`return '\\' -- a backslash`:                 `return '\\'`,
		"return 1 - -1 -- two\r\n":                   "return 1 - -1\n",
	} {
		if got := stripComments(source); got != want {
			t.Errorf("%q: got %q, want %q", source, got, want)
		}
	}
}

func TestTheProgramHasNoCommentsAndKeepsItsLineNumbers(t *testing.T) {
	commented := NewProgram(New("a", "-- a secret\n-- of two lines\nerror('here')")).source
	blank := NewProgram(New("a", "\n\nerror('here')")).source
	if commented != blank || strings.Contains(commented, "--") {
		t.Errorf("got\n%s\nwant no comments, and the same lines as\n%s", commented, blank)
	}
	if got, want := strings.Count(blank, "\n"), 7+strings.Count(dispatch, "\n"); got != want {
		t.Errorf("got %d lines, want %d", got, want)
	}
}

// stripComments works line by line.
func TestNoScriptHasAStringOrCommentOfSeveralLines(t *testing.T) {
	multiline, scripts := regexp.MustCompile(`\[=*\[|\\\r?\n`), 0
	err := filepath.WalkDir("../..", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".lua" {
			return err
		}
		scripts++
		source, err := os.ReadFile(path)
		if multiline.Match(source) {
			t.Errorf("%s: got %q, want no long bracket or continued line", path, multiline.Find(source))
		}
		return err
	})
	if err != nil || scripts == 0 {
		t.Errorf("got %d scripts and %v, want some", scripts, err)
	}
}
