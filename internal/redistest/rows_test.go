package redistest

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestShortRunsOnlyTheQuickRows(t *testing.T) {
	const variable = "REDISTEST_QUICK_ROWS"
	if pattern := os.Getenv(variable); pattern != "" {
		QuickRows(t, pattern)
		for _, name := range []string{"plain", "plain again", "fair/killed"} {
			RunRow(t, name, func(*testing.T) { fmt.Printf("<%s>\n", name) })
		}
		return
	}
	t.Parallel()
	for _, c := range []struct {
		pattern, flag, want string
		fails               bool
	}{
		{"plain|.*/killed", "-test.short=true", "<fair/killed> <plain>", false},
		{"plain", "-test.short=false", "<fair/killed> <plain again> <plain>", false},
		{"renamed", "-test.short=true", "", true},
		{"plain", "-test.run=" + t.Name() + "/fair", "", false},
	} {
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.short", c.flag)
		cmd.Env = append(os.Environ(), variable+"="+c.pattern, sampleVariable+"=")
		out, err := cmd.CombinedOutput()
		rows := regexp.MustCompile(`<.+>`).FindAllString(string(out), -1)
		slices.Sort(rows)
		if got := strings.Join(rows, " "); got != c.want || (err != nil) != c.fails {
			t.Errorf("%q with %s: got the rows %q and the error %v, want %q and failure=%v\n%s",
				c.pattern, c.flag, got, err, c.want, c.fails, out)
		}
	}
}
