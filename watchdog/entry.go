package watchdog

import (
	"math"
	"time"

	"github.com/holdfast-go/holdfast/internal/linked"
)

// An instant is the number of nanoseconds since the Watchdog was created, on the
// monotonic clock. It is a third the size of a time.Time and is compared as one integer.
type instant int64

const (
	never instant = math.MaxInt64
	// collected is the renewAt value of an entry that has been collected for a round but
	// not yet processed. Put and Remove cancel that renewal by overwriting the value.
	collected = never - 1
)

// An Entry holds the watchdog's state for one lease, and is stored in that lease. The
// zero value is ready to use. An Entry must not be copied while it is scheduled. Only the
// watchdog accesses its fields.
type Entry struct {
	lease    Lease
	node     linked.Node[Entry] // in Watchdog.entries
	call     *call              // the call with the latest attempt; nil if none or replied
	renewAt  instant
	deadline instant
	retry    time.Duration
	// generation is incremented each time Put adds the entry. Replies to attempts of an
	// earlier generation are discarded.
	generation uint32
	index      int32  // position in the heap, starting at 1; 0 if not scheduled
	puts       uint32 // incremented by every Put
	attempted  bool   // an attempt has begun since the latest Put
}

// slack returns how early the renewal may be sent in order to join a round.
func (e *Entry) slack() instant { return max(0, min((e.deadline-e.renewAt)/100, instant(maxSlack))) }
