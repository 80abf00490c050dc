package demo

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

func sampleSummary() summary {
	return summary{
		kind: plainKind, workers: 5, baselineViolations: 166, sections: 421, handoffs: []time.Duration{800 * time.Microsecond, 2 * time.Millisecond},
		overtaken: 7, longHold: 3 * time.Second, renewals: 1, lease: time.Second,
		kill:          &takeover{from: "worker-3", to: "worker-5", took: 820 * time.Millisecond, leaseLeft: 810 * time.Millisecond},
		force:         &takeover{from: "worker-4", to: "worker-5", took: 1300 * time.Microsecond},
		forcedOverlap: 150 * time.Millisecond, lossDetected: 153 * time.Millisecond,
	}
}

const summaryOfSample = `Summary

  without a lock  166 mutual exclusion violations in one second (two workers in
                  the critical section at the same time)
  with the lock   no violations in 421 acquisitions by 5 processes
  handoff         the lock passed to a waiting worker 2 times; handoff latency:
                  median 0.8 ms, 99th percentile 2.0 ms
  fairness        a new request overtook a waiting worker 7 times. Waiters for
                  an RLock take turns, but can be overtaken in a few cases. For
                  strict FIFO order, use a fair lock (--kind fair).
  lease renewal   a 3.00 s job kept its 1.00 s lease through 1 renewal
  holder crash    worker-3 was killed with 0.81 s of its lease left; worker-5
                  got the lock 0.82 s after the kill
  force-unlock    worker-5 got the lock after 1.3 ms, and worker-4 detected the
                  loss after 153 ms. They overlapped for 150 ms, which is the
                  risk of a force-unlock.

To use holdfast in your program
`

// The summary has the lines that apply to the lock type and the events of the run. If the
// lock or its queue is broken, it says so and omits the installation advice.
func TestSummaryReflectsTheResultAndFitsItsWidth(t *testing.T) {
	if got := sampleSummary().String(); !strings.HasPrefix(got, summaryOfSample) {
		t.Errorf("got\n%s\nwant at its beginning\n%s", got, summaryOfSample)
	}
	for _, c := range []struct {
		name   string
		change func(*summary)
		want   map[string]bool
	}{
		{"broken", func(s *summary) { s.violations = 2 }, map[string]bool{"THE LOCK IS BROKEN": true, "no violations": false, "go mod edit": false}},
		{"no handoffs", func(s *summary) { s.handoffs = nil }, map[string]bool{"handoff": false}},
		{"a lost lock", func(s *summary) { s.unexpectedLosses = 1 }, map[string]bool{"lost locks      1 lock lost ": true}},
		{"fair", func(s *summary) { s.kind, s.queuePairs = fairKind, 12 }, map[string]bool{"always granted in FIFO order": true, "overtook": false}},
		{"fair, broken", func(s *summary) { s.kind, s.inversions = fairKind, 1 }, map[string]bool{"THE QUEUE IS BROKEN": true, "go mod edit": false}},
		{"read/write", func(s *summary) { s.kind, s.peakHolders = rwKind, 3 }, map[string]bool{"up to 3 concurrent readers": true}},
		{"semaphore", func(s *summary) { s.kind, s.peakHolders = semaphoreKind, 2 }, map[string]bool{"up to 2 of the 2 permits": true}},
		{"a quorum", func(s *summary) { s.kind, s.outage = redKind, &outage{3, 70, 61} }, map[string]bool{"70 acquisitions in the second before server 3 of 5 was killed,": true, "and 61 in": true, "overtook": false}},
	} {
		s := sampleSummary()
		c.change(&s)
		got := s.String()
		for part, want := range c.want {
			if strings.Contains(got, part) != want {
				t.Errorf("%s: got\n%s\nwant %q in it: %v", c.name, got, part, want)
			}
		}
		for line := range strings.Lines(got) {
			if utf8.RuneCountInString(line) > summaryWidth+1 {
				t.Errorf("%s: got a line of more than %d columns: %q", c.name, summaryWidth, line)
			}
		}
	}
}

// exampleProgram contains the summary's example code, to prove that it compiles.
func exampleProgram(ctx context.Context, work func(context.Context) error) error {
	rdb := redis.NewClient(&redis.Options{Addr: "localhost:6379"})
	client, err := holdfast.New(rdb)
	if err != nil {
		return err
	}
	err = client.RLock("lock:orders").Do(ctx, work) // one process at a time
	if err != nil {
		return err
	}
	err = client.FairLock("lock:orders").Do(ctx, work) // in FIFO order
	if err != nil {
		return err
	}
	rw := client.ReadWriteLock("lock:orders")
	err = rw.ReadLock().Do(ctx, work) // or WriteLock()
	if err != nil {
		return err
	}
	sem := client.Semaphore("semaphore:orders", holdfast.WithInitialPermits(2))
	err = sem.Do(ctx, 1, work)
	return err
}

// Every line of example code in the summary appears verbatim in exampleProgram.
func TestTheSummarysExampleCodeCompiles(t *testing.T) {
	_ = exampleProgram // never called, because it would connect to Redis
	source, err := os.ReadFile("summary_test.go")
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(exampleSetup), "\n")
	for kind := range exampleCalls {
		lines = append(lines, strings.Split(exampleCall(kind), "\n")...)
	}
	for _, line := range lines {
		if !strings.Contains(string(source), "\n\t"+strings.TrimSpace(line)+"\n") {
			t.Errorf("got %q in the summary, want it word for word in this file", line)
		}
	}
}
