package lockstatus

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/terminal"
)

// WriteTable writes the table that ls prints. Only a terminal gets abridged names.
func WriteTable(out io.Writer, statuses []Status) error {
	file, isFile := out.(*os.File)
	rows, abridged := [][]string{Columns}, isFile && terminal.IsTerminal(file)
	for _, s := range statuses {
		row := s.Row()
		if abridged {
			row[0] = inspect.Name(s.Name)
		}
		rows = append(rows, row)
	}
	return terminal.WriteTable(out, rows)
}

// Columns are the headings for Status.Row.
var Columns = []string{"NAME", "KIND", "HOLDER", "HELD", "WAITERS", "LEASE"}

// Row returns the cells under Columns.
func (s Status) Row() []string {
	lease := FormatDuration(s.LeaseMS)
	if s.LeaseMS == nil && len(s.Holders) > 0 {
		lease = "none"
	} else if w := s.reservedFor(); w != nil {
		lease = FormatDuration(w.KeptMS)
	}
	kind := string(s.Kind)
	if s.isUnverified() {
		kind += "?"
	}
	return []string{inspect.Text(s.Name), kind, s.holderSummary(), FormatDuration(s.heldFor()), s.waiterCount(), lease}
}

// holderSummary returns the HOLDER column.
func (s Status) holderSummary() string {
	if s.Kind.Counter() {
		return s.counterSummary()
	} else if s.Limiter != nil {
		return s.limiterSummary()
	}
	switch len(s.Holders) {
	case 0:
		if w := s.reservedFor(); w != nil {
			return "reserved for " + w.Client.String()
		}
		return "-"
	case 1:
		return s.Holders[0].Client.String()
	}
	if i := slices.IndexFunc(s.Holders, func(h Holder) bool { return h.Writes }); i >= 0 {
		return s.Holders[i].Client.String() // the writer also holds the read lock
	}
	return fmt.Sprintf("%s, %s …", cli.Plural(len(s.Holders)+s.Omitted, "reader"), s.Holders[0].Client)
}

func (s Status) waiterCount() string {
	if s.Waiters == nil {
		return "-"
	}
	return strconv.Itoa(*s.Waiters)
}

// ByAge sorts the longest held first, and locks of unknown age last.
func ByAge(a, b Status) int {
	held := func(s Status) int64 {
		if ms := s.heldFor(); ms != nil {
			return *ms
		}
		return -1
	}
	return cmp.Or(cmp.Compare(held(b), held(a)), strings.Compare(a.Name, b.Name))
}
