package presence

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/waitgraph"
)

// KeyPrefix is the prefix of the client key's name. The client ID follows it.
const KeyPrefix = "holdfast_client:"

// The limits of a client key, in bytes and entries. A reader ignores whatever exceeds them.
const (
	maxTextSize  = 1 << 10   // a field that is not a list, or an entry's site
	maxListSize  = 2 << 20   // a list of very long keys omits its last entries
	maxCallsSize = 256 << 10 // smaller, because it is written and read every second
	maxEntries   = 250       // in each list
	maxNeeds     = 1000      // members of a multi lock in one call
)

// A Report is the decoded content of a client key. Anyone who can write to Redis can forge
// it, so its strings must be escaped before they are printed.
type Report struct {
	waitgraph.Report
	Name, Host, Program, Version string
	PID                          int
	Holds, Waits                 []Entry
}

// An Entry is a hold or a wait as it is stored in the client key.
type Entry struct {
	// Lock is the lock's Redis key.
	Lock string `json:"lock"`
	// Owner is empty for callers in a local wait queue.
	Owner string `json:"owner,omitempty"`
	// Since is by the client's clock, like the hash field "at".
	Since time.Time `json:"since"`
	// Lease is a hold's lease in milliseconds, as sent with each renewal.
	Lease   int64 `json:"lease,omitempty"`
	Waiters int   `json:"waiters,omitempty"`

	// Site is the file and line that acquired a hold, or of the oldest waiting call.
	Site string `json:"site,omitempty"`
	// Trace and Span identify its lock.hold span. Span is set only if that is sampled.
	Trace string `json:"trace,omitempty"`
	Span  string `json:"span,omitempty"`

	// AcquirerWaits is zero unless the goroutine that acquired a hold waits for a lock.
	AcquirerWaits AcquirerWait `json:"acquirer_waits,omitzero"`
}

// ParseReport decodes the fields of a client key whose remaining TTL is left. A field that
// is missing or invalid has its zero value.
//
// The timestamps come from the client's clock, so they may be compared only with each
// other. The age of the report is derived from how much of its TTL has elapsed.
func ParseReport(id string, fields map[string]string, left time.Duration) Report {
	maps.DeleteFunc(fields, func(name, value string) bool { return len(value) > maxSize(name) })
	r := Report{Name: fields["name"], Host: fields["host"], Program: fields["program"], Version: fields["version"]}
	r.PID = int(parseCount(fields["pid"], 32))
	r.Seq = parseCount(fields["seq"], 53)
	r.At, _ = time.Parse(time.RFC3339, fields["at"])
	r.Age = max(0, time.Duration(parseCount(fields["ttl"], 43))*time.Millisecond-left)
	r.Process = r.describe(id)
	r.Holds, r.Waits = parseList[Entry](fields["holds"]), parseList[Entry](fields["waits"])
	r.Calls = slices.DeleteFunc(parseList[waitgraph.Call](fields["calls"]), isOversized)
	for i := range r.Holds {
		h := &r.Holds[i]
		h.Site, h.Trace, h.Span = withinLimit(h.Site), hexOfLength(h.Trace, 32), hexOfLength(h.Span, 16)
		if h.AcquirerWaits.Site = withinLimit(h.AcquirerWaits.Site); len(h.AcquirerWaits.Key) > keys.MaxName {
			h.AcquirerWaits = AcquirerWait{}
		}
	}
	for i := range r.Waits {
		r.Waits[i].Site = withinLimit(r.Waits[i].Site)
	}
	for i := range r.Calls {
		r.Calls[i].Site = withinLimit(r.Calls[i].Site)
	}
	return r
}

// describe names the process, as in "checkout (pid 812 on web-3)".
func (r Report) describe(id string) string {
	if r.PID == 0 {
		return cmp.Or(r.Name, id)
	}
	return fmt.Sprintf("%s (pid %d on %s)", cmp.Or(r.Name, r.Program, id), r.PID, r.Host)
}

// parseCount returns 0 unless text is a positive signed integer of the given size.
func parseCount(text string, bits int) int64 {
	n, err := strconv.ParseInt(text, 10, bits)
	if err != nil {
		return 0
	}
	return max(0, n)
}

// parseList decodes one entry at a time, because a list of tiny entries would otherwise
// take a hundred times its size in memory before it is rejected.
func parseList[T any](text string) (list []T) {
	decoder := json.NewDecoder(strings.NewReader(text))
	if token, _ := decoder.Token(); token != json.Delim('[') {
		return nil
	}
	for decoder.More() {
		var entry T
		if len(list) == maxEntries || decoder.Decode(&entry) != nil {
			return nil
		}
		list = append(list, entry)
	}
	if token, _ := decoder.Token(); token != json.Delim(']') {
		return nil
	}
	return list
}

func isOversized(c waitgraph.Call) bool {
	return len(c.Needs) > maxNeeds ||
		slices.ContainsFunc(c.Needs, func(need waitgraph.Need) bool { return len(need.Key) > keys.MaxName })
}

func withinLimit(text string) string {
	if len(text) > maxTextSize {
		return ""
	}
	return text
}

func hexOfLength(text string, n int) string {
	if len(text) != n || strings.Trim(text, "0123456789abcdef") != "" {
		return ""
	}
	return text
}
