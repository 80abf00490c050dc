package backend

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
)

type reply string

func (r reply) Error() string { return string(r) }
func (reply) RedisError()     {}

// What a waiting call goes on after is ErrUnavailable when it ends; what Redis refuses for good is not. Either is still found.
func TestWhatIsUnavailable(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err         error
		unavailable bool
	}{
		{ErrNoReply, true},
		{script.MarkUnsent(ErrNoReply), true},
		{errors.New("late"), true},
		{io.EOF, true},
		{&net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}, true},
		{&net.OpError{Op: "read", Err: syscall.ECONNRESET}, true},
		{redis.ErrPoolTimeout, true},
		{reply("LOADING Redis is loading the dataset in memory"), true},
		{reply("BUSY Redis is busy running a script."), true},
		{reply("READONLY You can't write against a read only replica."), true},
		{reply("MASTERDOWN Link with MASTER is down"), true},
		{reply("CLUSTERDOWN The cluster is down"), true},
		{reply("TRYAGAIN Multiple keys request during rehashing of slot"), true},
		{reply("NOREPLICAS Not enough good replicas to write."), true},
		{reply("ERR max number of clients reached"), true},

		{reply("NOPERM this user has no permissions"), false},
		{reply("NOAUTH Authentication required."), false},
		{reply("WRONGTYPE Operation against a key holding the wrong kind of value"), false},
		{reply("OOM command not allowed when used memory > 'maxmemory'."), false},
		{reply("MISCONF Redis is configured to save RDB snapshots"), false},
		{redis.ErrClosed, false},
		{locking.ErrLost, false},
	} {
		err := PublicError(fmt.Errorf("member: %w", c.err))
		if got := errors.Is(err, locking.ErrUnavailable); got != c.unavailable || !errors.Is(err, c.err) {
			t.Errorf("%v: got ErrUnavailable %v, want %v, and the error itself behind it", c.err, got, c.unavailable)
		}
		if err.Error() != "member: "+c.err.Error() {
			t.Errorf("got %q, want the words as they were", err)
		}
	}
	if PublicError(nil) != nil {
		t.Error("nothing is wrong, and it is an error")
	}
}

// Of several locks some may be spared: where more are refused, the others' silence makes no difference.
func TestJoinedErrors(t *testing.T) {
	t.Parallel()
	silence, refusal := PublicError(ErrNoReply), reply("NOPERM this user has no permissions")
	for _, c := range []struct {
		errs        []error
		spare       int
		unavailable bool
	}{
		{[]error{silence, nil}, 0, true},
		{[]error{silence, refusal}, 0, false},
		{[]error{refusal, silence, silence}, 1, true},
		{[]error{refusal, silence, refusal}, 1, false},
		{[]error{JoinMemberErrors([]error{refusal, silence, silence}, 1), nil}, 0, true},
		{[]error{JoinMemberErrors([]error{refusal, silence, refusal}, 1), silence}, 0, false},
	} {
		err := JoinMemberErrors(c.errs, c.spare)
		if got := errors.Is(err, locking.ErrUnavailable); got != c.unavailable || !errors.Is(err, ErrNoReply) {
			t.Errorf("%q: got ErrUnavailable %v, want %v", err, got, c.unavailable)
		}
		var refusal reply
		var said redis.Error
		if errors.As(err, &refusal) && !errors.As(err, &said) {
			t.Errorf("%q: what Redis said is not found", err)
		}
	}
	if JoinMemberErrors([]error{nil, nil}, 0) != nil {
		t.Error("nothing is wrong, and it is an error")
	}
}

// Only who waited for as long as he wanted to is told what the lock or Redis was like then.
func TestTheEndOfACtxAndItsMeaning(t *testing.T) {
	t.Parallel()
	late, end := context.WithTimeout(context.Background(), 0)
	defer end()
	cancelled, cancel := context.WithCancelCause(context.Background())
	cancel(locking.ErrUnlocked)
	for _, c := range []struct {
		ctx            context.Context
		err            error
		is, isNot      []error
		words, because string
	}{
		{context.Background(), locking.ErrNotAcquired, []error{locking.ErrNotAcquired}, nil, "holdfast: not acquired", "it has not ended"},
		{late, locking.ErrNotAcquired, []error{locking.ErrNotAcquired, context.DeadlineExceeded}, []error{locking.ErrUnavailable},
			"context deadline exceeded while another owner has the lock", "a deadline is a wait"},
		{late, PublicError(io.EOF), []error{locking.ErrUnavailable, context.DeadlineExceeded, io.EOF}, []error{locking.ErrNotAcquired},
			"context deadline exceeded: EOF", "a deadline is a wait"},
		{cancelled, locking.ErrNotAcquired, []error{context.Canceled, locking.ErrUnlocked}, []error{locking.ErrNotAcquired},
			"context canceled: holdfast: hold unlocked while another owner has the lock", "the caller gave up"},
		{cancelled, PublicError(io.EOF), []error{context.Canceled, locking.ErrUnlocked, io.EOF}, []error{locking.ErrUnavailable},
			"context canceled: holdfast: hold unlocked: EOF", "the caller gave up"},
	} {
		err := WithContextError(c.ctx, c.err)
		for _, target := range c.is {
			if !errors.Is(err, target) {
				t.Errorf("%q is not %v, want that: %s", err, target, c.because)
			}
		}
		for _, target := range c.isNot {
			if errors.Is(err, target) {
				t.Errorf("%q is %v too, want not: %s", err, target, c.because)
			}
		}
		if err.Error() != c.words {
			t.Errorf("got %q, want %q", err, c.words)
		}
	}
}

// Whoever was told that another owner has the lock is told so at the end too, if Redis has said nothing since.
func TestWhatIsSilence(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err    error
		silent bool
	}{
		{nil, true},
		{ErrNoReply, true},
		{io.EOF, true},
		{script.MarkUnsent(os.ErrDeadlineExceeded), true},
		{&net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded}, true},
		{&net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}, false},
		{reply("LOADING Redis is loading the dataset in memory"), false},
	} {
		if got := IsNoReply(c.err); got != c.silent {
			t.Errorf("%v: got %v, want %v", c.err, got, c.silent)
		}
	}
}
