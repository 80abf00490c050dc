package script

import (
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// This file ends a grace period early if a planned failover has provably lost nothing.
//
// Only the old master knows that. If the same process is now a replica, and the new master has
// let it continue by partial resynchronization, the new master has all of its writes, and it
// accepts no more. It then adds a receipt to each READONLY error (see dispatch.lua), which names
// its process and both replication IDs. The client passes the receipt on in its next witness. The
// new master's marker, which still named the old master when the epoch began, accepts no other.
//
// A receipt states a fact that never changes, so it may be lost, delayed or repeated. Without
// one, the grace period runs its course. So does a period that follows an unfinished one, and a
// period on which a holder relies (see Confirmer.Protection).

const receiptPrefix = " receipt "

// takeReceipt returns err without its receipt, which it stores if the client has only one master.
func (f *Confirmer) takeReceipt(err error) error {
	if err == nil || !redis.HasErrorPrefix(err, "READONLY ") {
		return err
	}
	message, receipt, found := strings.Cut(err.Error(), receiptPrefix)
	if !found {
		return err
	}
	if f.topology.nodes == nil && f.receiptFor(f.markers.single) != receipt {
		f.receipts.Store(f.markers.single, receipt)
		f.receiptTaken.Store(sinceEpoch(time.Now()))
	}
	return replyError(message)
}

// IsHandingOver reports whether the client's master has given it a new receipt within d. Its
// successor is ready then, and the address is about to move.
func (f *Confirmer) IsHandingOver(d time.Duration) bool {
	return f.receiptTaken.Load() > sinceEpoch(time.Now().Add(-d))
}

// receiptFor returns the latest receipt of a master that has had marker, or "".
func (f *Confirmer) receiptFor(marker string) string {
	stored, _ := f.receipts.Load(marker)
	receipt, _ := stored.(string)
	return receipt
}

// FetchReceipt asks the cluster nodes on which the client has seen marker before, which would
// redirect any command with a key. Only the Redis client's own timeouts bound the call.
func (f *Confirmer) FetchReceipt(marker string) {
	successor := f.stateOf(f.topology.ServerOf(marker))
	for _, other := range f.primaries.Range {
		if s := other.(*primaryState).sighting.Load(); other != successor && s != nil && s.server.marker == marker {
			c := newCommand(f.topology.background, "eval", receiptSource, 0)
			process(f.topology.background, s.server.node, c)
			if reply, _ := c.Text(); strings.HasPrefix(reply, receiptPrefix) {
				f.receipts.Store(marker, reply[len(receiptPrefix):])
			}
		}
	}
}
