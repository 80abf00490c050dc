package engine

import (
	"cmp"
	"context"
	"fmt"

	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
)

// CheckAdvisoryQueue exercises the advisory queue of a plain lock whose name is not in
// use. One owner holds the lock, and another subscribes, joins the queue, checks its entry
// and leaves. It returns the first failure.
func (l *Lock) CheckAdvisoryQueue(ctx context.Context) error {
	const lease = backend.ReplyTimeout
	r := &l.resource
	channel := keys.TurnChannel(r.Key, r.Client.ID(), "")
	if err := l.engine.checkChannel(ctx, channel); err != nil {
		return err
	}
	holder, next := r.NewOwner(lease), r.NewOwner(lease)
	waiter := advisory.Waiter{Entry: r.Client.Advisory.NewEntry(advisory.Exclusive, channel)}
	defer func() { // whatever these leave behind expires
		ObjectOf(l).execOne(ctx, func(publish string) script.Op { return r.AdvisoryQueue(publish).Leave(waiter.Entry) })
		ObjectOf(l).execOne(ctx, func(publish string) script.Op { return l.driver.Release(r.Key, holder.ID, 0, publish) })
	}()
	err := ObjectOf(l).checkStep(ctx, "acquire", func(string) script.Op { return l.driver.Acquire(r.Key, holder.ID, lease, 0) })
	if err != nil {
		return err
	}
	step := func(name string, op func(q advisory.Queue) script.Op) error {
		reply := ObjectOf(l).execOne(ctx, func(publish string) script.Op { return op(r.AdvisoryQueue(publish)) })
		_, status := advisory.SplitReply(reply)
		if err := cmp.Or(reply.Err, status.Err); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		return nil
	}
	err = step("join the queue", func(q advisory.Queue) script.Op {
		return q.Acquire(l.driver.Acquire(r.Key, next.ID, lease, 0), waiter)
	})
	if err != nil {
		return err
	}
	return step("check an entry", func(q advisory.Queue) script.Op { return q.Check(waiter, "") })
}
