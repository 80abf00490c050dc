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

// TestMain lets the test binary serve as the child process of a workload.
func TestMain(m *testing.M) {
	if os.Getenv(childVariable) != "" {
		runChild()
		return
	}
	os.Exit(m.Run())
}

// A run with -quick reports a value for holdfast in the rows of each workload, and writes
// the charts. The values are not checked, because they depend on the machine's load. The
// report also has a column for the baseline commit, unless that commit is missing.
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
	near, nearTail := latencyFigures(16, loopback)
	far, farTail := latencyFigures(16, sameZone)
	wanted := []figure{
		hotRate, hotBusiestShare, handoffMedian, handoffTail,
		heldHeap, heldStacks, heldAcquired, heldRenewals, heldCPU, heldCPUPerRenewal, heldRedisCPU, heldLost,
		waitersMemory, waitersConns, waitersRequests, waitersRate,
		fairFigures.variant, fairFigures.control, fairFigures.ratio, multiFigures(16).ratio, quorumFigure(1), quorumFigure(16), near, nearTail, far, farTail,
		synchronizers[0].figures(128).ratio, synchronizers[3].figures(1).ratio, readersAcquire, readersSequentialRelease,
		doOnServer, doOnCluster, doTelemetry.ratio, requestMedian, requestTail, restoreThroughput(1).ratio, restoreCPU(128).ratio,
	}
	for _, typ := range lockTypes {
		c := oneName(typ, 16)
		wanted = append(wanted, c.throughput(), c.tailWait(), c.leastShare())
	}
	for _, clients := range contendingClients {
		wanted = append(wanted, slowLock(clients).throughput())
	}
	for _, m := range busyLoads {
		wanted = append(wanted, m.figure("timeouts", "calls", lower))
	}
	for _, load := range transferLoads {
		wanted = append(wanted, load.throughput())
	}
	for _, kind := range []string{redKind, multiKind} {
		wanted = append(wanted, composite(kind, 16).throughput(), composite(kind, 64).leastShare())
	}
	for _, l := range zoneLoads {
		wanted = append(wanted, l.figure("throughput", "turns/s"), l.figure("unluckiest zone", "even shares"))
	}
	for _, o := range overloads() {
		for _, typ := range o.types {
			wanted = append(wanted, o.throughput(typ), o.shareOfLimit(typ), o.requests(typ))
		}
	}
	for _, r := range requestOverloads() {
		wanted = append(wanted, r.completed())
	}
	for _, o := range outsiders {
		if o.fits(holdfastPeer) {
			wanted = append(wanted, o.readings(nil, span{})[0].figure)
		}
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
	for _, l := range limiterThroughputs {
		rate, cpu := l.figures()
		wanted = append(wanted, rate, cpu)
	}
	wanted = append(wanted, saturatedShare, saturatedRequests, limiterMemoryFigure(1), limiterMemoryFigure(limiterCallers))
	for _, through := range []takeover{throughLock, throughLead} {
		duration, commands := through.figures("second", 100)
		wanted = append(wanted, duration, commands)
	}
	var plots []string
	for _, on := range deployments {
		plots = append(plots, stallChartFile(on))
		for _, lock := range stallLocks {
			wanted = append(wanted, stall{on, lock}.recovered())
		}
	}
	for _, c := range charts {
		plots = append(plots, c.file)
	}
	for _, plot := range plots {
		if _, err := os.Stat(filepath.Join(dir, plot)); err != nil {
			t.Error(err)
		}
	}
	for _, f := range wanted {
		if !slices.ContainsFunc(r.Figures, func(s *series) bool { return s.figure == f && has(s.Medians, subject) }) {
			t.Errorf("%q: got no reading for %s, want one", f.Name, subject)
		}
		if !strings.Contains(table.String(), f.Name) {
			t.Errorf("table: got no row %q, want one", f.Name)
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

// If the baseline commit is not in the git history, the run succeeds and prints a message
// instead of that column.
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

func TestInvalidFlagsAreRejected(t *testing.T) {
	for _, args := range [][]string{
		{"-rounds", "0"}, {"-seconds", "0"}, {"-only", "("}, {"-peers", "unknown"}, {"-only", "unknown"}, {"extra-argument"},
		{"-stall-rate", "0"}, {"-stall-cpu", "0"}, {"-stall-cluster-cpu", "101"}, {"-takeover-poll", "0"},
	} {
		if err := run(t.Context(), args, t.Output(), t.Output()); err == nil {
			t.Errorf("%v: got no error, want one", args)
		}
	}
}
