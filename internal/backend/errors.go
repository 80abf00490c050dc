package backend

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
)

var (
	// ErrNoReply means that Redis did not reply in time.
	ErrNoReply = errors.New("holdfast: Redis did not answer in time")
	// ErrNilContext means that the caller passed a nil context.
	ErrNilContext = errors.New("holdfast: ctx is nil")
	// ErrNilPollingPolicy means that a waiting call has no intervals to poll at.
	ErrNilPollingPolicy = errors.New("holdfast: the function passed to WithPolling returned a nil BackOff")
)

// WithContextError adds ctx's error to err if ctx is done.
//
// A deadline only limits how long the caller waits, so after a deadline the result still
// matches ErrNotAcquired or ErrUnavailable if err does. A cancellation means that the
// caller gave up for its own reasons, so the result then matches neither.
func WithContextError(ctx context.Context, err error) error {
	if ctx.Err() == nil {
		return err
	}
	timedOut := errors.Is(ctx.Err(), context.DeadlineExceeded)
	if errors.Is(err, locking.ErrNotAcquired) {
		detail := ""
		if e := (busyError{}); errors.As(err, &e) {
			detail = ", " + e.String()
		}
		err = fmt.Errorf("%w while another owner has the lock%s", ContextError(ctx), detail)
		if timedOut {
			err = markedError{err, locking.ErrNotAcquired}
		}
		return err
	}
	if !timedOut {
		err = MaskSentinel(locking.ErrUnavailable, err)
	}
	return fmt.Errorf("%w: %w", ContextError(ctx), err)
}

// BusyError returns an error that matches ErrNotAcquired. until is when the holder's
// lease expires unless it is renewed. If that is in the future, the message includes the
// time left.
func BusyError(until time.Time) error {
	if remaining := time.Until(until); remaining > 0 {
		return busyError{remaining}
	}
	return locking.ErrNotAcquired
}

type busyError struct{ remaining time.Duration }

func (e busyError) Error() string { return fmt.Sprintf("%v, %s", locking.ErrNotAcquired, e.String()) }
func (e busyError) Unwrap() error { return locking.ErrNotAcquired }

// String describes the remaining lease, rounded for readability, as in 19.9s or 250ms. The
// reply to an acquire says neither who the holder is nor whether it renews the lease.
func (e busyError) String() string {
	unit := 100 * time.Millisecond
	if e.remaining < time.Second {
		unit = time.Millisecond
	}
	return fmt.Sprintf("the holder may renew its lease (%v left); 'holdfast show' names the holder", max(e.remaining.Round(unit), unit))
}

// PublicError converts a Redis or network error to the error that callers see. Errors
// that a waiting call would retry are marked as ErrUnavailable. Permanent refusals and
// ErrLost are returned unchanged.
func PublicError(err error) error {
	if class := script.ClassOf(err); class == script.OK || class == script.Refused || errors.Is(err, locking.ErrLost) {
		return err
	}
	return MarkUnavailable(err)
}

// ExplainNoReply adds a hint to the error of an acquire or renewal that ended before WAIT
// could time out.
func (b *Backend) ExplainNoReply(err error) error {
	if b.Confirmer.WaitsForReplicas() && errors.Is(err, ErrNoReply) {
		return fmt.Errorf("%w; it may be waiting until enough replicas have acknowledged", err)
	}
	return err
}

// MarkUnavailable returns an error with err's message that also matches ErrUnavailable.
func MarkUnavailable(err error) error { return markedError{err, locking.ErrUnavailable} }

// JoinMemberErrors joins the errors of a group of locks that can tolerate the given
// number of failed members. If more members than that were refused permanently, the
// result does not match ErrUnavailable, because the operation would fail even if the
// unavailable members replied.
func JoinMemberErrors(errs []error, tolerated int) error {
	refused := 0
	for _, err := range errs {
		if script.ClassOf(err) == script.Refused && !errors.Is(err, locking.ErrUnavailable) {
			refused++
		}
	}
	err := errors.Join(errs...)
	if refused > tolerated {
		return MaskSentinel(locking.ErrUnavailable, err)
	}
	return err
}

// A markedError makes an error match a sentinel without changing its message.
type markedError struct {
	error
	sentinel error
}

func (e markedError) Unwrap() error        { return e.error }
func (e markedError) Is(target error) bool { return target == e.sentinel }

// MaskSentinel returns an error that matches everything that err matches, except
// sentinel.
func MaskSentinel(sentinel, err error) error { return maskedError{err, sentinel} }

type maskedError struct {
	error
	sentinel error
}

func (e maskedError) Is(target error) bool { return target != e.sentinel && errors.Is(e.error, target) }
func (e maskedError) As(target any) bool   { return errors.As(e.error, target) }

// IsNoReply reports whether err means that Redis sent no reply: the wait timed out, the
// connection broke, or the command was never sent because no connection responded in
// time. It also reports true for nil, which means that no error was recorded.
func IsNoReply(err error) bool {
	var network net.Error
	return err == nil || errors.Is(err, ErrNoReply) || script.ConnectionLost(err) ||
		errors.As(err, &network) && network.Timeout()
}

// ContextError returns ctx's error, together with its cause if that adds information,
// such as the reason why a hold ended.
func ContextError(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	if cause == nil || errors.Is(err, cause) {
		return err
	}
	return fmt.Errorf("%w: %w", err, cause)
}
