package deadlock

import (
	"slices"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/presence"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/waitgraph"
)

// A staleCase is a way to leave a call in a client key although its process no longer
// waits, or cannot prove that it does.
type staleCase struct {
	name      string
	reportLag time.Duration
	// replaced means that the report is overwritten, so only a detector that confuses the
	// owners of one client ID can see a cycle.
	replaced bool
	// cause makes s wait, and then makes its report stale. It may return a function that
	// checks s once the others have finished.
	cause func(r *round, s *participant) (finally func())
}

var staleCases = []staleCase{
	{name: "times out and is paused", cause: func(r *round, s *participant) func() {
		s.wait(r.seconds(3, 3.5))
		s.inner.want(timedOut)
		s.pause()
		return func() {
			s.resume()
			s.outer.nest(s.needs(), 0).want(succeeded)
		}
	}},
	{name: "is paused while it waits", cause: func(r *round, s *participant) func() {
		s.wait(0)
		r.awaitPublished(s)
		s.pause()
		return func() {
			s.resume()
			s.inner.want(succeeded)
		}
	}},
	{name: "is killed", cause: func(r *round, s *participant) func() {
		s.wait(0)
		r.awaitPublished(s)
		s.kill()
		return nil
	}},
	{name: "is restarted with the same ID", replaced: true, cause: func(r *round, s *participant) func() {
		s.wait(0)
		r.awaitPublished(s)
		s.kill()
		s.process = start(r.T, s.config)
		s.outer = s.hold(lock{{"plain", unique("other")}})
		s.wait(0) // with the same call ID as before
		r.awaitPublished(s)
		return func() { s.inner.want(succeeded) }
	}},
	// The second report is collected just before the call times out, and arrives after the
	// others have begun to confirm the cycle.
	{name: "times out while its reports are delayed", reportLag: 3800 * time.Millisecond, cause: func(r *round, s *participant) func() {
		s.wait(r.seconds(6.1, 6.5))
		s.inner.want(timedOut)
		return nil
	}},
}

// The processes of a ring acquire locks in conflicting order, but the last one starts to
// wait only after the first has timed out, been paused or been killed. Redis then shows a
// cycle that is not real. No call may get ErrDeadlock: the last one times out, and those
// behind it acquire after its Unlock.
func TestStaleCyclesHaveNoVictim(t *testing.T) {
	t.Parallel()
	d := startServer(t)
	d.Lease = time.Hour // no expiry ends a wait
	reader := newReader(t, d.config)
	for i, stale := range staleCases {
		t.Run("a process "+stale.name, func(t *testing.T) {
			if stale.reportLag > 0 {
				redistest.Long(t)
			}
			t.Parallel()
			random, end := newRandom(i), time.Now().Add(*duration)
			rounds, exposed := 0, 0
			for ; exposed == 0 || time.Now().Before(end); rounds++ {
				if time.Since(end) > coverageTimeout {
					t.Fatalf("in %d rounds, the detector never read the stale data", rounds)
				}
				if runRound(t, d, reader, random, stale) {
					exposed++
				}
			}
			t.Logf("seed %d: %d rounds, %d of which exposed the detector to stale data", *seed, rounds, exposed)
		})
	}
}

// A round is one run of a staleCase, on a new ring.
type round struct {
	*ring
	random
	reader presence.Reader
}

// runRound runs one round, and reports whether the detector read the stale report or its
// replacement. It does unless the machine stalls, because a report is used only for seconds.
func runRound(t *testing.T, d deployment, reader presence.Reader, random random, stale staleCase) (exposed bool) {
	chosen := make([]link, 2+random.IntN(3))
	for i := range chosen {
		chosen[i] = links[random.IntN(len(links))]
	}
	// If the first process waited as a writer or a multi lock, the others would expect it to
	// be the victim. In a fair lock's queue, its entry would outlast a kill.
	chosen[1] = []link{{"plain", "plain"}, {"fenced", "fenced"}, {"write", "read"}}[random.IntN(3)]
	d.ReportLag = stale.reportLag
	r := &round{newRing(t, d, chosen), random, reader}
	first, middle, last := r.participants[0], r.participants[1:len(chosen)-1], r.participants[len(chosen)-1]
	for _, s := range middle {
		s.wait(0)
	}
	finally := stale.cause(r, first)
	last.wait(r.seconds(7, 8)) // a real cycle would have a victim after about 5 s

	seen := false
	redistest.Eventually(t, redistest.HangTimeout, "the last call returns", func() bool {
		seen = seen || r.hasCandidate(r.participants[1:])
		return last.inner.returned()
	})
	// If something else has resumed the first process, its cycle can be real. Check that
	// first, so that the failure is not mistaken for a false victim.
	first.wantStillPaused()
	last.inner.want(timedOut)
	last.outer.unlock().want(succeeded)
	unwind(middle)
	if finally != nil {
		finally()
	}
	for _, s := range r.participants {
		s.kill()
	}
	if stale.replaced { // the new call carries no blocking owner, so Redis omits it
		return last.hasReadKeyOf(first.ID)
	}
	return seen && last.walks(first.ID) > 0
}

// hasCandidate reports whether one of the participants would be a victim if cycles were
// not confirmed.
func (r *round) hasCandidate(participants []*participant) bool {
	graph, _ := waitgraph.Walk(r.Context(), r.reader, []string{participants[0].ID}, nil)
	return slices.ContainsFunc(participants, func(s *participant) bool { return len(graph.Victims(s.ID)) > 0 })
}

// awaitPublished waits until s's client key lists the call of its current process.
func (r *round) awaitPublished(s *participant) {
	r.Helper()
	redistest.Eventually(r, redistest.HangTimeout, s.ID+" publishes its call", func() bool {
		reports, _ := r.reader.Read(r.Context(), []string{s.ID}, "calls")
		return reports[s.ID].PID == s.cmd.Process.Pid && len(reports[s.ID].Calls) > 0
	})
}
