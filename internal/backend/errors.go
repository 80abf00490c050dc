package backend

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
)

var (
	// ErrSilent: no answer came in time.
	ErrNoReply = errors.New("holdfast: Redis did not answer in time")
	// ErrNilContext: a call has a nil context.
	ErrNilContext = errors.New("holdfast: ctx is nil")
)

// Ended is the error of a call that came to err, with ctx's own if that has ended. A deadline
// says how long a caller waits, and so err stays what it is. Who cancels gives up, whatever the
// reason: that is neither ErrNotAcquired nor ErrUnavailable.
func WithContextError(ctx context.Context, err error) error {
	if ctx.Err() == nil {
		return err
	}
	late := errors.Is(ctx.Err(), context.DeadlineExceeded)
	if errors.Is(err, locking.ErrNotAcquired) {
		rest := ""
		if t := (taken{}); errors.As(err, &t) {
			rest = ", " + t.String()
		}
		err = fmt.Errorf("%w while another owner has the lock%s", ContextError(ctx), rest)
		if late {
			err = is{err, locking.ErrNotAcquired}
		}
		return err
	}
	if !late {
		err = MaskSentinel(locking.ErrUnavailable, err)
	}
	return fmt.Errorf("%w: %w", ContextError(ctx), err)
}

// Taken is ErrNotAcquired. It tells how long the other owner's lease lasts, if that is known: until then, unless it is renewed.
func BusyError(until time.Time) error {
	if rest := time.Until(until); rest > 0 {
		return taken{rest}
	}
	return locking.ErrNotAcquired
}

type taken struct{ rest time.Duration }

func (t taken) Error() string { return fmt.Sprintf("%v, %s", locking.ErrNotAcquired, t.String()) }
func (t taken) Unwrap() error { return locking.ErrNotAcquired }

// String rounds to what people read: 19.9s, 250ms.
func (t taken) String() string {
	unit := 100 * time.Millisecond
	if t.rest < time.Second {
		unit = time.Millisecond
	}
	return fmt.Sprintf("the holder's lease has %v left", max(t.rest.Round(unit), unit))
}

// ForCallers gives an error of Redis, or of the way to it, its meaning for callers: after one that is
// no refusal a waiting call goes on, so it is ErrUnavailable. A loss stays one.
func PublicError(err error) error {
	if class := ClassOf(err); class == script.OK || class == script.Refused || errors.Is(err, locking.ErrLost) {
		return err
	}
	return MarkUnavailable(err)
}

// Unavailable makes an error ErrUnavailable too.
func MarkUnavailable(err error) error { return is{err, locking.ErrUnavailable} }

// Join is the error of several locks of which so many can be spared. Where more are refused
// for good, it is not ErrUnavailable: what the others would say makes no difference.
func JoinMemberErrors(errs []error, spare int) error {
	refused := 0
	for _, err := range errs {
		if ClassOf(err) == script.Refused && !errors.Is(err, locking.ErrUnavailable) {
			refused++
		}
	}
	err := errors.Join(errs...)
	if refused > spare {
		return MaskSentinel(locking.ErrUnavailable, err)
	}
	return err
}

// An is gives an error a meaning that its words do not have.
type is struct {
	error
	meaning error
}

func (e is) Unwrap() error        { return e.error }
func (e is) Is(target error) bool { return target == e.meaning }

// Without takes a meaning from an error that one behind it has.
func MaskSentinel(meaning, err error) error { return isNot{err, meaning} }

type isNot struct {
	error
	meaning error
}

func (e isNot) Is(target error) bool { return target != e.meaning && errors.Is(e.error, target) }
func (e isNot) As(target any) bool   { return errors.As(e.error, target) }

// IsSilence tells whether Redis has said nothing: no answer came, the connection broke, or
// the last question was not even sent, because no connection answered in time.
func IsNoReply(refusal error) bool {
	var network net.Error
	return refusal == nil || errors.Is(refusal, ErrNoReply) || script.ConnectionLost(refusal) || errors.As(refusal, &network) && network.Timeout()
}

// ClassOf is script.ClassOf that knows an operation withdrawn in time.
func ClassOf(err error) script.Class {
	if err == nil {
		return script.OK
	}
	var n notSent
	if errors.As(err, &n) {
		return script.NotExecuted
	}
	return script.ClassOf(err)
}

// ContextError is ctx's error, with its cause where that says more: the end of a
// hold, say.
func ContextError(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	if cause == nil || errors.Is(err, cause) {
		return err
	}
	return fmt.Errorf("%w: %w", err, cause)
}

// Forbidden tells whether an error is of a right that this user does not have. Of a command inside of a
// script versions of Redis say it differently.
func IsPermissionDenied(err error) bool {
	return err != nil && slices.ContainsFunc([]string{"NOPERM", "The user executing the script can't", "ACL failure in script"}, func(words string) bool {
		return strings.Contains(err.Error(), words)
	})
}
