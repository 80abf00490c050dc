package main

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"time"
)

// stats are the measurements of a round or of a whole run.
type stats struct {
	Rounds             int            `json:"rounds"`
	Seconds            float64        `json:"seconds"`
	Acquired           int            `json:"acquired"`
	Busy               int            `json:"busy"`    // ErrNotAcquired
	GaveUp             int            `json:"gave_up"` // the context was done
	Failed             int            `json:"failed"`  // an error reply, or no reply
	Forced             int            `json:"forced"`
	Faults             map[string]int `json:"faults"`
	AllFaults          int            `json:"all_faults"`
	Violations         int            `json:"violations"`
	Lost               int            `json:"lost"`         // holds that reported a loss
	LossReportMax      time.Duration  `json:"signal_max"`   // the latest report after a window's end
	LateHolders        int            `json:"late_holders"` // still in the register after their loss
	Starved            int            `json:"starved"`      // holds of the round "held" lost in a freeze
	LateEntries        int            `json:"late_entries"` // lost between Lock and the register
	Overlaps           int            `json:"overlaps"`     // after a data loss
	OverlapMax         time.Duration  `json:"overlap_max"`
	RegisterOverlaps   int            `json:"register_overlaps"`
	Histories          int            `json:"histories"` // segments that Porcupine checked
	Operations         int            `json:"operations"`
	Illegal            int            `json:"illegal"`
	Undecided          int            `json:"undecided"`
	Renewals           int            `json:"renewals"`
	RenewalsUnanswered int            `json:"renewals_unanswered"`
	StallMax           time.Duration  `json:"stall_max"` // explained or not
	Leaks              int            `json:"ghosts"`
	Inversions         int            `json:"inversions"` // of a fair lock
	SlowestScript      time.Duration  `json:"slowest_script"`
	HeapMax            int64          `json:"heap_max"`
	Held               int64          `json:"held_at_once"`
	Acquire            histogram      `json:"acquire"`         // from the call of Lock to its return
	HandOff            histogram      `json:"hand_off"`        // from Unlock to the return of the next Lock
	LocalHandOffs      int            `json:"hand_overs"`      // of the hot locks
	CronRuns           int            `json:"ticks"`           // scheduled jobs that ran
	Leaders            int            `json:"leaders"`         // terms of leadership
	MaxReaders         int            `json:"together"`        // concurrent holds of a read/write lock
	Write              histogram      `json:"write"`           // like Acquire, for writers
	MaxPermits         int            `json:"seats"`           // held concurrently, of one semaphore
	Latches            int            `json:"latches"`         // latches that opened
	Yields             int            `json:"yields"`          // acquires that may have yielded to a queued waiter
	LaneAttempts       int            `json:"lane_attempts"`   // queued attempts from a further lane of a client
	QueuedKilled       map[string]int `json:"queued_killed"`   // waiters in an advisory queue, by type
	QueuedStopped      map[string]int `json:"queued_stopped"`  // likewise
	QueuedTogether     int            `json:"queued_together"` // the most that one fault hit in one queue
	DataLosses         int            `json:"data_losses"`     // faults of a failover round that may lose data
	Resumed            int            `json:"resumed"`         // those after which a lock was granted before the next
	LostToDataLoss     int            `json:"forgotten"`       // holds that such a fault ended early
	Continued          int            `json:"continued"`       // those that a grace period protected for a while
	EarlyEnds          int            `json:"early_ends"`      // grace periods that a lossless failover ended early
	Untrusted          int            `json:"unconfirmed"`     // acquires and renewals that succeeded, but must not be trusted
}

func emptyStats() stats {
	return stats{Faults: map[string]int{}, QueuedKilled: map[string]int{}, QueuedStopped: map[string]int{}}
}

func newStats(r round) stats {
	s := emptyStats()
	s.Rounds, s.Seconds = 1, r.Duration.Seconds()
	return s
}

func (s *stats) addAcquire(e event) {
	s.Acquired++
	s.Acquire.add(time.Duration(e.Time - e.Call))
	if strings.HasPrefix(e.Lock, "readers:") && !e.Reads {
		s.Write.add(time.Duration(e.Time - e.Call))
	}
}

func (s *stats) addFailedAcquire(e event) {
	switch {
	case e.Err == "not acquired":
		s.Busy++
	case strings.Contains(e.Err, "context "):
		s.GaveUp++
	default:
		s.Failed++
	}
}

func (s *stats) addFault(e event) {
	s.Faults[e.What]++
	s.AllFaults++
}

func (s *stats) addRenewal(e event) {
	s.Renewals++
	if e.Unknown || len(e.Reply) == 0 {
		s.RenewalsUnanswered++
	}
}

func (s *stats) addOverlap(d time.Duration) {
	s.Overlaps++
	s.OverlapMax = max(s.OverlapMax, d)
}

func (s *stats) addLossReport(d time.Duration) { s.LossReportMax = max(s.LossReportMax, d) }

func (s *stats) addStall(d time.Duration) { s.StallMax = max(s.StallMax, d) }

func (s *stats) addStat(e event) {
	switch e.What {
	case "heap":
		s.HeapMax = max(s.HeapMax, e.Value)
	case "slowest script":
		s.SlowestScript = max(s.SlowestScript, time.Duration(e.Value))
	case "held":
		s.Held = max(s.Held, e.Value)
	}
}

