package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"text/tabwriter"
	"time"
)

// A report is the result of a run. It is printed as a table and saved as JSON.
type report struct {
	Seed       uint64           `json:"seed"`
	Commit     string           `json:"commit"`
	Redis      string           `json:"redis"`
	Started    time.Time        `json:"started"`
	Valid      bool             `json:"valid"` // the minimums were met, and the harness did not fail
	Invalid    []string         `json:"invalid,omitempty"`
	Total      stats            `json:"total"`
	Safe       stats            `json:"safe"`
	Lossy      stats            `json:"lossy"`
	Failover   stats            `json:"failover"`        // rounds with both options
	Grace      stats            `json:"grace"`           // rounds that rely on the grace period
	Stuck      []string         `json:"stuck,omitempty"` // failover rounds that ended early
	Violations []violation      `json:"violations"`
	Mutations  []mutationResult `json:"controls,omitempty"`
	Kept       []string         `json:"kept,omitempty"` // histories of rounds with violations
}

func newReport(seed uint64) *report {
	return &report{Seed: seed, Commit: libraryCommit(), Redis: redisVersion(), Started: time.Now(),
		Total: emptyStats(), Safe: emptyStats(), Lossy: emptyStats(),
		Failover: emptyStats(), Grace: emptyStats()}
}

func (r *report) add(a *analysis) {
	r.Total.merge(a.stats)
	if a.Lossy {
		r.Lossy.merge(a.stats)
	} else {
		r.Safe.merge(a.stats)
	}
	if a.Acks > 0 && a.Delay > 0 {
		r.Failover.merge(a.stats)
	}
	if a.reliesOnGrace() {
		r.Grace.merge(a.stats)
	}
	if a.Stuck != "" {
		r.Stuck = append(r.Stuck, a.Name+": "+a.Stuck)
	}
	r.Violations = append(r.Violations, a.violations...)
}

