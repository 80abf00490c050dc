package fairlock

import (
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
)

// check lists the steps of Client.Check. One owner acquires the lock and two join the
// queue. The last one leaves, and the other is notified and acquires the lock.
func check(c *engine.Checker) {
	const lease = engine.CheckLease
	var d driver
	holder, next, last := c.NewOwner(), c.NewOwner(), c.NewOwner()
	enqueue := func(o *holding.Owner, entry engine.QueueEntry) func(string) script.Op {
		return func(publish string) script.Op { return d.AcquireOrEnqueue(c.Key, o.ID, lease, entry, publish) }
	}
	leave := func(o *holding.Owner) func(string) script.Op {
		return func(publish string) script.Op { return d.Release(c.Key, o.ID, 0, publish) }
	}
	if c.Run("acquire", enqueue(holder, engine.QueueEntry{})) {
		entry := engine.QueueEntry{Lease: lease, Mixed: true}
		c.Run("join the queue", enqueue(next, entry))
		c.Run("join the queue behind another waiter", enqueue(last, entry))
		c.Run("renew a queue entry", enqueue(last, engine.QueueEntry{Lease: lease, Since: 1, Mixed: true, Renew: true}))
		c.Run("leave the queue", leave(last))
		c.Run("release and publish", leave(holder))
		c.Run("acquire from the head of the queue", enqueue(next, entry))
		c.Run("release", leave(next))
		c.DropRepeats()
	}
	c.Subscribe(d.Channel(c.Key, next.ID))
	if c.Failed() {
		for _, o := range []*holding.Owner{holder, next, last} {
			o.StartRollback() // an operation without a reply may still execute
		}
		c.ProbeAndDelete(permissionProbes(c.Key), op(release, c.Key).Keys)
	}
}

// permissionProbes returns one call of each command that acquire.lua and release.lua need
// in addition to those of the plain lock. The calls may corrupt the queue of key.
func permissionProbes(key string) [][]any {
	queue, timeout := keys.Queue(key), keys.Timeout(key)
	return [][]any{
		{"TIME"}, {"LLEN", queue}, {"LRANGE", queue, 0, 0}, {"LINDEX", queue, 0}, {"LPOS", queue, ""},
		{"RPUSH", queue, ""}, {"LPOP", queue}, {"LREM", queue, 0, ""},
		{"ZSCORE", timeout, ""}, {"ZADD", timeout, 0, ""}, {"ZREM", timeout, ""}, {"ZREVRANGE", timeout, 0, 0},
	}
}
