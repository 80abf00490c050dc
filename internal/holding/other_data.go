package holding

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/otherdata"
	"github.com/holdfast-go/holdfast/internal/script"
)

// recordOtherData makes the owner's loss say that its key stores other data.
func (o *Owner) recordOtherData() { o.foundOtherData.Store(true) }

// parseOwnRenewal is parseRenewal, and records if the key has been replaced by another type.
func (o *Owner) parseOwnRenewal(reply script.Reply) ([]int64, error) {
	if isWrongType(reply.Err) {
		o.recordOtherData()
	}
	return parseRenewal(reply)
}

// leftOtherData handles a release that found other data and removed the given TTL from it.
// Unless that TTL can have been the lease, the application has set it, and gets it back.
func (o *Owner) leftOtherData(ttl time.Duration) {
	o.recordOtherData()
	o.mu.Lock()
	// The release ran before now, and a lease outlasts its trust window. A renewal with the
	// lock's own lease may have run without being confirmed yet.
	wasLease := ttl >= time.Until(o.trustedUntil) && ttl <= max(o.lease, o.Resource.Lease)+time.Millisecond
	o.mu.Unlock()
	if ttl > 0 && !wasLease {
		ctx := o.backend.Sender.BackgroundContext
		o.backend.ExecOnce(ctx, ctx, nil, false, otherdata.RestoreTTL(o.Resource.Key, ttl))
	}
}
