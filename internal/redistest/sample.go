package redistest

import (
	"hash/crc32"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
)

// sampleVariable is set by "make test-race", which runs only a sample of the expensive
// tests. Its value is a number, and consecutive numbers select consecutive rows of a table.
const sampleVariable = "HOLDFAST_SAMPLE"

// Heavy skips a test in a sampled run. Use it for a simulated load or hour that takes the
// race detector several seconds, if smaller tests run the same code.
func Heavy(t testing.TB) {
	t.Helper()
	if os.Getenv(sampleVariable) != "" {
		t.Skipf("too heavy for a run with %s", sampleVariable)
	}
}

// RunRow runs test as a parallel subtest, which is one row of t's table. A sampled run skips
// all rows of t but one, so they must not depend on each other.
func RunRow(t *testing.T, name string, test func(t *testing.T)) {
	t.Helper()
	t.Run(name, func(row *testing.T) {
		tables.add(t, row.Name())
		row.Parallel() // returns after t has added all of its rows
		if value := os.Getenv(sampleVariable); value != "" {
			sample, err := strconv.ParseUint(value, 10, 32)
			if err != nil {
				row.Fatalf("%s must be a number: %v", sampleVariable, err)
			}
			if tables.selectRow(t, sample) != row.Name() {
				row.Skipf("%s selects another row", sampleVariable)
			}
		}
		test(row)
	})
}

// A tableIndex has the names of the rows of each test that has called RunRow.
type tableIndex struct {
	mu   sync.Mutex
	rows map[*testing.T][]string
}

var tables = tableIndex{rows: map[*testing.T][]string{}}

func (x *tableIndex) add(t *testing.T, row string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.rows[t] = append(x.rows[t], row)
}

func (x *tableIndex) selectRow(t *testing.T, sample uint64) string {
	x.mu.Lock()
	defer x.mu.Unlock()
	rows := x.rows[t]
	slices.Sort(rows) // a table may be a map
	// Many tables have a row for each lock type. The offset makes one run cover all types.
	offset := uint64(crc32.ChecksumIEEE([]byte(t.Name())))
	return rows[(sample+offset)%uint64(len(rows))]
}