// merge adds the measurements of another round.
func (s *stats) merge(o stats) {
	s.Rounds += o.Rounds
	s.Seconds += o.Seconds
	s.Acquired += o.Acquired
	s.Busy += o.Busy
	s.GaveUp += o.GaveUp
	s.Failed += o.Failed
	s.Forced += o.Forced
	s.AllFaults += o.AllFaults
	addCounts(s.Faults, o.Faults)
	s.Violations += o.Violations
	s.Lost += o.Lost
	s.LossReportMax = max(s.LossReportMax, o.LossReportMax)
	s.LateHolders += o.LateHolders
	s.LateEntries += o.LateEntries
	s.Starved += o.Starved
	s.Overlaps += o.Overlaps
	s.OverlapMax = max(s.OverlapMax, o.OverlapMax)
	s.RegisterOverlaps += o.RegisterOverlaps
	s.Histories += o.Histories
	s.Operations += o.Operations
	s.Illegal += o.Illegal
	s.Undecided += o.Undecided
	s.Renewals += o.Renewals
	s.RenewalsUnanswered += o.RenewalsUnanswered
	s.StallMax = max(s.StallMax, o.StallMax)
	s.Leaks += o.Leaks
	s.Inversions += o.Inversions
	s.SlowestScript = max(s.SlowestScript, o.SlowestScript)
	s.HeapMax = max(s.HeapMax, o.HeapMax)
	s.Held = max(s.Held, o.Held)
	s.Acquire.merge(o.Acquire)
	s.HandOff.merge(o.HandOff)
	s.LocalHandOffs += o.LocalHandOffs
	s.CronRuns += o.CronRuns
	s.Leaders += o.Leaders
	s.MaxReaders = max(s.MaxReaders, o.MaxReaders)
	s.Write.merge(o.Write)
	s.MaxPermits = max(s.MaxPermits, o.MaxPermits)
	s.Latches += o.Latches
	s.Yields += o.Yields
	s.LaneAttempts += o.LaneAttempts
	addCounts(s.QueuedKilled, o.QueuedKilled)
	addCounts(s.QueuedStopped, o.QueuedStopped)
	s.QueuedTogether = max(s.QueuedTogether, o.QueuedTogether)
	s.DataLosses += o.DataLosses
	s.Resumed += o.Resumed
	s.LostToDataLoss += o.LostToDataLoss
	s.Continued += o.Continued
	s.EarlyEnds += o.EarlyEnds
	s.Untrusted += o.Untrusted
}

func addCounts(sum, counts map[string]int) {
	for what, n := range counts {
		sum[what] += n
	}
}

// measureHandOffs measures the time from a confirmed Unlock until a waiting caller holds
// the lock.
func (a *analysis) measureHandOffs() {
	for _, lock := range sortedKeys(a.ops) {
		holds := a.holdsOf(lock)
		for i := 1; i < len(holds); i++ {
			before, h := holds[i-1], holds[i]
			if before.Reads || h.Reads {
				continue // it may have waited for others
			}
			if strings.HasPrefix(lock, "hot:") && before.Owner == h.Owner {
				a.stats.LocalHandOffs++ // these locks are never reentered
			}
			if before.err == "" && !before.killed && before.lost == 0 && h.Call < before.unlock &&
				h.Time > before.unlock && !h.Polls {
				a.stats.HandOff.add(time.Duration(h.Time - before.unlock))
			}
		}
	}
}

// countRecoveries counts the data losses, and those after which a lock was granted before
// the next one began.
func (a *analysis) countRecoveries() {
	losses := slices.DeleteFunc(slices.Clone(a.faults), func(f event) bool { return !losesData(f.What) })
	for i, f := range losses {
		next := a.stop
		if i+1 < len(losses) {
			next = losses[i+1].Call
		}
		a.stats.DataLosses++
		first, _ := slices.BinarySearchFunc(a.holds, f.Time,
			func(h *holdRecord, at int64) int { return cmp.Compare(h.Time, at) })
		if first < len(a.holds) && a.holds[first].Time < next {
			a.stats.Resumed++
		}
	}
}

// furtherLane matches the entry of a client's local wait queue other than its first.
var furtherLane = regexp.MustCompile(`:turn-permits-\d+$`)

// restingWaiter is the label under which the statistics count a waiter that rests behind
// the head, in addition to its type.
const restingWaiter = "resting"

// countQueuedVictims counts the waiters that were in a queue when their worker was killed
// or stopped, and the attempts that show contention.
func (a *analysis) countQueuedVictims() {
	counts := map[string]map[string]int{
		workerKilled: a.stats.QueuedKilled, waitersKilled: a.stats.QueuedKilled,
		workerStopped: a.stats.QueuedStopped, waitersStopped: a.stats.QueuedStopped,
	}
	for lock := range a.ops {
		for _, op := range a.ops[lock] {
			if op.yielded() {
				a.stats.Yields++
			}
			if op.Position > 0 && op.Verb != verbCheck && furtherLane.MatchString(op.Entry) {
				a.stats.LaneAttempts++
			}
		}
		var hit []int64 // when, for each victim
		for _, s := range a.presences(lock) {
			for _, f := range a.faults {
				if counts[f.What] != nil && f.Worker == s.op.Worker && s.op.Position > 0 &&
					s.op.Time < f.Call && f.Call < s.to && !a.diedIn(f.Worker, span{s.from, f.Call}) {
					counts[f.What][s.waiter]++
					if s.op.Resting && s.op.Position > 1 {
						counts[f.What][restingWaiter]++
					}
					hit = append(hit, f.Call)
				}
			}
		}
		slices.Sort(hit)
		for i := range hit {
			together, _ := slices.BinarySearch(hit[i:], hit[i]+10*ms)
			a.stats.QueuedTogether = max(a.stats.QueuedTogether, together)
		}
	}
}
