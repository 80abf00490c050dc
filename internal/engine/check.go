package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
)

// CheckType exercises the life cycle of a lock or synchronizer of type t, to verify the
// server and the user's ACL permissions. It runs every script, subscribes and publishes,
// and returns all failures joined. The name must not be in use. Anything that CheckType
// leaves in Redis expires.
func (e *Engine) CheckType(ctx context.Context, t Type, name, key string) error {
	if s, ok := t.(SynchronizerType); ok {
		return e.NewObject(t, name, key, nil).checkOps(ctx, s)
	}
	return e.NewLock(t.(LockDriver), name, key, locking.LockOptions{}).Check(ctx)
}

// Check is [Engine.CheckType] for this lock, whose driver must be a LockDriver.
func (l *Lock) Check(ctx context.Context) error {
	if q, ok := l.driver.(FairQueueDriver); ok {
		return l.checkFairQueue(ctx, q)
	}
	const lease = backend.ReplyTimeout
	d, key, o := l.lockDriver, l.resource.Key, l.resource.NewOwner(lease)
	if persistent, ok := d.(PersistentDriver); ok {
		d = persistent.ForCheck()
	}
	step := func(name string, op func(publish string) script.Op) error {
		return ObjectOf(l).checkStep(ctx, name, op)
	}
	err := step("acquire", func(string) script.Op { return d.Acquire(key, o.ID, lease, 0) })
	if err != nil {
		if script.ClassOf(err) == script.Unknown {
			o.StartRollback()
		}
		return err // the remaining steps depend on this one
	}
	release := func(publish string) script.Op { return d.Release(key, o.ID, 0, publish) }
	var others error // errors of the steps that use a second owner
	if d.Sharing() == holding.Shared {
		// A release inspects the remaining readers, which only happens if there are two.
		other := l.resource.NewOwner(lease)
		others = errors.Join(
			step("acquire as a second owner", func(string) script.Op { return d.Acquire(key, other.ID, lease, 0) }),
			step("release as a second owner", func(publish string) script.Op {
				return d.Release(key, other.ID, 0, publish)
			}),
		)
		if others != nil {
			other.StartRollback()
		}
	}
	if l.rwDriver != nil && l.rwDriver.Opposite().MarksWaiters {
		other := l.resource.NewOwner(lease)
		others = step("cancel a wait", func(publish string) script.Op { return d.Release(key, other.ID, 0, publish) })
	}
	problems := errors.Join(
		others,
		step("renew", func(string) script.Op { return d.Renew(key, o.ID, lease) }),
		step("inspect", func(string) script.Op { return d.Inspect(key, o.ID) }),
		l.engine.checkChannel(ctx, d.Channel(key, o.ID)),
		step("release and publish", release),
		step("force-unlock", func(p string) script.Op { return d.Force(key, p) }),
	)
	if problems != nil {
		o.StartRollback() // the release may be among the failed steps
	}
	return problems
}

// AdviceMessage is the message that LogAdvice logs.
const AdviceMessage = "Check found a possible problem"

// LogAdvice logs a finding of Check that is not severe enough to fail the check.
func (e *Engine) LogAdvice(kind, server string, err error) {
	e.Backend.Warn(AdviceMessage, "kind", kind, "server", server, "error", err)
}

