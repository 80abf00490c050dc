package main

import (
	"os"
	"testing"
)

// The ratio to the best peer is computed within each round, and the report shows the
// median of those ratios, so a round that is slow for every library has no effect. If
// lower is better, the best peer is the one with the lowest value.
func TestRatioIsTheMedianOfTheRoundsRatios(t *testing.T) {
	s := &series{figure: figure{Better: higher}, Rounds: []map[string]float64{
		{subject: 200, "redsync": 100, "redislock": 50}, // 2
		{subject: 30, "redsync": 10, "redislock": 20},   // 1.5, in a round that is slow for all
		{subject: 300, "redsync": 100, "redislock": 50}, // 3
	}}
	if got := s.ratio(s.best); got == nil || *got != 2 {
		t.Errorf("got ratio %v, want 2", got)
	}
	s.Better = lower
	if got := s.ratio(s.best); got == nil || *got != 4 {
		t.Errorf("lower is better: got ratio %v, want 4", got)
	}
}

// holdfast-fair and holdfast-baseline never count as the best peer. A separate ratio
// compares holdfast with the worse of the two.
func TestReferencesHaveTheirOwnRatio(t *testing.T) {
	s := &series{figure: figure{Better: lower}, Rounds: []map[string]float64{
		{subject: 12, fairPeer.name: 8, baselinePeer.name: 4, "redsync": 24},
	}}
	if got := s.ratio(s.worseReference); got == nil || *got != 1.5 {
		t.Errorf("got %q by the worse reference, want 1.5", ratioCell(got))
	}
	if got := s.ratio(s.best); got == nil || *got != 0.5 {
		t.Errorf("got %q by the best peer, want 0.5", ratioCell(got))
	}
}

func TestAChartWithoutReadingsIsNotWritten(t *testing.T) {
	dir := t.TempDir()
	if err := new(report).draw(dir); err != nil {
		t.Fatal(err)
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Errorf("got files %v and error %v, want neither", files, err)
	}
}

func TestCellsShowThreeSignificantDigits(t *testing.T) {
	for v, want := range map[float64]string{0: "0", 0.01234: "0.0123", 1.5: "1.50", 12.34: "12.3", 123.4: "123", 1234567: "1,234,567"} {
		if got := cell(v, true); got != want {
			t.Errorf("%v: got %q, want %q", v, got, want)
		}
	}
}
