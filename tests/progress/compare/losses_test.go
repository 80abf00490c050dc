package main

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/tests/progress"
)

type outcomes = []progress.Outcome

// replay returns a build whose runs cycle through the given outcomes of one class.
func replay(all outcomes) func(uint64, int) (progress.Report, error) {
	return func(_ uint64, n int) (progress.Report, error) {
		if len(all) == 0 {
			return progress.Report{}, errors.New("crashed")
		}
		return progress.Report{Turn: time.Millisecond, Classes: map[string]progress.Outcome{"readers": all[n%len(all)]}}, nil
	}
}

func TestOnlyALossBeyondTheVariationOfOneBuildCounts(t *testing.T) {
	for name, c := range map[string]struct {
		base, new outcomes
		want      string
	}{
		"less work":            {outcomes{{Completed: 100}, {Completed: 95}}, outcomes{{Completed: 80}}, "LOSS"},
		"slightly less work":   {outcomes{{Completed: 100}}, outcomes{{Completed: 96}}, "ok"},
		"new failures":         {outcomes{{Completed: 100}}, outcomes{{Completed: 96, Failed: 4}}, "LOSS"},
		"more work":            {outcomes{{Completed: 80}}, outcomes{{Completed: 100}}, "ok"},
		"the base varies":      {outcomes{{Completed: 100}, {Completed: 80}}, outcomes{{Completed: 80}}, "ok"},
		"the new build varies": {outcomes{{Completed: 100}}, outcomes{{Completed: 80}, {Completed: 100}}, "ok"},
		"a longer median wait": {outcomes{{MedianWait: time.Second}}, outcomes{{MedianWait: 2 * time.Second}}, "LOSS"},
		"a longer tail":        {outcomes{{P90Wait: time.Second}}, outcomes{{P90Wait: 2 * time.Second}}, "LOSS"},
		"the base crashes":     {nil, outcomes{{}}, "skip"},
		"both crash":           {nil, nil, "FAIL"},
	} {
		if got := compare(1, replay(c.base), replay(c.new)).String(); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: got %q, want %s", name, got, c.want)
		}
	}
}

func TestSeedsAreSeparatedBySpacesOrCommas(t *testing.T) {
	if got, err := parseSeeds(" 7, 010,3 4"); err != nil || !slices.Equal(got, []uint64{7, 10, 3, 4}) {
		t.Errorf("got %v and %v, want 7, 10, 3 and 4", got, err)
	}
	for _, list := range []string{"0", "-1", "1..3"} {
		if got, err := parseSeeds(list); err == nil {
			t.Errorf("%q: got %v, want an error", list, got)
		}
	}
}
