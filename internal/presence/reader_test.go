package presence

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/waitgraph"
)

func newReader(t *testing.T) Reader {
	t.Parallel()
	return Reader{Redis: redistest.Start(t).Client(t), Key: func(name string) string { return name }}
}

// Any Redis user may write a client key. A missing key or one of another type yields no
// report, and malformed or oversized fields yield an empty one instead of an error.
func TestMalformedAndOversizedFieldsAreIgnored(t *testing.T) {
	r, ctx := newReader(t), t.Context()
	r.Redis.Set(ctx, KeyPrefix+"string", "x", 0)
	r.Redis.HSet(ctx, KeyPrefix+"malformed", "pid", "-1", "seq", "1e99", "at", "noon", "ttl", strings.Repeat("9", 18),
		"holds", `[{"lock":"a"},{"lock":7}]`, "waits", "[", "calls", `[{"needs":[{"lock":"\\"}]}]`)
	r.Redis.HSet(ctx, KeyPrefix+"oversized", "name", strings.Repeat("x", maxTextSize+1),
		"holds", "[{}"+strings.Repeat(" ", maxListSize)+"]", "waits", "[{}"+strings.Repeat(",{}", maxEntries)+"]",
		"calls", "[{}"+strings.Repeat(" ", maxCallsSize)+"]")
	reports, err := r.Read(ctx, []string{"missing", "string", "malformed", "oversized"}, "holds", "waits", "calls")
	if err != nil || len(reports) != 2 {
		t.Fatalf("got %d reports and %v, want 2 and no error", len(reports), err)
	}
	for id, got := range reports {
		if want := (Report{Report: waitgraph.Report{Process: id, Age: got.Age}}); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %.500s, want an empty report", id, fmt.Sprint(got))
		}
	}
}

// ParseReport drops a call that needs a key of 4,097 bytes, and keeps the report's other
// call.
func TestACallWithAnOversizedKeyIsIgnored(t *testing.T) {
	calls := fmt.Sprintf(`[{"id":1,"needs":[{"lock":%q}]},{"id":2,"needs":[{"lock":"a"}]}]`, strings.Repeat("x", 4097))
	if got := ParseReport("c", map[string]string{"calls": calls}, 0).Calls; len(got) != 1 || got[0].ID != 2 {
		t.Errorf("got %v, want only call 2", got)
	}
}

// JSON needs six bytes for each "&".
func TestAListOfLongKeysKeepsItsFirstEntries(t *testing.T) {
	entries := slices.Repeat([]Entry{{Lock: strings.Repeat("&", 4096)}}, maxEntries)
	entries[0].Owner = "c:1"
	if got := ParseReport("c", map[string]string{"holds": marshalEntries(entries)}, 0).Holds; len(got) < 50 || got[0].Owner != "c:1" {
		t.Errorf("got %d entries, want at least the first 50", len(got))
	}
}

// Fields omits an overlong owner ID, all fields of a hash with too many of them, and a
// key of another type. A missing key has an entry without fields.
func TestOnlyPlausibleLocksHaveFields(t *testing.T) {
	r, ctx := newReader(t), t.Context()
	r.Redis.Set(ctx, "string", "x", 0)
	r.Redis.HSet(ctx, "lock", "a:1", 1, strings.Repeat("x", 1000), 1)
	var huge []any
	for i := range 1002 {
		huge = append(huge, i, 1)
	}
	r.Redis.HSet(ctx, "huge", huge...)
	fields, err := r.Fields(ctx, []string{"missing", "string", "huge", "lock"})
	if got, want := fmt.Sprint(fields), "map[huge:[] lock:[a:1] missing:[]]"; err != nil || got != want {
		t.Errorf("got %.500s and %v, want %s", got, err, want)
	}
}

// A write with a lower sequence number is ignored, unless the client has restarted.
func TestADelayedWriteDoesNotReplaceANewerReport(t *testing.T) {
	r, ctx := newReader(t), t.Context()
	for _, write := range []struct {
		started   string
		seq, want int64
	}{{"monday", 7, 7}, {"monday", 6, 7}, {"monday", 8, 8}, {"tuesday", 1, 1}} {
		err := writeInfo.Run(ctx, r.Redis, []string{KeyPrefix + "c"}, 600_000, "seq", write.seq, "started", write.started).Err()
		reports, _ := r.Reports(ctx, []string{"c"})
		if got := reports["c"].Seq; err != nil || got != write.want {
			t.Errorf("after %+v: got %d and %v, want %d", write, got, err, write.want)
		}
	}
}

// For up to maxFilter owners, the script returns only their calls and holds, and the
// report is marked as partial. Names that look like JSON must not confuse the filter. For
// more owners, it returns the whole report.
func TestRedisOmitsTheEntriesOfOtherOwners(t *testing.T) {
	r, ctx := newReader(t), t.Context()
	const confusing = `x",{"id":9},{"lock":"c:1"`
	var calls []waitgraph.Call
	var holds []Entry
	var owners []string
	for i := range maxFilter + 1 {
		owners = append(owners, fmt.Sprint("c:", i))
		needs := []waitgraph.Need{{Key: confusing}, {Key: "b"}}
		calls = append(calls, waitgraph.Call{ID: uint64(i), Needs: needs, Holds: []string{"c:99", owners[i]}, Site: confusing})
		holds = append(holds, Entry{Lock: confusing, Owner: owners[i]})
	}
	text, _ := json.Marshal(calls)
	r.Redis.HSet(ctx, KeyPrefix+"c", "seq", 7, "calls", text, "holds", marshalEntries(holds))

	for _, test := range []struct {
		owners  []string
		want    []int
		partial bool
	}{
		{[]string{"c:100"}, nil, true},
		{[]string{"c:1", "missing:1"}, []int{1}, true},
		{[]string{owners[maxFilter], "c:0", "c:2", "c:0"}, []int{0, 2, maxFilter}, true},
		{owners, nil, false},
	} {
		wantCalls, wantHolds := calls, holds
		if test.partial {
			wantCalls, wantHolds = nil, nil
		}
		for _, i := range test.want {
			wantCalls, wantHolds = append(wantCalls, calls[i]), append(wantHolds, holds[i])
		}
		reports, err := r.Carriers(ctx, test.owners)
		if got := reports["c"]; err != nil || !reflect.DeepEqual(got.Calls, wantCalls) || got.Seq != 7 || got.Partial != test.partial {
			t.Errorf("calls of %v: got %+v and %v, want %+v", test.owners, got, err, wantCalls)
		}
		if got, err := r.readAbout(ctx, test.owners, "holds"); err != nil || !reflect.DeepEqual(got["c"].Holds, wantHolds) {
			t.Errorf("holds of %v: got %+v and %v, want %+v", test.owners, got["c"].Holds, err, wantHolds)
		}
	}
}
