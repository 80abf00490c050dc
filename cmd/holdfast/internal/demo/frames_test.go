package demo

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A recorder is an output that records every frame.
type recorder struct {
	screen
	views []view
}

func (r *recorder) close() {}
func (r *recorder) draw(v view) {
	v.log = slices.Clone(r.log)
	r.views = append(r.views, v)
}

// record runs the whole demo with the test process as the parent.
func record(t *testing.T, f demoFlags) ([]view, summary) {
	t.Helper()
	out := &recorder{}
	ctx, cancel := context.WithTimeout(t.Context(), demoTimeout)
	defer cancel()
	result, err := setUpAndRun(ctx, f, func() output { return out })
	if err != nil || result.violations > 0 || result.inversions > 0 {
		t.Fatalf("got %v, %v, want a run without violations", result, err)
	}
	return out.views, result
}

// In every frame, the state line agrees with the workers' rows, and the view fits 80x24.
// Only the baseline, which runs without a lock, shows violations. The title, log and
// summary match the lock type, and no key remains on a real server.
func TestDemoShowsConsistentFramesForEachLockType(t *testing.T) {
	for _, c := range []struct{ kind, title, log, summary string }{
		{plainKind, `lock "orders" on redis://`, "scenario 5 of 5", "fairness        "},
		{fairKind, `fair lock "orders" on redis://`, "scenario 5 of 5", "always granted in FIFO order"},
		{multiKind, "multi lock orders+stock+invoices on redis://", "scenario 5 of 5", "force-unlock   "},
		{redKind, `quorum lock "orders" on 5 embedded Redis servers`, "killing server 3 of 5", "server failure  "},
		{rwKind, `read/write lock "orders" on redis://`, "scenario 5 of 5", "concurrency     up to 3 concurrent readers"},
		{semaphoreKind, `semaphore "orders" (2 permits) on redis://`, "scenario 4 of 4", "concurrency     up to 2 of the 2 permits"},
	} {
		t.Run(c.kind, func(t *testing.T) {
			t.Parallel()
			redistest.Long(t)
			f := demoFlags{kind: c.kind}
			if c.kind != redKind {
				s := redistest.Start(t)
				f.URL, f.hasRedis = "redis://"+s.Addr(), true
				defer wantNoKeys(t, s.Client(t))
			}
			views, result := record(t, f)
			wantFrames(t, views, result)
			last := views[len(views)-1]
			for got, want := range map[string]string{last.title: c.title, strings.Join(last.log, "\n"): c.log, result.String(): c.summary} {
				if !strings.Contains(got, want) {
					t.Errorf("got\n%s\nwant %q in it", got, want)
				}
			}
		})
	}
}

// wantFrames checks that every frame is self-consistent and fits an 80x24 terminal
// without truncation.
func wantFrames(t *testing.T, views []view, result summary) {
	t.Helper()
	crowded := false
	for _, v := range views {
		frame := text(render(v, 80, 24))
		// After a stall, a worker that lost its lock may briefly still be inside.
		if result.unexpectedLosses == 0 {
			if isShared(result.kind) {
				wantConsistentSharedFrame(t, result.kind, v, frame)
			} else {
				wantConsistentFrame(t, v, frame)
			}
		}
		crowded = crowded || strings.Contains(frame, "WORKERS IN THE CRITICAL SECTION")
		v.log = nil
		if got, want := strings.Fields(text(render(v, 80, 24))), strings.Fields(text(render(v, 1000, 100))); !slices.Equal(got, want) {
			t.Errorf("on 80x24: got %q, want %q", got, want)
		}
	}
	if !crowded {
		t.Errorf("got %d frames without a violation, want the baseline to show one", len(views))
	}
}

var isInside = regexp.MustCompile(`(?m)^  (worker-\d) +pid \d+ +INSIDE `)

// The lock passes from worker-1 to worker-2. The last snapshot of Redis predates that,
// and worker-1's Unlock returns late. After each event, the frame still shows at most one
// holder, and the right queue.
func TestAFrameDuringAHandoffShowsOnlyTheNewHolder(t *testing.T) {
	s := &coordinator{kind: fairKind, lease: time.Second, server: &server{}, out: &recorder{}, history: newHistory()}
	for _, name := range workerNames[:3] {
		s.workers = append(s.workers, &workerState{process: &process{name: name, cmd: &exec.Cmd{Process: &os.Process{Pid: 1}}}})
	}
	for i, e := range []event{
		{Worker: "worker-1", Kind: eventWaiting}, {Worker: "worker-1", Kind: eventEntered, Section: "a", Owner: "worker-1-1:1"},
		{Worker: "worker-3", Kind: eventWaiting}, {Worker: "worker-2", Kind: eventWaiting},
	} {
		e.At = at(i)
		s.handleEvent(e)
	}
	s.handleSnapshot(snapshot{sent: at(5), quorum: 1, queue: []string{"worker-2-1:1", "worker-3-1:1"}, leases: map[string][]time.Duration{"worker-1-1:1": {time.Second}}})
	for i, c := range []struct {
		event event
		queue []string
	}{
		{event{Worker: "worker-1", Kind: eventUnlocking}, []string{"worker-2", "worker-3"}},
		{event{Worker: "worker-2", Kind: eventEntered, Section: "b", Owner: "worker-2-1:1"}, []string{"worker-3"}},
		{event{Worker: "worker-1", Kind: eventUnlocked}, []string{"worker-3"}},
		{event{Worker: "worker-1", Kind: eventWaiting}, []string{"worker-3", "worker-1"}},
	} {
		c.event.At = at(6 + i)
		s.handleEvent(c.event)
		v := s.view(at(6 + i))
		wantConsistentFrame(t, v, text(render(v, 80, 24)))
		if !slices.Equal(v.queue, c.queue) {
			t.Errorf("once %s %s: got the queue %q, want %q", c.event.Worker, c.event.Kind, v.queue, c.queue)
		}
	}
}

func wantConsistentFrame(t *testing.T, v view, frame string) {
	t.Helper()
	var inside []string
	for _, match := range isInside.FindAllStringSubmatch(frame, -1) {
		inside = append(inside, match[1])
	}
	want := "\n\n" // the blank line before the state line
	switch {
	case len(inside) > 1:
		want += fmt.Sprintf("%d WORKERS IN THE CRITICAL SECTION\n", len(inside))
	case len(inside) == 1 && strings.HasPrefix(v.heading, "baseline"):
		want += inside[0] + " is in the critical section\n"
	case len(inside) == 1:
		// The remaining lease follows, unless the estimate has reached zero.
		want += "lock held by " + inside[0]
	case strings.Contains(frame, "still held by"):
		want += "still held by killed worker-3 "
	default:
		want += "free\n"
	}
	if !strings.Contains(frame, want) || len(inside) > 1 && !strings.HasPrefix(v.heading, "baseline") {
		t.Errorf("got\n%s\nwant %q in it", frame, want)
	}
	if len(inside) == 1 && slices.Contains(v.queue, inside[0]) {
		t.Errorf("got\n%s\nwant the holder to be absent from the queue", frame)
	}
}
