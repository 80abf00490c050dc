package redistest

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"testing"
)

// Each sample runs one row of a table, and as many consecutive samples as there are rows run
// all of them.
func TestConsecutiveSamplesRunEveryRowOnce(t *testing.T) {
	if os.Getenv("REDISTEST_TABLE") != "" {
		for name := range map[string]bool{"a": true, "b": true, "c": true} {
			RunRow(t, name, func(*testing.T) { fmt.Printf("<%s>\n", name) })
		}
		return
	}
	t.Parallel()
	run := func(sample string) []string {
		cmd := exec.Command(os.Args[0], "-test.run", "^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), "REDISTEST_TABLE=1", sampleVariable+"="+sample)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("sample %q: %v\n%s", sample, err, out)
		}
		return slices.Sorted(slices.Values(regexp.MustCompile(`<\w+>`).FindAllString(string(out), -1)))
	}
	rows := []string{"<a>", "<b>", "<c>"}
	if got := run(""); !slices.Equal(got, rows) {
		t.Errorf("without a sample: got %v, want %v", got, rows)
	}
	got := slices.Concat(run("7"), run("8"), run("9"))
	if slices.Sort(got); !slices.Equal(got, rows) {
		t.Errorf("three samples: got %v, want %v", got, rows)
	}
}
