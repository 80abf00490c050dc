package quorum

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/group"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/rlock"
)

// oneLeft is a try of three in which this member has not answered yet. Its server is not asked.
func oneLeft(t *testing.T) (*round, *vote) { return oneLeftAt(t, "127.0.0.1:1") }

func oneLeftAt(t *testing.T, addr string) (*round, *vote) {
	rdb := redistest.NewClient(&redis.Options{Addr: addr})
	e := engine.New(engine.Config{
		Redis: rdb, Program: script.NewProgram(rlock.Verbs()...), ID: "client", FirstOwner: 1, Watchdog: time.Minute,
		Retry: func() backoff.BackOff { return &backoff.StopBackOff{} }, Logger: slog.New(slog.DiscardHandler),
	})
	t.Cleanup(func() { _ = e.Close(); _ = rdb.Close() })
	claims, err := engine.NewClaims(context.Background(), context.Background(), locking.Acquire{}, rlock.New(e, "orders", "orders"))
	if err != nil {
		t.Fatal(err)
	}
	c := claims[0]
	t.Cleanup(c.End)
	a := &Acquisition{Group: &group.Group{}, Majority: 2, Members: make([]*Member, 3), wait: context.Background(), EndClaims: func() {}}
	a.refs.Store(2) // the member's, and the call's
	f := &vote{Member: &Member{Claim: c}}
	f.Lock()
	return &round{a: a, ctx: context.Background(), outstanding: 1, awaited: 1, changed: make(chan struct{}, 1), stopTimers: func() {}, cancel: func() {}}, f
}

// A member that has not answered is named once, whether the limit finds it or the end of the try does.
func TestWhoIsSilentIsNamedOnce(t *testing.T) {
	x, f := oneLeft(t)
	x.votes = []*vote{f}
	named := func(errs []error) bool {
		return len(errs) == 1 && errors.Is(errs[0], backend.ErrNoReply) && strings.Contains(errs[0].Error(), `member "orders" on 127.0.0.1:1/0: `)
	}
	if errs := x.noReplyErrors(); !named(errs) {
		t.Errorf("before the answer: got %v", errs)
	}
	x.count(f, false, f.Claim.Lock.MemberError(backend.ErrNoReply))
	if errs := x.noReplyErrors(); len(errs) != 0 || !named(x.errs) {
		t.Errorf("after it: got %v and %v", errs, x.errs)
	}
}

// Whoever is woken by the last answer may try again at once, and asks that member too.
func TestAMemberThatHasAnsweredIsFreeForTheNextTry(t *testing.T) {
	x, f := oneLeft(t)
	free := false
	x.cancel = func() { // wakes the caller
		if free = f.TryLock(); free {
			f.Unlock()
		}
	}
	x.count(f, true, nil)
	if !free {
		t.Error("the caller is woken while the member is still in this try")
	}
}

// A member that answers late finds that the hold is over, which tells the caller's tracer: code that must
// not run under the try's mutex, for which other members' answers wait.
func TestALateMemberTellsOfTheEndUnderNoMutex(t *testing.T) {
	x, f := oneLeft(t)
	members := []*lapsing{{}, {}}
	x.decided, x.hold = true, group.NewHold(&group.Group{Title: "red(orders, orders, orders)"}, []holding.MemberHold{members[0], members[1]}, 2, 0)
	var told, locked atomic.Bool
	x.hold.SetKeeper(func() {
		told.Store(true)
		if x.mu.TryLock() {
			x.mu.Unlock()
		} else {
			locked.Store(true)
		}
	})
	members[0].over, members[1].over = true, true
	x.count(f, false, nil)
	if !told.Load() {
		t.Fatal("nobody was told of the end")
	}
	if locked.Load() {
		t.Error("the end is told under the try's mutex")
	}
}

// A hold knows which members may be locked by it though it does not have them: those that this try or one before
// got no answer from, for as long as what was sent then may last.
func TestWhatAHoldOwes(t *testing.T) {
	for _, c := range []struct {
		name  string
		known bool
		stray time.Time
		owed  int
	}{
		{"an answer", true, time.Time{}, 0},
		{"no answer", false, time.Time{}, 1},
		{"an answer, but none in an earlier try", true, time.Now().Add(time.Minute), 1},
		{"an answer, and none in a try that is long over", true, time.Now().Add(-time.Second), 0},
	} {
		x, f := oneLeft(t)
		f.outcomeKnown = c.known
		f.unansweredUntil.Store(c.stray.UnixNano())
		x.votes, x.a.Members, x.a.longestLease = []*vote{f}, []*Member{f.Member}, time.Minute
		x.hold = group.NewHold(&group.Group{Title: "red(orders, orders, orders)"}, []holding.MemberHold{&lapsing{}, &lapsing{}}, 2, 0)
		x.trackUnanswered()
		if n := x.hold.CountUnanswered(); n != c.owed {
			t.Errorf("after %s: %d members may be locked, want %d", c.name, n, c.owed)
		}
	}
}

