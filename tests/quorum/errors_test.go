package quorum_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// Two of three servers are dead. The errors of TryLock, Lock and IsLocked name them, and
// those of the acquisitions are not ErrNotAcquired. Lock tries until its deadline, and no
// key is left on the third server.
func TestADeadMajorityIsNotReportedAsContention(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3, holdfast.WithWatchdogTimeout(3*time.Second))
		f.servers[0].Kill()
		f.servers[1].Kill()
		_, err := f.lock.TryLock(groups.TestContext(t), 0, 0)
		f.wantNoMajority(err, 0, 1)
		_, err = f.lock.TryLock(groups.TestContext(t), 500*time.Millisecond, 0)
		f.wantNoMajority(err, 0, 1)
		ctx, cancel := context.WithTimeout(context.Background(), 300*time.Millisecond)
		defer cancel()
		_, err = f.lock.Lock(ctx)
		groups.WantErr(t, "Lock", err, context.DeadlineExceeded)
		f.wantNoMajority(err, 0, 1)
		_, err = f.lock.IsLocked(groups.TestContext(t))
		f.wantMembersNamed("IsLocked", err, 0, 1)
		f.awaitFree(2 * time.Second)
	})
}

// Of five servers, two reply with WRONGTYPE, one is busy, one is dead and one grants its
// member. The error quotes WRONGTYPE, and says that four replied and one agreed.
func TestAQuorumErrorCountsAndQuotesErrorReplies(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 5)
		for _, s := range f.servers[:2] {
			s.Do(groups.TestContext(t), "SET", "orders", "no lock")
		}
		f.servers[4].Kill()
		f.direct[2].Lock(groups.TestContext(t))
		_, err := f.lock.TryLock(groups.TestContext(t), 0, 0)
		groups.WantErrText(t, "TryLock", err, "4 of 5 servers replied and 1 agreed", "WRONGTYPE")
	})
}

// Some servers of a multi or quorum lock reply with WRONGTYPE and others do not reply. If
// the error replies alone rule out success, TryLock, ForceUnlock and IsLocked report
// WRONGTYPE and not ErrUnavailable. Otherwise the error is ErrUnavailable.
func TestErrUnavailableOnlyIfUnresponsiveServersCouldChangeTheOutcome(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		multi := f.clients[0].MultiLock(f.members[0], f.members[2])
		f.blackHole(true, 2)
		for refusing, row := range []struct {
			lock        holdfast.Lock
			unavailable bool
		}{
			0: {multi, true},
			1: {multi, false},
			2: {f.lock, false},
		} {
			if refusing > 0 {
				f.servers[refusing-1].Do(groups.TestContext(t), "SET", "orders", "theirs") // WRONGTYPE
			}
			var calls sync.WaitGroup
			for op, call := range map[string]func(ctx context.Context) error{
				"TryLock":     func(ctx context.Context) error { _, err := row.lock.TryLock(ctx, 0, 0); return err },
				"ForceUnlock": func(ctx context.Context) error { _, err := row.lock.ForceUnlock(ctx); return err },
				"IsLocked":    func(ctx context.Context) error { _, err := row.lock.IsLocked(ctx); return err },
			} {
				if op == "TryLock" && refusing == 1 {
					continue // it tries the members in order, and the unresponsive one may be first
				}
				calls.Go(func() {
					err := call(groups.TestContext(t))
					if err == nil || errors.Is(err, holdfast.ErrUnavailable) != row.unavailable || strings.Contains(err.Error(), "WRONGTYPE") == row.unavailable {
						t.Errorf("%s of %s, %d refuse: got %v, which is ErrUnavailable: %v, want %v",
							op, row.lock.Name(), refusing, err, errors.Is(err, holdfast.ErrUnavailable), row.unavailable)
					}
				})
			}
			calls.Wait()
		}
		f.servers[1].Do(groups.TestContext(t), "DEL", "orders")
		f.blackHole(true, 1)
		_, err := f.lock.TryLock(groups.TestContext(t), 0, 0)
		groups.WantErrText(t, "TryLock, one refuses", err, "WRONGTYPE")
		groups.WantErr(t, "TryLock, one refuses", err, holdfast.ErrUnavailable)
	})
}

// The first attempt fails because connections are reset, and the wait ends during the
// second. TryLock reports a missing majority without blaming the timeout, because the
// first attempt's errors are more informative.
func TestTimeoutReportsTheLastCompletedAttempt(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		open := make(chan struct{})
		t.Cleanup(func() {
			for _, proxy := range f.proxies {
				proxy.Decide(nil)
			}
			close(open)
		})
		for _, proxy := range f.proxies[:2] {
			before := proxy.Seen()["EVALSHA"]
			proxy.Decide(func(cmd faultproxy.Command) faultproxy.Decision {
				switch {
				case cmd.Name != "EVALSHA":
					return faultproxy.Pass
				case cmd.N == before+1:
					return faultproxy.ResetBefore
				}
				return faultproxy.GateRequest(open)
			})
		}
		_, err := f.lock.TryLock(groups.TestContext(t), 250*time.Millisecond, 0)
		f.wantNoMajority(err)
		if err != nil && strings.Contains(err.Error(), "did not answer in time") {
			t.Errorf("TryLock: got %v, want the first attempt's connection errors", err)
		}
	})
}

// As with a single lock, the error mentions the other owner, and the deadline only once.
func TestADeadlineOnABusyQuorumLockReportsTheContention(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		other := groups.MustLock(t, f.clients[0].RedLock(f.direct...))
		for _, l := range []holdfast.Lock{f.lock, f.multiWithPlain()} {
			ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
			_, err := l.Lock(ctx)
			cancel()
			groups.WantErrText(t, "Lock", err, "context deadline exceeded while another owner has the lock")
			if n := strings.Count(err.Error(), "context deadline exceeded"); n != 1 {
				t.Errorf("got %q, want it to mention the deadline once, not %d times", err, n)
			}
		}
		groups.MustUnlock(t, other)
	})
}
