package holding

import (
	"strconv"
	"testing"

	"github.com/holdfast-go/holdfast/internal/backend"
)

// The slots move all the time: each question is answered with another server.
func TestUnlockGroupsByAPictureThatChanges(t *testing.T) {
	of := func(b *backend.Backend) *member {
		return &member{release: release{h: &Hold{owner: &Owner{Resource: &Resource{Client: &Client{Backend: b}}}}}}
	}
	one := &backend.Backend{}
	ready := []*member{of(one), of(one), of(&backend.Backend{})}
	asked := 0
	moving := func(*Owner) string { asked++; return strconv.Itoa(asked) }
	seen := map[*member]int{}
	for rest := ready; len(rest) > 0; {
		var batch []*member
		if batch, rest = nextBatch(rest, moving); len(batch) == 0 {
			t.Fatal("a batch of nothing")
		}
		for _, l := range batch {
			seen[l]++
		}
	}
	for i, l := range ready {
		if seen[l] != 1 {
			t.Errorf("release %d is sent %d times", i, seen[l])
		}
	}
	if batch, rest := nextBatch(ready, func(*Owner) string { return "one" }); len(batch) != 2 || len(rest) != 1 {
		t.Errorf("%d go together and %d do not, want the two of one client and the other one", len(batch), len(rest))
	}
}
