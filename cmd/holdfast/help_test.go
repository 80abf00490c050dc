package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mattn/go-runewidth"
	"github.com/spf13/cobra"
)

// The help of every command, including those that cobra adds, fits in 80 columns and has
// an example. No flag shows a default of 0s.
func TestHelpFitsIn80Columns(t *testing.T) {
	root := rootCommand(os.Stdout, os.Stderr)
	addBuiltinCommands(root)
	for queue := []*cobra.Command{root}; len(queue) > 0; queue = queue[1:] {
		cmd := queue[0]
		queue = append(queue, cmd.Commands()...)
		var help strings.Builder
		cmd.SetOut(&help)
		cmd.InitDefaultHelpFlag()
		cmd.InitDefaultVersionFlag()
		if err := cmd.Help(); err != nil {
			t.Fatal(err)
		}
		path := cmd.CommandPath()
		if !strings.Contains(help.String(), "\nExamples:\n") {
			t.Errorf("%s: got no example, want one", path)
		}
		if strings.Contains(strings.Join(strings.Fields(help.String()), " "), "default 0s") {
			t.Errorf("%s: got a default of 0s, want none:\n%s", path, &help)
		}
		for line := range strings.SplitSeq(help.String(), "\n") {
			if n := runewidth.StringWidth(strings.ReplaceAll(line, "\t", "        ")); n > 80 {
				t.Errorf("%s: got %d columns, want at most 80: %s", path, n, line)
			}
		}
	}
}

// A page usually outlives the advice on it, so a message must name the section.
func TestPointersToTheManualNameASectionThatExists(t *testing.T) {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	pointer := regexp.MustCompile(`(docs/[\w/-]+\.md)(?:#([\w-]+))?`)
	comment := regexp.MustCompile(`(?m)^\s*//.*$`)
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		} else if strings.HasSuffix(file, "_test.go") {
			continue
		}
		for _, match := range pointer.FindAllStringSubmatch(comment.ReplaceAllString(string(source), ""), -1) {
			page, _ := os.ReadFile("../../" + match[1]) // a missing page has no headings
			heading := regexp.MustCompile(`(?mi)^#+ ` + strings.ReplaceAll(match[2], "-", `\W+`) + `$`)
			if !heading.Match(page) {
				t.Errorf("%s: got %s, want a section of the manual", file, match[0])
			}
		}
	}
}
