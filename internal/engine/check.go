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

// Check runs the life of a lock on a name that nobody uses: every script, a
// subscription, and the right to publish. It tells all that is refused. What it leaves is gone after
// backend.AnswerLimit.
func (l *Lock) Check(ctx context.Context) error {
	if q, ok := l.driver.(FairQueueDriver); ok {
		return l.checkQueue(ctx, q)
	}
	if tried, ok := l.driver.(CheckDriver); ok {
		return l.checkAll(ctx, tried)
	}
	const lease = backend.ReplyTimeout
	d, key, o := l.locker, l.resource.Key, l.resource.NewOwner(lease)
	if lasting, ok := d.(PersistentDriver); ok {
		d = lasting.ForCheck()
	}
	step := func(name string, op func(publish string) script.Op) error { return l.checkStep(ctx, name, op) }
	err := step("acquire", func(string) script.Op { return d.Acquire(key, o.ID, lease, 0) })
	if err != nil {
		if backend.ClassOf(err) == script.Unknown {
			o.StartRollback()
		}
		return err // nothing else can be told apart from this
	}
	release := func(publish string) script.Op { return d.Release(key, o.ID, 0, publish) }
	var others error                   // of the steps with another owner
	if d.Sharing() == holding.Shared { // who leaves others there looks at them
		other := l.resource.NewOwner(lease)
		others = errors.Join(
			step("acquire as a second owner", func(string) script.Op { return d.Acquire(key, other.ID, lease, 0) }),
			step("release as a second owner", func(publish string) script.Op { return d.Release(key, other.ID, 0, publish) }),
		)
		if others != nil {
			other.StartRollback()
		}
	}
	if l.sided != nil && l.sided.Opposite().MarksWaiters {
		other := l.resource.NewOwner(lease)
		others = step("cancel a wait", func(publish string) script.Op { return d.Release(key, other.ID, 0, publish) })
	}
	problems := errors.Join(
		others,
		step("renew", func(string) script.Op { return d.Renew(key, o.ID, lease) }),
		step("inspect", func(string) script.Op { return d.Inspect(key, o.ID) }),
		l.checkChannel(ctx, o),
		step("release and publish", release),
		step("force-unlock", func(p string) script.Op { return d.Force(key, p) }),
	)
	if problems != nil {
		o.StartRollback() // the release may be among them
	}
	return problems
}

// Advise tells the log what Check has found and does not fail for.
func (e *Engine) LogAdvice(kind, server string, err error) {
	e.Warn("Check found a possible problem", "kind", kind, "server", server, "error", err)
}