// An onItsWay is an owner of any lock.
type onItsWay struct{}

func (onItsWay) Value(any) any { return true }

// What a hold expects comes: who has answered before it began, whatever that was, is not on its way.
func TestWhatAHoldExpects(t *testing.T) {
	for _, early := range []bool{true, false} {
		x, f := oneLeft(t)
		f.owner = onItsWay{}
		x.votes, x.a.Members, x.a.longestLease = []*vote{f}, []*Member{f.Member}, time.Minute
		if early {
			x.count(f, false, backend.ErrNoReply)
		}
		x.decided, x.hold = true, group.NewHold(&group.Group{Title: "red(orders, orders, orders)"}, []holding.MemberHold{&lapsing{}, &lapsing{}}, 2, 0)
		x.trackUnanswered()
		if !x.hold.IsPending(f.Claim.Lock) && !early {
			t.Error("without an answer: it expects nobody")
		}
		if !early {
			x.count(f, false, backend.ErrNoReply)
		}
		if x.hold.IsPending(f.Claim.Lock) {
			t.Errorf("after the answer (before the hold: %v): it expects the member", early)
		}
		if n := x.hold.CountUnanswered(); n != 1 {
			t.Errorf("after the answer (before the hold: %v): %d members may be locked, want 1", early, n)
		}
	}
}

// Only who is silent is dark: not who said no or answered late, and not who was not asked.
func TestWhoIsDark(t *testing.T) {
	named := func(err error) error { return fmt.Errorf("member %q: %w", "orders", err) }
	for _, c := range []struct {
		name      string
		err       error
		dark, was bool
	}{
		{"an answer", nil, false, true},
		{"silence", named(backend.ErrNoReply), true, false},
		{"a dial that is refused", named(&net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}), true, false},
		{"a refusal for good", named(refused("")), false, true},
		{"a refusal for now", named(passing("")), false, true},
		{"a late yes", named(engine.ErrReplyAfterExpiry), false, true},
		{"a loss that was known", named(locking.ErrLost), false, false},
		{"a loss that was known, of one that is dark", named(locking.ErrLost), true, true},
	} {
		x, f := oneLeft(t)
		f.Claim.Lock.Server().SetUnresponsive(c.was)
		x.count(f, c.err == nil, c.err)
		if got := f.Claim.Lock.Server().IsUnresponsive(); got != c.dark {
			t.Errorf("after %s: dark is %v, want %v", c.name, got, c.dark)
		}
	}
}

// A passing is an error that Redis replies while it starts.
type passing string

func (passing) Error() string { return "LOADING Redis is loading the dataset in memory" }
func (passing) RedisError()   {}

// A lapsing is a member whose time may be over without anybody having looked.
type lapsing struct {
	holding.MemberHold
	over    bool
	ended   bool
	told    func(holding.MemberHold, error)
	dropped bool
}

func (l *lapsing) Name() string                               { return "orders" }
func (l *lapsing) Owner() string                              { return "client:1" }
func (l *lapsing) Count() int                                 { return 1 }
func (l *lapsing) End(holding.EndReason)                      { l.dropped = true }
func (l *lapsing) NeedsRelease() bool                         { return false }
func (l *lapsing) LeftToExpire() bool                         { return false }
func (l *lapsing) MarkInUse()                                 {}
func (l *lapsing) OnEnd(told func(holding.MemberHold, error)) { l.told = told }
func (l *lapsing) MemberError(err error) error                { return err }

func (l *lapsing) Err() error {
	if !l.over {
		return nil
	}
	if !l.ended {
		l.ended = true
		l.told(l, locking.ErrLost)
	}
	return locking.ErrLost
}

// A refused is an error that Redis replied.
type refused string

func (refused) Error() string { return "NOPERM no" }
func (refused) RedisError()   {}

// Who said no, or yes too late, has answered: only silence is counted as none.
func TestWhatAQuorumTells(t *testing.T) {
	refusal := fmt.Errorf("member %q: %w", "orders", refused(""))
	for _, c := range []struct {
		o    Result
		n    int
		want []string
	}{
		{Result{won: 3, expired: true}, 3, []string{"3 of 3 servers granted the lock, but too late", engine.ErrReplyAfterExpiry.Error()}},
		{Result{won: 1, errs: []error{refusal, fmt.Errorf("member: %w", engine.ErrReplyAfterExpiry), backend.ErrNoReply, backend.ErrNoReply}}, 5,
			[]string{"3 of 5 servers replied and 1 agreed", refused("").Error(), engine.ErrReplyAfterExpiry.Error(), backend.ErrNoReply.Error()}},
		{Result{errs: []error{backend.ErrNoReply, backend.ErrNoReply, backend.ErrNoReply}}, 3, []string{"0 of 3 servers replied and 0 agreed"}},
	} {
		err := c.o.err(c.n)
		for _, words := range c.want {
			if !strings.Contains(err.Error(), words) {
				t.Errorf("got %v, want it to say %q", err, words)
			}
		}
	}
}
