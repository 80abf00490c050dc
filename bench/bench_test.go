package main

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast/bench/internal/worker"
)

// TestMain makes the test binary the child that a measurement starts.
func TestMain(m *testing.M) {
	if os.Getenv(childVariable) != "" {
		runChild()
		return
	}
	os.Exit(m.Run())
}

// How fast anything is, is no test's business: on a busy machine any figure is right.
func TestAQuickRunFillsTheTable(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "bench.json")
	var table bytes.Buffer
	if err := run(t.Context(), []string{"-quick", "-json", file, "-plot", dir}, &table, t.Output()); err != nil {
		t.Fatalf("run: %v\n%s", err, table.String())
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var r report
	if err := json.Unmarshal(text, &r); err != nil {
		t.Fatal(err)
	}
	near, nearTail := latencyFigures(16, here)
	far, farTail := latencyFigures(16, away)
	wanted := []figure{
		hotRate, hotMost, handOffMedian, handOffTail,
		heldHeap, heldStacks, heldAcquired, heldRenewals, heldCPU, heldEach, heldServer, heldLost,
		waitersMemory, waitersConns, waitersAsk, waitersRate,
		fairHot.kind, fairHot.plain, fairHot.ratio, multiFigures(16).ratio, quorumFigure(1), quorumFigure(16), near, nearTail, far, farTail,
		synchronizers[0].figures(128).ratio, synchronizers[3].figures(1).ratio, readersIn, readersLeave,
		doOnServer, doOnCluster, doTelemetry.ratio,
	}
	for _, of := range lockTypes {
		c := oneName(of, 16)
		wanted = append(wanted, c.throughput(), c.tailWait(), c.leastShare())
	}
	wanted = append(wanted, standbyFigure(10, "AOF growth", "bytes/s"), standbyFigure(100, "free lock, p99", "ms"))
	for _, permits := range []int{20, 2} {
		for _, r := range admissionReadings(worker.Burst{Calls: 10, Permits: permits}, worker.BurstResult{}) {
			wanted = append(wanted, r.figure)
		}
	}
	for _, s := range safeguards[1:] {
		wanted = append(wanted, s.rate(1), s.rate(128))
		if s.acks {
			wanted = append(wanted, s.perWait(1), s.perWait(128))
		}
	}
	for _, c := range charts {
		if _, err := os.Stat(filepath.Join(dir, c.file)); err != nil {
			t.Error(err)
		}
	}
	for _, f := range wanted {
		if !slices.ContainsFunc(r.Figures, func(of *readings) bool { return of.figure == f && has(of.Medians, subject) }) {
			t.Errorf("no reading of %q for %s", f.Name, subject)
		}
		if !strings.Contains(table.String(), f.Name) {
			t.Errorf("the table has no line %q", f.Name)
		}
	}
	skipped := strings.Contains(table.String(), errNoCommit.Error())
	if !skipped && !slices.ContainsFunc(r.columns(), isBaseline) {
		t.Errorf("got no column %s, want one", baselinePeer.name)
	}
	t.Log(table.String())
}

func has(values map[string]float64, name string) bool {
	_, ok := values[name]
	return ok
}

func TestRatioIsTheMedianOfTheRoundsRatios(t *testing.T) {
	of := &readings{figure: figure{Better: higher}, Rounds: []map[string]float64{
		{subject: 200, "redsync": 100, "redislock": 50}, // 2
		{subject: 30, "redsync": 10, "redislock": 20},   // 1.5: a slow round, for all
		{subject: 300, "redsync": 100, "redislock": 50}, // 3
	}}
	if got := of.ratio(of.best); got == nil || *got != 2 {
		t.Errorf("got ratio %v, want 2", got)
	}
	of.Better = lower
	if got := of.ratio(of.best); got == nil || *got != 4 {
		t.Errorf("lower is better: got ratio %v, want 4", got)
	}
}

func TestReferencesHaveTheirOwnRatio(t *testing.T) {
	of := &readings{figure: figure{Better: lower}, Rounds: []map[string]float64{
		{subject: 12, fairPeer.name: 8, baselinePeer.name: 4, "redsync": 24},
	}}
	if got := of.ratio(of.worseReference); got == nil || *got != 1.5 {
		t.Errorf("got %q by the worse reference, want 1.5", ratioCell(got))
	}
	if got := of.ratio(of.best); got == nil || *got != 0.5 {
		t.Errorf("got %q by the best peer, want 0.5", ratioCell(got))
	}
}

func TestAMissingBaselineIsSkipped(t *testing.T) {
	var table bytes.Buffer
	args := []string{"-quick", "-only", "^standby/1000$", "-peers", "^holdfast(-baseline)?$", "-baseline", "no-such-commit"}
	if err := run(t.Context(), args, &table, t.Output()); err != nil {
		t.Fatal(err)
	}
	if got := table.String(); !strings.Contains(got, errNoCommit.Error()) || strings.Contains(got, "| "+baselinePeer.name) {
		t.Errorf("got\n%s\nwant a message instead of the column %s", got, baselinePeer.name)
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

func TestFlagsThatMakeNoSense(t *testing.T) {
	for _, args := range [][]string{
		{"-rounds", "0"}, {"-seconds", "0"}, {"-only", "("}, {"-peers", "nobody"}, {"-only", "nothing"}, {"more"},
	} {
		if err := run(t.Context(), args, t.Output(), t.Output()); err == nil {
			t.Errorf("%v: got no error", args)
		}
	}
}

func TestCellsShowThreeDigits(t *testing.T) {
	for v, want := range map[float64]string{0: "0", 0.01234: "0.0123", 1.5: "1.50", 12.34: "12.3", 123.4: "123", 1234567: "1,234,567"} {
		if got := cell(v, true); got != want {
			t.Errorf("%v: got %q, want %q", v, got, want)
		}
	}
}