func (r *report) printTable(w io.Writer) {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	row := func(name, format string, args ...any) { fmt.Fprintf(t, "%s\t%s\n", name, fmt.Sprintf(format, args...)) }
	total := r.Total
	row("seed, commit, Redis", "%d, %s, %s", r.Seed, r.Commit, r.Redis)
	row("rounds, time under load, total time", "%d, %v, %v", total.Rounds,
		time.Duration(total.Seconds*float64(time.Second)).Round(time.Second), time.Since(r.Started).Round(time.Second))
	row("acquired, busy, gave up, failed", "%d, %d, %d, %d", total.Acquired, total.Busy, total.GaveUp, total.Failed)
	row("faults", "%d (%.0f per hour)", total.AllFaults, float64(total.AllFaults)/max(total.Seconds, 1)*3600)
	for _, what := range sortedKeys(total.Faults) {
		row("  "+what, "%d", total.Faults[what])
	}
	row("violations", "%d", len(r.Violations))
	row("holds lost, latest report", "%d, %v after the window", r.Safe.Lost, roundDuration(r.Safe.LossReportMax))
	if total.Starved > 0 {
		row("holds lost in a machine freeze", "%d in the round \"held\"", total.Starved)
	}
	row("late in the register", "%d holders, %d entries", total.LateHolders, total.LateEntries)
	row("overlaps after data loss", "%d, at most %v", total.Overlaps, roundDuration(total.OverlapMax))
	losses := func(name string, o stats) {
		if o.Rounds == 0 {
			return
		}
		row(name, "%d rounds, %v, %d acquired", o.Rounds, time.Duration(o.Seconds)*time.Second, o.Acquired)
		row("  data losses, grants resumed", "%d, %d", o.DataLosses, o.Resumed)
		row("  holds ended early by them", "%d", o.LostToDataLoss)
		row("  untrusted replies", "%d", o.Untrusted)
	}
	losses("with the grace period", r.Grace)
	if r.Grace.Rounds > 0 {
		row("  missing holds that continued", "%d", r.Grace.Continued)
		row("  periods that ended early", "%d", r.Grace.EarlyEnds)
	}
	losses("with both options", r.Failover)
	row("Porcupine", "%d histories, %d operations, %d illegal, %d undecided", total.Histories,
		total.Operations, total.Illegal, total.Undecided)
	row("renewals, unanswered", "%d, %d", total.Renewals, total.RenewalsUnanswered)
	row("acquire", "%v", total.Acquire)
	row("handoff", "%v", total.HandOff)
	row("local handoffs", "%d", total.LocalHandOffs)
	row("scheduled jobs run, leaders", "%d, %d", total.CronRuns, total.Leaders)
	row("most concurrent readers", "%d", total.MaxReaders)
	row("acquire of a write lock", "%v", total.Write)
	row("most permits held, latches opened", "%d of %d, %d", total.MaxPermits, permitsPerSemaphore, total.Latches)
	row("acquires that yielded", "%d", total.Yields)
	row("attempts from further lanes", "%d", total.LaneAttempts)
	row("queued waiters killed", "%s", listCounts(total.QueuedKilled))
	row("queued waiters stopped", "%s", listCounts(total.QueuedStopped))
	row("most hit together in one queue", "%d", total.QueuedTogether)
	row("longest stall, explained or not", "%v", roundDuration(r.Safe.StallMax))
	row("fair lock: inversions", "%d", total.Inversions)
	row("leaks", "%d", total.Leaks)
	row("most locks held, largest heap growth", "%d, %d KiB", total.Held, total.HeapMax>>10)
	row("slowest script", "%v", total.SlowestScript)
	caught := 0
	for _, c := range r.Mutations {
		if c.Caught {
			caught++
		}
	}
	if len(r.Mutations) > 0 {
		row("mutations caught", "%d of %d", caught, len(r.Mutations))
	}
	_ = t.Flush()
	for i, v := range r.Violations {
		if i == 30 {
			fmt.Fprintf(w, "and %d more\n", len(r.Violations)-i)
			break
		}
		fmt.Fprintf(w, "VIOLATION %s, %s %s: %s\n", v.Check, v.Round, v.Lock, v.Text)
	}
	for _, why := range r.Stuck {
		fmt.Fprintln(w, "ended early:", why)
	}
	for _, why := range r.Invalid {
		fmt.Fprintln(w, "INVALID:", strings.TrimSpace(why))
	}
}

func (r *report) write(path string) error {
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(text, '\n'), 0o644)
}

func (r *report) err() error {
	missed := 0
	for _, c := range r.Mutations {
		if !c.Caught {
			missed++
		}
	}
	var err error
	if len(r.Violations) > 0 {
		err = fmt.Errorf("%d violations; histories: %s", len(r.Violations), strings.Join(r.Kept, " "))
	}
	if missed > 0 {
		err = errors.Join(err, fmt.Errorf("%d mutations were not caught", missed))
	}
	if !r.Valid {
		err = errors.Join(err, errors.New("the run is invalid"))
	}
	return err
}

// listCounts formats counts as "3 plain, 1 read".
func listCounts(counts map[string]int) string {
	var items []string
	for _, what := range sortedKeys(counts) {
		items = append(items, fmt.Sprint(counts[what], " ", what))
	}
	return cmp.Or(strings.Join(items, ", "), "0")
}

func roundDuration(d time.Duration) time.Duration {
	switch {
	case d > time.Second:
		return d.Round(10 * time.Millisecond)
	case d > time.Millisecond:
		return d.Round(10 * time.Microsecond)
	default:
		return d.Round(time.Microsecond)
	}
}

// libraryCommit returns the library's commit, marked if the working tree is modified.
func libraryCommit() string {
	text, err := exec.Command("git", "describe", "--always", "--dirty").Output()
	if err != nil {
		return "unknown"
	}
	return strings.TrimSpace(string(text))
}

func redisVersion() string {
	binary := os.Getenv("HOLDFAST_REDIS_SERVER")
	if binary == "" {
		binary = "redis-server"
	}
	text, _ := exec.Command(binary, "--version").Output()
	for _, word := range strings.Fields(string(text)) {
		if version, ok := strings.CutPrefix(word, "v="); ok {
			return version
		}
	}
	return "unknown"
}
