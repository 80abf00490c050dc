package advisory

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

// This file implements direct handoff: a release acquires a plain lock or a write lock for
// the first waiter, and publishes a grant to it. One round trip then separates two
// holders, instead of two. docs/internals/model/Handoff.tla is the model.
//
// A release makes a grant only if all of these hold. Otherwise it offers a turn.
//
//   - The first entry names an owner of the same lock type (see [NewCandidate]), and its
//     call has waited for at most MaxGrantWait.
//   - The shared channel has no subscribers other than observers. Redisson, older clients
//     and multi locks wait there, and need the lock to become free. So does a head that is
//     alone in the queue or has known for HeadDelay that it is the head, which limits
//     grants to locks under constant contention.
//   - Redis can count subscribers, and the waiter is subscribed.
//   - No polling waiter has recently found the lock granted (see [PauseGrants]).
//   - Fewer than maxGrantRun grants directly precede it. Single attempts, and the polling
//     waiters of older clients, can succeed only between two runs. The count restarts
//     if a waiter learns of its grant from an attempt instead of the message.
//
// # Who may trust a grant
//
// A grant is a late, successful reply to the first attempt with an entry. It is executed
// after that attempt was sent, and runs the lock type's own acquire with GrantLease. The
// waiter may therefore trust it for GrantLease from before that send, however late the
// message is. The time of a later attempt would not do, because that attempt may have
// recreated the entry after the grant had expired.
//
//   - If the message is lost or too late, the waiter's next attempt finds that its owner
//     holds the lock, and starts an ordinary trust window.
//   - A message names the owner and a random number from the entry. A message for an
//     earlier entry is never accepted, and forging one requires reading the queue.
//   - After an unanswered send, the waiter abandons the entry with its owner. A duplicate
//     may recreate the entry and get it a grant, but no caller trusts that owner.
//   - A waiter that abandons an entry releases its owner, in case a grant has raced with
//     that. It never uses the owner again, because the release may be delayed.
//   - A grant to a frozen waiter, or one whose release is lost, expires after GrantLease.
//     Only a delayed acquire or renewal of that owner can extend it, by one lease.
//   - A duplicate of a release finds its owner gone, and grants nothing.
//   - Redisson and older clients see an ordinary holder. They never name an owner.

const (
	// GrantLease is the lease of a grant. It is part of the stored format: the releasing
	// client sets it, and the waiter relies on it.
	GrantLease = 1400 * time.Millisecond
	// MaxGrantWait leaves a grant most of its trust window. It also bounds the delay that
	// any number of frozen waiters cause, to MaxGrantWait plus GrantLease.
	MaxGrantWait = 550 * time.Millisecond

	maxGrantRun = 15
	grantPause  = 5 * time.Second
)

// A Candidate is an entry that names an owner, to which a release may grant the lock.
type Candidate struct {
	Entry   string
	Since   time.Time // precedes every send of the entry, and starts a grant's trust window
	message string    // of a grant, without the final number
}

// NewCandidate returns a new entry for owner, which is notified on channel.
//
// The entry has the usual form, so that older clients can read it. Its number is a 0, 18
// random digits and the owner's number. The rest of the owner is in the channel's name.
func NewCandidate(owner, channel string) Candidate {
	_, number, _ := strings.Cut(strings.TrimSuffix(owner, ":write"), ":")
	random := fmt.Sprintf("%018d", rand.Int64N(1e18))
	return Candidate{
		Entry: strconv.FormatInt(Exclusive, 10) + "/0" + random + number + "/" + channel,
		Since: time.Now(), message: "grant " + random + " " + owner + " ",
	}
}

// ParseGrant reports whether message grants the lock to c. run is the position of that
// grant in the run of consecutive grants, starting at 1.
func (c Candidate) ParseGrant(message string) (run int, ok bool) {
	position, found := strings.CutPrefix(message, c.message)
	run, err := strconv.Atoi(position)
	return run, found && err == nil
}

// HandOff is like Release, but grants the lock to the first waiter if it can. acquire is
// the lock type's script for that. run is from the grant that the releasing owner got, or
// 0 if it acquired the lock itself.
func (q Queue) HandOff(release script.Op, acquire *script.Script, run int) script.Op {
	if !q.CountsReceivers || run >= maxGrantRun {
		return q.Release(release)
	}
	side := ""
	if q.ReadWrite {
		side = "write"
	}
	return q.Release(release).Within(handoff,
		run+1, side, acquire.Name, GrantLease.Milliseconds(), MaxGrantWait.Microseconds())
}

// Abandon is like Leave for the entry of a [Candidate]. release is the release of its
// owner, which may have been granted the lock.
func (q Queue) Abandon(entry string, release script.Op) script.Op {
	return q.wrap(release, "leave", Waiter{Entry: entry})
}

// IsGrantTTL reports whether a lock with this TTL has probably just been granted.
func IsGrantTTL(ttl time.Duration) bool {
	return GrantLease-100*time.Millisecond < ttl && ttl <= GrantLease
}

// PauseGrants returns the operation with which a polling waiter stops grants for a few
// seconds. Such a waiter is not subscribed, so a release cannot know of it otherwise.
func PauseGrants(key string) script.Op {
	return script.Op{Script: pause, Keys: []string{key}, Args: []any{grantPause.Milliseconds()}}
}
