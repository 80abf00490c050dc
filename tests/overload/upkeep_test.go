package overload

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/watchdog"
)

var noOp = script.New("test.noop", "return {1, 0}")

func jobOp(i int) script.Op { return script.Op{Script: noOp, Keys: []string{fixture.JobName(i)}} }

// A backlog schedules operations on a Backend's watchdog and counts their replies.
type backlog struct {
	*backend.Backend
	replies atomic.Int32
}

func (s *slowServer) newBacklog() *backlog {
	b := backend.New(backend.Config{
		Redis: s.RDB, Program: script.NewProgram(noOp), Retry: fixture.ConstantBackoff,
		WatchdogTimeout: time.Minute, Logger: slog.New(slog.DiscardHandler),
	})
	s.Cleanup(func() { _ = b.Close() })
	<-b.Sender.Start(jobOp(0), jobOp(1)).Done // loads the program and starts the probe
	time.Sleep(time.Second)
	return &backlog{Backend: b}
}

// schedule makes the watchdog send op in a second, and retry it until Redis replies or
// the timeout has passed.
func (b *backlog) schedule(op script.Op, timeout time.Duration) *scheduledOp {
	l := &scheduledOp{backlog: b, op: op, replied: make(chan struct{})}
	at := time.Now().Add(time.Second)
	b.Watchdog.Put(&l.entry, l, watchdog.Schedule{RenewAt: at, Retry: 500 * time.Millisecond, Deadline: at.Add(timeout)})
	return l
}

// scheduleUpkeep schedules n upkeep operations for the same instant.
func (b *backlog) scheduleUpkeep(n int, timeout time.Duration) {
	for i := range n {
		op := jobOp(i)
		op.Priority = script.Upkeep
		b.schedule(op, timeout)
	}
}

// A scheduledOp implements watchdog.Lease.
type scheduledOp struct {
	backlog *backlog
	op      script.Op
	entry   watchdog.Entry
	done    atomic.Bool
	replied chan struct{}
}

func (l *scheduledOp) Renewal() script.Op { return l.op }
func (l *scheduledOp) Lapsed()            {}

func (l *scheduledOp) Renewed(reply script.Reply, _ time.Time) {
	if reply.Err == nil && l.done.CompareAndSwap(false, true) {
		l.backlog.Watchdog.Remove(&l.entry)
		l.backlog.replies.Add(1)
		close(l.replied)
	}
}

// Upkeep, such as the checks of queue entries, has the lowest priority. A renewal, a
// caller's operation and a background release each wait for at most two batches of it,
// and the backlog is still sent in full batches without duplicates.
func TestOtherOperationsOvertakeABacklogOfUpkeep(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const upkeep, batch = 2950, 100
		s := newSlowServer(t)
		b := s.newBacklog()
		s.setOpTime(time.Millisecond)
		scripts := s.Proxy.Seen()["EVALSHA"]
		b.scheduleUpkeep(upkeep, time.Minute)
		renewal := b.schedule(jobOp(0), time.Hour) // the last of its round
		time.Sleep(time.Second)

		// An operation waits for the batch that Redis is executing, and may then share
		// an iteration of the event loop with the next one.
		wantOvertakes := func(name string, run func()) {
			before := b.replies.Load()
			run()
			if got := b.replies.Load() - before; got > 2*batch+1 {
				t.Errorf("%s waited for %d upkeep operations, want at most %d", name, got, 2*batch)
			}
		}
		wantOvertakes("a renewal", func() { <-renewal.replied })
		wantOvertakes("a caller's operation", func() {
			s.WantError("Exec", b.Exec(s.Ctx(), t.Context(), nil, jobOp(0)).Replies[0].Err, nil)
		})
		wantOvertakes("a background release", func() { <-b.Sender.Start(jobOp(0)).Done })

		time.Sleep(5 * time.Second)
		if got := b.replies.Load(); got != upkeep+1 {
			t.Errorf("got %d replies, want %d", got, upkeep+1)
		}
		if got := s.Proxy.Seen()["EVALSHA"] - scripts; got > upkeep/batch+4 {
			t.Errorf("got %d commands, want at most %d", got, upkeep/batch+4)
		}
		s.wantAtMost(upkeep+4, 5)
	})
}

// All connections become unresponsive before the upkeep is due. The batches in flight on
// them must not block the backlog, which finishes within 1.5 s.
func TestABacklogOfUpkeepRecoversFromDeadConnections(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const upkeep = 500
		s := newSlowServer(t)
		b := s.newBacklog()
		s.killConnections()
		b.scheduleUpkeep(upkeep, time.Minute)
		time.Sleep(time.Second + 1500*time.Millisecond)
		if got := b.replies.Load(); got != upkeep {
			t.Errorf("got %d replies, want %d", got, upkeep)
		}
	})
}
