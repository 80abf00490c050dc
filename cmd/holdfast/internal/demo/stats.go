package demo

import (
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
)

// A handoff is one release that a waiter was woken by.
type handoff struct {
	from, to *visit
	took     time.Duration // from the beginning of Unlock to the return of Lock
}

// handoffs are all of them, in order. A visit that nobody waited behind hands nothing
// off, nor does one that ended otherwise than by its own Unlock.
func (b *book) handoffs() (all []handoff) {
	for i, to := range b.visits {
		if i == 0 {
			continue
		}
		if from := b.visits[i-1]; handsOff(from, to) {
			all = append(all, handoff{from, to, to.acquired.Sub(from.released)})
		}
	}
	return all
}

func handsOff(from, to *visit) bool {
	return !from.released.IsZero() && from.end != wasLost && to.since.Before(from.released) && to.acquired.After(from.released)
}

// overtaken counts the visits that had the lock before somebody who waited for it, though
// they asked after it was let go: who lets go is often the next to ask, while those who
// waited are still being told. These are no hand-offs. A quorum lock has many of them,
// since it is had only once a majority of the servers was asked.
func (b *book) overtaken() (n int) {
	for i, to := range b.visits {
		if i == 0 {
			continue
		}
		from := b.visits[i-1]
		if from.released.IsZero() || from.end == wasLost || !to.since.After(from.released) {
			continue
		}
		if slices.ContainsFunc(b.visits[i+1:], func(v *visit) bool { return v.since.Before(from.released) }) {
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

// percentile is the smallest value that at least p percent of all are no greater than;
// 0 of none.
func percentile(all []time.Duration, p int) time.Duration {
	if len(all) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(all))
	return sorted[max(0, (len(sorted)*p+99)/100-1)]
}

// handedOn tells how often the lock went to one that waited, and how quickly.
func handedOn(all []time.Duration) string {
	text := "handed to one that waited: " + times(len(all))
	if len(all) > 0 {
		text += fmt.Sprintf(", half of them within %s", millis(percentile(all, 50)))
	}
	return text
}

func times(n int) string { return cli.Plural(n, "time") }

func millis(d time.Duration) string {
	if d < 10*time.Millisecond {
		return fmt.Sprintf("%.1f ms", float64(d)/float64(time.Millisecond))
	}
	return fmt.Sprintf("%d ms", d.Round(time.Millisecond).Milliseconds())
}

func seconds(d time.Duration) string { return fmt.Sprintf("%.2f s", d.Seconds()) }
