package redistest

import (
	"hash/crc32"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
)

// sampleVariable is set by "make test-race", which runs only one row of each table. Its value
// is a number, and consecutive numbers select consecutive rows.
const sampleVariable = "HOLDFAST_SAMPLE"

// skipUnlessSampled skips row if the run is sampled and selects another row of table. All
// rows must have been added to tables.
func skipUnlessSampled(table, row *testing.T) {
	value := os.Getenv(sampleVariable)
	if value == "" {
		return
	}
	sample, err := strconv.ParseUint(value, 10, 32)
	if err != nil {
		row.Fatalf("%s must be a number: %v", sampleVariable, err)
	}
	if tables.selectRow(table, sample) != row.Name() {
		row.Skipf("%s selects another row", sampleVariable)
	}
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
