package interop

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the golden files in testdata")

// A golden is the path of a file that contains a test's expected output.
type golden string

const (
	resultsFile  golden = "testdata/results.txt"
	versionsFile golden = "testdata/versions.txt"
)

// traceFile returns the golden file with the commands that one side sends for a lock
// type.
func traceFile(lockType, side string) golden {
	return golden("testdata/traces/" + lockType + "-" + side + ".txt")
}

// goldenMu serializes comparisons, because the deployments are tested in parallel and
// share each trace file, which -update may rewrite.
var goldenMu sync.Mutex

// check fails the test if compare returns an error.
func (g golden) check(t testing.TB, got string) {
	t.Helper()
	if err := g.compare(got); err != nil {
		t.Error(err)
	}
}

// compare returns an error if the file differs from got. With -update it rewrites the
// file instead.
func (g golden) compare(got string) error {
	goldenMu.Lock()
	defer goldenMu.Unlock()
	want, err := os.ReadFile(string(g))
	switch {
	case err == nil && string(want) == got:
		return nil
	case *update:
		return os.WriteFile(string(g), []byte(got), 0o644)
	case err != nil:
		return err
	}
	return fmt.Errorf("%s: got:\n%swant:\n%s(scripts/interop.sh -update rewrites the file)", g, got, want)
}

// hasOtherHeader reports whether the file's first line differs from header. It returns
// false for an unreadable file, so that compare reports the error.
func (g golden) hasOtherHeader(header string) bool {
	text, err := os.ReadFile(string(g))
	return err == nil && !strings.HasPrefix(string(text), header+"\n")
}