// checkStep sends one operation of the life of a lock.
func (l *Lock) checkStep(ctx context.Context, name string, op func(publish string) script.Op) error {
	answer, err := l.question(ctx, op)
	if err == nil && l.resource.LogIfPublishFailed(answer) {
		err = fmt.Errorf("%v", answer.Values[1])
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// checkAll tries one operation after the other.
func (l *Lock) checkAll(ctx context.Context, d CheckDriver) error {
	publish, err := l.engine.PublishMode.Resolve(ctx, l.engine.Closed)
	if err != nil {
		return err
	}
	owner := l.resource.NewOwner(backend.ReplyTimeout)
	var problems []error
	var left []string
	for _, op := range d.CheckOps(l.resource.Key, owner.ID, publish) {
		left = append(left, op.Keys...)
		if err := l.checkStep(ctx, op.Script.Name, func(string) script.Op { return op }); err != nil && !isKnown(problems, err) {
			problems = append(problems, err)
		}
	}
	if err := l.checkChannel(ctx, owner); err != nil {
		problems = append(problems, err)
	}
	_ = l.engine.probe(ctx, nil, nil, left)
	return errors.Join(problems...)
}

// checkQueue is the life of a lock with a queue: one has it, two stand in the queue, the last one
// gives up, the other one is told and gets it.
func (l *Lock) checkQueue(ctx context.Context, q FairQueueDriver) error {
	const lease = backend.ReplyTimeout
	var owners [3]*holding.Owner
	for i := range owners {
		owners[i] = l.resource.NewOwner(lease)
	}
	key := l.resource.Key
	holder, next, last := owners[0], owners[1], owners[2]
	stand := func(o *holding.Owner, p QueueEntry) func(string) script.Op {
		return func(publish string) script.Op { return q.AcquireOrEnqueue(key, o.ID, lease, p, publish) }
	}
	release := func(o *holding.Owner) func(string) script.Op {
		return func(publish string) script.Op { return q.Release(key, o.ID, 0, publish) }
	}
	place := QueueEntry{Lease: lease, Mixed: true}
	var problems []error
	for _, step := range []struct {
		name string
		op   func(publish string) script.Op
	}{
		{"acquire", stand(holder, QueueEntry{})},
		{"join the queue", stand(next, place)},
		{"join the queue behind another waiter", stand(last, place)},
		{"renew a queue entry", stand(last, QueueEntry{Lease: lease, Since: 1, Mixed: true, Renew: true})},
		{"leave the queue", release(last)},
		{"release and publish", release(holder)},
		{"acquire from the head of the queue", stand(next, place)},
		{"release", release(next)},
	} {
		if err := l.checkStep(ctx, step.name, step.op); err != nil && !isKnown(problems, err) {
			problems = append(problems, err)
		}
		if len(problems) > 0 && step.name == "acquire" {
			break // nothing else can be told apart from this
		}
	}
	if err := l.checkChannel(ctx, next); err != nil {
		problems = append(problems, err)
	}
	if len(problems) == 0 {
		return nil
	}
	for _, o := range owners {
		o.StartRollback() // what was not answered may still be executed
	}
	for _, err := range l.engine.probe(ctx, q.PermissionProbes(key), problems, release(next)("").Keys) {
		if !isKnown(problems, err) {
			problems = append(problems, err)
		}
	}
	return errors.Join(problems...)
}

// deleteKeys is a script so that it takes the route of the scripts that wrote the keys. A
// proxy would split a DEL by key.
var deleteKeys = redis.NewScript(`return redis.call('DEL', unpack(KEYS))`)

// probe tells which commands this user may not use, if one of the problems is such a want, and deletes
// the keys: who may not leave a queue leaves it by this, and nobody else knows the name. That goes
// beyond ctx, because a queue has no lease. go-redis does not heed ctx while a socket hangs, so it
// runs beside.
func (e *Engine) probe(ctx context.Context, probes [][]any, problems []error, keys []string) []error {
	if !slices.ContainsFunc(problems, backend.IsPermissionDenied) {
		probes = nil
	}
	found := make(chan []error, 1)
	go func() { // ends with the Redis client's own timeouts
		var errs []error
		for _, probe := range probes {
			if ctx.Err() != nil {
				break
			}
			if err := e.Redis.Do(ctx, probe...).Err(); redis.HasErrorPrefix(err, "NOPERM") {
				errs = append(errs, fmt.Errorf("%v: %w", probe[0], err))
			}
		}
		beyond, cancel := context.WithTimeout(context.WithoutCancel(ctx), backend.ReplyTimeout)
		defer cancel()
		_ = deleteKeys.Run(beyond, e.Redis, keys).Err()
		found <- errs
	}()
	select {
	case errs := <-found:
		return errs
	case <-ctx.Done():
		return nil
	}
}

// isKnown tells whether Redis said the same before, to an earlier step.
func isKnown(problems []error, err error) bool {
	return slices.ContainsFunc(problems, func(p error) bool { return withoutStep(p) == withoutStep(err) })
}

// withoutStep is the text of an error without the step that it is of.
func withoutStep(err error) string {
	if words := errors.Unwrap(err); words != nil {
		return words.Error()
	}
	return err.Error()
}

// checkChannel waits for a subscription to be confirmed.
func (l *Lock) checkChannel(ctx context.Context, o *holding.Owner) error {
	sub := l.engine.PubSub.Subscribe(l.driver.Channel(l.resource.Key, o.ID))
	defer sub.Close()
	limit := time.NewTimer(backend.ReplyTimeout)
	defer limit.Stop()
	for !sub.Confirmed() {
		select {
		case <-sub.Wake():
			if err := sub.Err(); err != nil {
				return fmt.Errorf("subscribe: %w", err)
			}
		case <-l.engine.Closed:
			return fmt.Errorf("subscribe: %w", locking.ErrClosed)
		case <-ctx.Done():
			return fmt.Errorf("subscribe: %w", backend.ContextError(ctx))
		case <-limit.C:
			return fmt.Errorf("subscribe: %w; if this is a proxy without pub/sub, waiters are woken up to 5s late unless they use WithPolling", backend.ErrNoReply)
		}
	}
	return nil
}
