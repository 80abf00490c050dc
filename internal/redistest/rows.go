package redistest

import (
	"flag"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// RunRow runs test as a parallel subtest, which is one row of t's table. [QuickRows] and
// "make test-race" skip some rows, so they must not depend on each other.
func RunRow(t *testing.T, name string, test func(t *testing.T)) {
	t.Helper()
	t.Run(name, func(row *testing.T) {
		topLevel, rest, _ := strings.Cut(row.Name(), "/")
		if quick, ok := quickRows.Load(topLevel); ok && !quick.(*rowFilter).admit(rest) {
			Long(row)
		}
		tables.add(t, row.Name())
		row.Parallel() // returns after t has added all of its rows
		skipUnlessSampled(t, row)
		test(row)
	})
}

// QuickRows makes the rows of a top-level test [Long], except for those that match a
// regular expression. It is matched against the whole name of the row as "go test -v" prints
// it, without the test's name. Call it before [RunRow] or [RunVirtual].
//
// With -short, the test fails if no row matches, so that renaming a row cannot remove a rule
// from CI.
func QuickRows(t *testing.T, pattern string) {
	t.Helper()
	quick := &rowFilter{pattern: regexp.MustCompile("^(" + pattern + ")$")}
	quickRows.Store(t.Name(), quick)
	t.Cleanup(func() {
		selectsRows := strings.Contains(flag.Lookup("test.run").Value.String(), "/")
		if testing.Short() && !quick.matched.Load() && !selectsRows && !t.Skipped() {
			t.Errorf("QuickRows: got no row that matches %q, want at least one", pattern)
		}
	})
}

// quickRows has the *rowFilter of each test that has called QuickRows, by the test's name.
var quickRows sync.Map

type rowFilter struct {
	pattern *regexp.Regexp
	matched atomic.Bool
}

// admit reports whether a row is quick, and records that the test has such a row.
func (f *rowFilter) admit(row string) bool {
	if !f.pattern.MatchString(row) {
		return false
	}
	f.matched.Store(true)
	return true
}