// checkStep runs one operation and prefixes its error with the step's name. A failure to
// publish counts as an error.
func (o Object) checkStep(ctx context.Context, name string, op func(publish string) script.Op) error {
	reply := o.execOne(ctx, op)
	err := reply.Err
	if o.Engine.Client.WarnIfPublishFailed(o.Name, reply) {
		err = fmt.Errorf("%v", reply.Values[1])
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// checkOps runs the type's CheckOps in order and then deletes their keys.
func (o Object) checkOps(ctx context.Context, t SynchronizerType) error {
	e := o.Engine
	publish, err := e.Backend.PublishMode.Resolve(ctx, e.Backend.Closed)
	if err != nil {
		return err
	}
	owner := e.Client.NewID()
	var problems []error
	var usedKeys []string
	for _, op := range t.CheckOps(o.Key, owner, publish) {
		usedKeys = append(usedKeys, op.Keys...)
		if err := o.checkStep(ctx, op.Script.Name, func(string) script.Op { return op }); err != nil &&
			!isDuplicate(problems, err) {
			problems = append(problems, err)
		}
	}
	if notifies, ok := t.(interface {
		Channel(key, owner string) string
	}); ok {
		if err := e.checkChannel(ctx, notifies.Channel(o.Key, owner)); err != nil {
			problems = append(problems, err)
		}
	}
	problems = append(problems, e.probeAndDelete(ctx, nil, nil, usedKeys)...)
	return errors.Join(problems...)
}

// checkFairQueue exercises the life cycle of a fair lock. One owner acquires the lock and
// two join the queue. The last one leaves, and the other is notified and acquires the
// lock.
func (l *Lock) checkFairQueue(ctx context.Context, q FairQueueDriver) error {
	const lease = backend.ReplyTimeout
	var owners [3]*holding.Owner
	for i := range owners {
		owners[i] = l.resource.NewOwner(lease)
	}
	key := l.resource.Key
	holder, next, last := owners[0], owners[1], owners[2]
	enqueue := func(o *holding.Owner, p QueueEntry) func(string) script.Op {
		return func(publish string) script.Op { return q.AcquireOrEnqueue(key, o.ID, lease, p, publish) }
	}
	release := func(o *holding.Owner) func(string) script.Op {
		return func(publish string) script.Op { return q.Release(key, o.ID, 0, publish) }
	}
	entry := QueueEntry{Lease: lease, Mixed: true}
	var problems []error
	for _, step := range []struct {
		name string
		op   func(publish string) script.Op
	}{
		{"acquire", enqueue(holder, QueueEntry{})},
		{"join the queue", enqueue(next, entry)},
		{"join the queue behind another waiter", enqueue(last, entry)},
		{"renew a queue entry", enqueue(last, QueueEntry{Lease: lease, Since: 1, Mixed: true, Renew: true})},
		{"leave the queue", release(last)},
		{"release and publish", release(holder)},
		{"acquire from the head of the queue", enqueue(next, entry)},
		{"release", release(next)},
	} {
		if err := ObjectOf(l).checkStep(ctx, step.name, step.op); err != nil && !isDuplicate(problems, err) {
			problems = append(problems, err)
		}
		if len(problems) > 0 && step.name == "acquire" {
			break // the remaining steps depend on this one
		}
	}
	if err := l.engine.checkChannel(ctx, q.Channel(key, next.ID)); err != nil {
		problems = append(problems, err)
	}
	if len(problems) == 0 {
		return nil
	}
	for _, o := range owners {
		o.StartRollback() // an operation without a reply may still execute
	}
	for _, err := range l.engine.probeAndDelete(ctx, q.PermissionProbes(key), problems, release(next)("").Keys) {
		if !isDuplicate(problems, err) {
			problems = append(problems, err)
		}
	}
	return errors.Join(problems...)
}

// deleteKeys is a script so that a proxy routes it like the scripts that wrote the keys.
// A proxy would split a plain DEL by key.
var deleteKeys = redis.NewScript(`return redis.call('DEL', unpack(KEYS))`)

// probeAndDelete deletes keys. If one of the problems is an ACL error, it first runs the
// probes and returns an error for each command that the user may not run. It also returns
// a panic in a hook of the Redis client as an error.
//
// The deletion cleans up for a user who lacks the permissions to leave the queue. It is
// safe because no other caller knows the lock's name. It runs even if ctx is done,
// because a queue has no TTL.
func (e *Engine) probeAndDelete(ctx context.Context, probes [][]any, problems []error, keys []string) []error {
	if !slices.ContainsFunc(problems, script.IsPermissionDenied) {
		probes = nil
	}
	found, _ := backend.Cancelable(ctx, func() (errs []error) {
		run := func(name any, send func() error) error {
			err := script.Recovered(send)
			if script.IsHookPanic(err) {
				errs = append(errs, fmt.Errorf("%v: %w", name, err))
			}
			return err
		}
		for _, probe := range probes {
			if ctx.Err() != nil {
				break
			}
			err := run(probe[0], func() error { return e.Backend.Redis.Do(ctx, probe...).Err() })
			if redis.HasErrorPrefix(err, "NOPERM") {
				errs = append(errs, fmt.Errorf("%v: %w", probe[0], err))
			}
		}
		detached, cancel := context.WithTimeout(context.WithoutCancel(ctx), backend.ReplyTimeout)
		defer cancel()
		_ = run("clean up", func() error { return deleteKeys.Run(detached, e.Backend.Redis, keys).Err() })
		return errs
	})
	return found
}

// isDuplicate reports whether an earlier step failed with the same message.
func isDuplicate(problems []error, err error) bool {
	return slices.ContainsFunc(problems, func(p error) bool { return withoutStep(p) == withoutStep(err) })
}

// withoutStep returns the text of err without the step name that checkStep added.
func withoutStep(err error) string {
	if cause := errors.Unwrap(err); cause != nil {
		return cause.Error()
	}
	return err.Error()
}

// checkChannel subscribes to a channel and waits for the confirmation.
func (e *Engine) checkChannel(ctx context.Context, channel string) error {
	sub := e.Backend.PubSub.Subscribe(channel)
	defer sub.Close()
	limit := time.NewTimer(backend.ReplyTimeout)
	defer limit.Stop()
	for !sub.Confirmed() {
		select {
		case <-sub.Wake():
			if err := sub.Err(); err != nil {
				return fmt.Errorf("subscribe: %w", err)
			}
		case <-e.Backend.Closed:
			return fmt.Errorf("subscribe: %w", locking.ErrClosed)
		case <-ctx.Done():
			return fmt.Errorf("subscribe: %w", backend.ContextError(ctx))
		case <-limit.C:
			return fmt.Errorf("subscribe: %w; if this is a proxy without pub/sub, waiters are woken up to 5s late unless they use WithPolling",
				backend.ErrNoReply)
		}
	}
	return nil
}
