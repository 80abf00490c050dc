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

const summaryOfSample = `What you saw

  without a lock two workers were inside at once 166 times in a second
  with the lock  never, in 421 visits of 5 processes
  handing on     2 times a worker unlocked and one that waited got the lock:
                 half of them within 0.8 ms, 99 of 100 within 2.0 ms
  who is next    7 times a newcomer got the lock before those who waited. A
                 plain lock allows that, and is faster for it. Where nobody may
                 be passed, take a fair lock: see it with --kind fair
  a long job     3.00 s of work on a lease of 1.00 s, which was renewed 1 time
  kill -9        worker-3 died with the lock; its lease ended 0.81 s later, and
                 worker-5 had the lock after 0.82 s
  force-unlock   worker-5 had the lock after 1.3 ms. worker-4 was told after
                 153 ms; both were at work for 150 ms

Now in your program
`

func TestSummaryText(t *testing.T) {
	if got := sampleSummary().String(); !strings.HasPrefix(got, summaryOfSample) {
		t.Errorf("got\n%s\nwant at its beginning\n%s", got, summaryOfSample)
	}
	for _, c := range []struct {
		name   string
		change func(*summary)
		want   map[string]bool
	}{
		{"broken", func(s *summary) { s.violations = 2 }, map[string]bool{"THE LOCK IS BROKEN": true, "  with the lock  never": false, "go mod edit": false}},
		{"nobody waited", func(s *summary) { s.handoffs = nil }, map[string]bool{"handing on": false}},
		{"a lost lock", func(s *summary) { s.unexpectedLosses = 1 }, map[string]bool{"locks lost     1 time, ": true}},
		{"fair", func(s *summary) { s.kind, s.queuePairs = fairKind, 12 }, map[string]bool{"always the first in the queue": true, "newcomer": false}},
		{"fair, broken", func(s *summary) { s.kind, s.inversions = fairKind, 1 }, map[string]bool{"THE QUEUE IS BROKEN": true, "go mod edit": false}},
		{"a quorum", func(s *summary) { s.kind, s.outage = redKind, &outage{3, 70, 61} }, map[string]bool{"server 3 of 5 was killed, 61 in": true, "newcomer": false}},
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
	err = client.FairLock("lock:orders").Do(ctx, work) // one after the other
	if err != nil {
		return err
	}
	err = client.ReadWriteLock("lock:orders").ReadLock().Do(ctx, work) // or WriteLock()
	if err != nil {
		return err
	}
	err = client.Semaphore("semaphore:orders", holdfast.WithInitialPermits(2)).Do(ctx, 1, work)
	return err
}

func TestTheProgramCompiles(t *testing.T) {
	_ = exampleProgram // never called, because it would connect to Redis
	source, err := os.ReadFile("summary_test.go")
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(exampleSetup), "\n")
	for kind := range exampleCalls {
		lines = append(lines, exampleCall(kind))
	}
	for _, line := range lines {
		if !strings.Contains(string(source), "\n\t"+strings.TrimSpace(line)+"\n") {
			t.Errorf("got %q in the summary, want it word for word in this file", line)
		}
	}
}
