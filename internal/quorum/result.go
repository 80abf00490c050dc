package quorum

import (
	"errors"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/group"
	"github.com/holdfast-go/holdfast/internal/script"
)

// A Result is the state of a round when it was decided.
type Result struct {
	Hold *group.Hold
	// Refused is set if retrying is pointless: too many servers refused permanently, or
	// the hold being reentered is lost.
	Refused error

	won       int
	granted   []*engine.Claim // the won members, except the call's turns
	withdrawn []*engine.Claim
	busy      []*engine.Claim
	errs      []error
	failed    *engine.Claim // see round.firstFailure
	expired   bool          // a majority was won, but with no validity left
	took      time.Duration
}

// contended reports whether the round would have won a majority but for other owners.
func (res Result) contended(majority int) bool {
	return len(res.busy) > 0 && len(res.busy)+res.won >= majority
}

// err describes a failed round of n members: how many replied, how many granted the lock,
// and the errors of the others.
func (res Result) err(n int) error {
	replied := n
	for _, err := range res.errs {
		if !isReply(err) {
			replied--
		}
	}
	if res.expired {
		return fmt.Errorf("holdfast: %d of %d servers granted the lock, but too late: %w",
			res.won, n, engine.ErrReplyAfterExpiry)
	}
	if len(res.errs) == 0 {
		return fmt.Errorf("holdfast: no quorum: %d of %d servers replied and %d agreed, but a majority is required",
			replied, n, res.won)
	}
	return fmt.Errorf("holdfast: no quorum: %d of %d servers replied and %d agreed, but a majority is required: %w",
		replied, n, res.won, errors.Join(res.errs...))
}

// isReply reports whether err shows that the server replied, with an error, too late, or
// without the confirmation that the client requires.
func isReply(err error) bool {
	var reply redis.Error
	var recovery *script.RecoveryError
	return errors.As(err, &reply) || errors.Is(err, engine.ErrReplyAfterExpiry) ||
		errors.As(err, &recovery) || script.IsUntrusted(err)
}
