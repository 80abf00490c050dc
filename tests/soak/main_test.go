package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Every way to ask for help exits with status 0, and prints all commands and the flags
// -duration and -seed.
func TestHelpSucceedsAndNamesEveryCommand(t *testing.T) {
	for _, args := range []string{"-h", "--help", "help", "run -h", "check -h", "mutations -h", "controls -h"} {
		t.Run(args, func(t *testing.T) {
			status, out := runCaptured(t, strings.Fields(args)...)
			if status != 0 {
				t.Errorf("exit status: got %d, want 0", status)
			}
			for _, want := range []string{"soak run", "soak check", "soak mutations", "soak controls",
				"-duration", "-seed"} {
				if !strings.Contains(out, want) {
					t.Errorf("output: got\n%s\nwant it to contain %q", out, want)
				}
			}
		})
	}
}

func TestAnInvalidCommandLineFailsWithItsReason(t *testing.T) {
	for args, want := range map[string]string{
		"chek":         "the commands are run, check and mutations",
		"-sed 1":       "-sed",
		"check":        "no history file given",
		"check -short": "-short",
	} {
		t.Run(args, func(t *testing.T) {
			if status, out := runCaptured(t, strings.Fields(args)...); status != 1 || !strings.Contains(out, want) {
				t.Errorf("got the exit status %d and the output\n%s\nwant 1 and output that contains %q", status, out, want)
			}
		})
	}
}

// runCaptured runs a command line, and returns its exit status and output.
func runCaptured(t *testing.T, args ...string) (status int, output string) {
	t.Helper()
	file, err := os.Create(filepath.Join(t.TempDir(), "output"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	stdout, stderr := os.Stdout, os.Stderr
	os.Stdout, os.Stderr = file, file
	defer func() { os.Stdout, os.Stderr = stdout, stderr }()
	status = runCommand(args)
	text, err := os.ReadFile(file.Name())
	if err != nil {
		t.Fatal(err)
	}
	return status, string(text)
}
