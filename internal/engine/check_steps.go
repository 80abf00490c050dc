package engine

import (
	"cmp"

	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
)

// CheckLock runs the life cycle of a lock with one owner. whileHeld, unless it is nil,
// adds steps after the acquire.
func CheckLock(c *Checker, d LockDriver, whileHeld func()) {
	key, o := c.Key, c.NewOwner()
	if !c.Run("acquire", func(string) script.Op { return d.Acquire(key, o.ID, CheckLease, 0) }) {
		if script.ClassOf(c.problems[0]) == script.Unknown {
			o.StartRollback()
		}
		return // the remaining steps depend on this one
	}
	if whileHeld != nil {
		whileHeld()
	}
	c.Run("renew", func(string) script.Op { return d.Renew(key, o.ID, CheckLease) })
	c.Run("inspect", func(string) script.Op { return d.Inspect(key, o.ID) })
	c.Subscribe(d.Channel(key, o.ID))
	c.Run("release and publish", func(publish string) script.Op { return d.Release(key, o.ID, 0, publish) })
	c.Run("force-unlock", func(publish string) script.Op { return d.Force(key, publish) })
	if c.Failed() {
		o.StartRollback() // the release may be among the failed steps
	}
}

// CheckSynchronizer runs ops in order, as steps that are named after their scripts. It
// then subscribes to the channels, and deletes the keys of the operations.
func CheckSynchronizer(c *Checker, ops func(key, id, publish string) []script.Op, channels ...string) {
	e := c.lock.engine
	publish, err := e.Backend.PublishMode.Resolve(c.ctx, e.Backend.Closed)
	if err != nil {
		c.problems = append(c.problems, err)
		return
	}
	var usedKeys []string
	for _, op := range ops(c.Key, e.Client.NewID(), publish) {
		usedKeys = append(usedKeys, op.Keys...)
		c.Run(op.Script.Name, func(string) script.Op { return op })
	}
	c.DropRepeats()
	for _, channel := range channels {
		c.Subscribe(channel)
	}
	c.ProbeAndDelete(nil, usedKeys)
}

// checkAdvisoryQueue lets one owner hold the lock, while another subscribes, joins the
// queue, checks its entry and leaves. It stops at the first failure.
func checkAdvisoryQueue(c *Checker) {
	r := &c.lock.resource
	channel := keys.TurnChannel(r.Key, r.Client.ID(), "")
	if !c.Subscribe(channel) {
		return
	}
	holder, next := c.NewOwner(), c.NewOwner()
	waiter := advisory.Waiter{Entry: r.Client.Advisory.NewEntry(advisory.Exclusive, channel)}
	acquire := func(o *holding.Owner) script.Op { return r.Driver.Acquire(r.Key, o.ID, CheckLease, 0) }
	runInQueue := func(step string, op func(q advisory.Queue) script.Op) bool {
		reply := c.exec(func(publish string) script.Op { return op(r.AdvisoryQueue(publish)) })
		_, status := advisory.SplitReply(reply)
		return c.record(step, cmp.Or(reply.Err, status.Err))
	}
	if c.Run("acquire", func(string) script.Op { return acquire(holder) }) &&
		runInQueue("join the queue", func(q advisory.Queue) script.Op { return q.Acquire(acquire(next), waiter) }) {
		runInQueue("check an entry", func(q advisory.Queue) script.Op { return q.Check(waiter, "") })
	}
	// Whatever these leave behind expires.
	c.exec(func(publish string) script.Op { return r.AdvisoryQueue(publish).Leave(waiter.Entry) })
	c.exec(func(publish string) script.Op { return r.Driver.Release(r.Key, holder.ID, 0, publish) })
}
