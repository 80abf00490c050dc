package demo

import (
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
)

// A handoff is a release followed by an acquisition by a worker that was already waiting.
// It passes through Redis, unlike the library's local handoff.
type handoff struct {
	from, to *section
	took     time.Duration // from the call of Unlock to the return of Lock
}

// handoffs returns all handoffs in order. There is none after a section that ended in a
// loss or a kill, or if the next holder was not yet waiting.
func (h *history) handoffs() (all []handoff) {
	for i, to := range h.sections {
		if i == 0 {
			continue
		}
		if from := h.sections[i-1]; isHandoff(from, to) {
			all = append(all, handoff{from, to, to.acquired.Sub(from.released)})
		}
	}
	return all
}

func isHandoff(from, to *section) bool {
	return !from.released.IsZero() && from.outcome != endedByLoss &&
		to.requested.Before(from.released) && to.acquired.After(from.released)
}

// overtaken counts the sections that requested the lock after its release and still
// acquired it ahead of a waiting worker. This happens because the worker that unlocks
// often requests the lock again while the waiters are still being notified. These are not
// handoffs. They are frequent with a quorum lock, where an acquisition needs replies from
// a majority of the servers.
func (h *history) overtaken() (n int) {
	for i, to := range h.sections {
		if i == 0 {
			continue
		}
		from := h.sections[i-1]
		if from.released.IsZero() || from.outcome == endedByLoss || !to.requested.After(from.released) {
			continue
		}
		waited := func(sec *section) bool { return sec.requested.Before(from.released) }
		if slices.ContainsFunc(h.sections[i+1:], waited) {
			n++
		}
	}
	return n
}

func durations(handoffs []handoff) []time.Duration {
	all := make([]time.Duration, len(handoffs))
	for i, h := range handoffs {
		all[i] = h.took
	}
	return all
}

// percentile returns the p-th percentile of all by the nearest-rank method, or 0 if all
// is empty.
func percentile(all []time.Duration, p int) time.Duration {
	if len(all) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(all))
	return sorted[max(0, (len(sorted)*p+99)/100-1)]
}

// describeHandoffs formats the number of handoffs and their median latency.
func describeHandoffs(all []time.Duration) string {
	text := cli.Plural(len(all), "handoff") + " to a waiter"
	if len(all) > 0 {
		text += fmt.Sprintf(", median %s", millis(percentile(all, 50)))
	}
	return text
}

func times(n int) string { return cli.Plural(n, "time") }

func acquisitions(n int) string { return cli.Plural(n, "acquisition") }

func millis(d time.Duration) string {
	if d < 10*time.Millisecond {
		return fmt.Sprintf("%.1f ms", float64(d)/float64(time.Millisecond))
	}
	return fmt.Sprintf("%d ms", d.Round(time.Millisecond).Milliseconds())
}

func seconds(d time.Duration) string { return fmt.Sprintf("%.2f s", d.Seconds()) }
