package holdfast

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/holding"
)

// GiveAway ends a hold and returns a text with which another process, or this one, can take the lock up: a request
// locks, a worker goes on and unlocks. The hold ends first, as by Unlock: Done closes, its contexts end with
// ErrUnlocked, and a deferred Unlock does nothing. Then nobody holds the lock, and nobody else gets it, until
// TakeUp or the end of the lease.
//
// lease is how long the text may be on its way: the time in the queue, not that of the work. From one millisecond
// to ten years; 0 is the lease that the hold had. It never shortens that. The text is printable ASCII, at most 128
// bytes. Send it to one place, for whoever comes first has the lock. If you cannot send it, call TakeUp and then
// Unlock to free the lock.
//
// Only the single hold of its owner can be given away, of an RLock, a FairLock or a FencedLock; any other, and a
// lease out of bounds (ErrInvalidDuration), is an error that leaves the hold as it is. ErrLost if it was lost.
// When Redis does not answer in ctx's time, or within 3 seconds, GiveAway returns that error, and the lock is freed in
// the background. After an error call Unlock, or defer it before: the hold may still be there, if ctx had ended say.
//
// GiveAway recovers from a lost reply. It also retries a lost request, unless a duplicate
// of the hold's acquire may still reach Redis. It returns ErrUnavailable in that case,
// because a second request could make a used text valid again.
func GiveAway(ctx context.Context, hold Hold, lease time.Duration) (text string, err error) {
	h, is := hold.(*holding.Hold)
	if !is || h == nil {
		return "", fmt.Errorf("give away: holdfast: cannot transfer a %T; GiveAway requires a hold of an RLock, a FairLock or a FencedLock", hold)
	}
	return engine.GiveAway(ctx, h, lease)
}

// TakeUp makes a hold of what GiveAway has returned. lock is the same lock, made here: of that kind and name, on
// that Redis. The hold has a new owner, and of a FencedLock a new token; it is renewed until it is unlocked. It
// never waits. opts may be WithLease and WithMaxHold; another one is an error.
//
// ErrLost if the text is void: somebody has taken the lock up, the lease is over, or the lock was freed. That is
// also what a worker gets that is given a message again after a crash: it calls Lock then, which waits until the
// dead worker's lease is over. After what Redis said, or that it did not answer, the same text may be tried again.
// A text that is not from GiveAway, an Owner say, is another error, and takes the lock from nobody.
func TakeUp(ctx context.Context, lock Lock, text string, opts ...AcquireOption) (Hold, error) {
	l, err := single("take up", lock)
	if err != nil {
		return nil, err
	}
	return engine.TakeUp(ctx, l, text, opts...)
}
