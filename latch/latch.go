package latch

import (
	"cmp"
	"context"
	_ "embed"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast/internal/abridge"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
)

var (
	//go:embed count_down.lua
	countDownSource string
	//go:embed set.lua
	setSource string
	//go:embed delete.lua
	deleteSource string
	//go:embed inspect.lua
	inspectSource string

	countDown = script.New("latch.count_down", countDownSource)
	set       = script.New("latch.set", setSource)
	remove    = script.New("latch.delete", deleteSource)
	inspect   = script.New("latch.look", inspectSource)
)

// Verbs is not for applications. It returns the package's Lua scripts.
func Verbs() []*script.Script { return []*script.Script{countDown, set, remove, inspect} }

// Latch is the countdown latch that
// [github.com/holdfast-go/holdfast.Client.CountDownLatch] returns. It is safe for
// concurrent use. Calls on a nil or zero Latch return an error.
//
// See the package documentation for the errors that all methods share.
type Latch struct {
	object  engine.Object
	driver  driver
	polling *func() backoff.BackOff // from WithPolling, or nil; a pointer keeps Latch comparable
}

// New is not for applications. They call
// [github.com/holdfast-go/holdfast.Client.CountDownLatch]. It returns the latch with the
// given name, stored in Redis under key.
func New(e *engine.Engine, name, key string, opts ...locking.LockOption) *Latch {
	options := locking.NewLockOptions("a latch", []string{"WithIdleExpiry", "WithPolling"}, opts...)
	d := driver{engine: e, idle: options.IdleExpiry}
	l := &Latch{object: e.NewObject(d.traits(), name, key, options.Err), driver: d}
	if polling := options.Polling; polling != nil {
		l.polling = &polling
	}
	return l
}

// orInvalid returns l. For a nil or zero Latch, it returns one without a client, whose
// calls return an error instead of panicking.
func (l *Latch) orInvalid() *Latch {
	if l == nil || l.object == (engine.Object{}) {
		return New(nil, "", "")
	}
	return l
}

// Name returns the name that the latch was created with.
func (l *Latch) Name() string { return l.orInvalid().object.Name }

// TrySetCount sets the count to n if it is zero, and reports whether it did. A result of
// false means that an earlier run with this name has not finished, and its count is
// unchanged. n must be from 1 to 2147483647.
//
// After ErrUnavailable, the count may have been set. Check [Latch.Count].
func (l *Latch) TrySetCount(ctx context.Context, n int) (bool, error) {
	if n < 1 || n > math.MaxInt32 {
		return false, fmt.Errorf("set %q: holdfast: count must be between 1 and %d, got %d", abridge.Name(l.Name()), math.MaxInt32, n)
	}
	v, err := l.exec(ctx, "set", set, false, n)
	return err == nil && v == 1, err
}

// CountDown decrements the count, and wakes all waiters when it reaches zero. It does
// nothing if the count is already zero.
//
// One call counts once, even if the client has to retry it. Two calls count twice, even
// for the same work. A worker that is restarted after a failure should therefore call
// CountDown when its work is done and not in a defer, or use [Latch.CountDownOnce].
//
// Like Unlock, CountDown works even if ctx is done. If Redis does not reply within 3
// seconds, it returns ErrUnavailable and retries in the background for 30 seconds. Do not
// call it again for the same work, and do not return that error to a job queue that
// would. The retries stop if the process exits or is paused for most of a minute, and the
// outcome is then unknown.
//
// If the client is closed during the call, both Close and CountDown wait up to 3 seconds
// for Redis. An error that matches only ErrClosed means that the call did not count. If
// it also matches ErrUnavailable, the outcome is unknown.
func (l *Latch) CountDown(ctx context.Context) error {
	_, err := l.exec(withoutCancel(ctx), "count down", countDown, true, "")
	return err
}

// CountDownOnce is an idempotent [Latch.CountDown] for work that may run more than once.
// While the count is above zero, each work name counts once, however many calls or
// processes report it. work is chosen by the caller and must be 1 to 4,096 bytes long.
// Redis forgets the names 30 days after the last call, or when the latch expires.
//
// Timeouts and errors are those of CountDown, but it is safe to call again after an
// error.
//
// If Java processes count the latch down to zero and set it again, use a new latch name
// for each run. Otherwise the work names of the previous run remain and do not count
// again.
func (l *Latch) CountDownOnce(ctx context.Context, work string) error {
	if len(work) < 1 || len(work) > keys.MaxName {
		return fmt.Errorf("count down %q: holdfast: work name must be 1 to %d bytes long, got %d",
			abridge.Name(l.Name()), keys.MaxName, len(work))
	}
	_, err := l.exec(withoutCancel(ctx), "count down", countDown, true, strings.Clone(work))
	return err
}

// Count returns the current count. It is 0 for a latch that was never set, was deleted or
// has expired.
func (l *Latch) Count(ctx context.Context) (int, error) {
	l = l.orInvalid()
	v, err := l.object.Query(ctx, "look at", 1, func(key string) script.Op { return l.driver.inspectOp(key, 0) })
	if err != nil {
		return 0, err
	}
	return int(v[0]), nil
}

// Wait blocks until the count is zero, and then returns nil. It also returns nil if,
// since Wait first read the count, the latch reached zero or was lost by Redis and was
// then set again. It misses that only if Java processes alone did both between two of its
// reads.
//
// Wait has no timeout other than ctx, and keeps retrying while Redis is unreachable. The
// errors are:
//
//   - ctx's error if ctx is done, together with ErrUnavailable if Redis was not replying.
//   - ErrNotAcquired if the policy of WithPolling stops.
//   - ErrLost if the latch has a TTL (see WithIdleExpiry) and may have expired instead of
//     reaching zero, because of an outage or a process pause.
//   - ErrClosed if the client is closed.
//   - Redis's own error if it rejects the command.
func (l *Latch) Wait(ctx context.Context) error {
	l = l.orInvalid()
	o := l.object
	if o.Err != nil {
		return o.WrapError("wait for", o.Err)
	}
	w := waiter{driver: l.driver, name: o.Name, key: o.Key, polling: l.polling, keep: l.driver.idle, began: time.Now()}
	return o.WrapError("wait for", w.wait(ctx))
}

// Delete removes the latch and reports whether it existed. All waiters return as if the
// count had reached zero. After ErrUnavailable, the latch may have been deleted.
func (l *Latch) Delete(ctx context.Context) (bool, error) {
	v, err := l.exec(ctx, "delete", remove, false, "")
	return err == nil && v == 1, err
}

// exec runs a script that stores a receipt, and returns the second number of its reply.
func (l *Latch) exec(
	ctx context.Context, opName string, s *script.Script, retryInBackground bool, arg any,
) (int64, error) {
	l = l.orInvalid()
	v, err := l.object.ExecAtMostOnce(ctx, opName, retryInBackground, func(key, publish, receipt string) script.Op {
		return l.driver.op(s, key, publish, receipt, arg)
	})
	if err != nil || v == nil {
		// Without an error, v is nil if the script succeeded but publishing failed, which
		// is logged.
		return 1, err
	}
	return v[1], nil
}

func withoutCancel(ctx context.Context) context.Context {
	if ctx == nil {
		return nil // the engine reports a nil context as an error
	}
	return context.WithoutCancel(ctx)
}

// driver builds the latch's operations, and names its channel.
type driver struct {
	engine *engine.Engine
	idle   time.Duration // value of WithIdleExpiry; 0 if it was not given
}

// kind names the type in telemetry and in the findings of Client.Check.
const kind = "latch"

func (d driver) traits() *engine.Traits {
	return &engine.Traits{
		Kind:  kind,
		Check: func(c *engine.Checker) { engine.CheckSynchronizer(c, d.checkOps, d.Channel(c.Key, "")) },
	}
}

// Channel returns the latch's channel. For a name with braces, it depends on whether
// Redis is a cluster. If the type of the go-redis client does not reveal that, the engine
// queries the server once.
func (d driver) Channel(key, _ string) string {
	cluster := strings.ContainsAny(key, "{}") && d.engine != nil &&
		(d.engine.Backend.Topology.IsClusterClient() || d.engine.Backend.Mode() == script.ModeCluster)
	return keys.LatchChannel(key, cluster)
}

// checkOps returns the operations with which Client.Check tests ACL permissions: set,
// inspect, count down and delete.
func (d driver) checkOps(key, _, publish string) []script.Op {
	op := func(s *script.Script, id string, arg any) script.Op {
		return d.op(s, key, publish, keys.Receipt(key, id), arg)
	}
	return []script.Op{op(set, "1", 1), d.inspectOp(key, 0), op(countDown, "2", "work"), op(remove, "3", "")}
}

func (d driver) op(s *script.Script, key, publish, receipt string, arg any) script.Op {
	return script.Op{
		Script: s, Keys: []string{key, receipt, keys.LatchGeneration(key), keys.LatchWorkIDs(key)},
		Args: []any{publish, d.Channel(key, ""), arg, newGeneration(key), d.generationTTL(), script.Milliseconds(d.idle)},
	}
}

// inspectOp reads the latch. If the latch has a TTL, it extends that to at least keep.
func (d driver) inspectOp(key string, keep time.Duration) script.Op {
	op := script.Op{
		Script: inspect, Keys: []string{key, keys.LatchGeneration(key)},
		Args: []any{script.Milliseconds(keep), d.generationTTL()},
	}
	if keep != 0 {
		op.Keys = append(op.Keys, keys.LatchWorkIDs(key))
	}
	return op
}

// generationTTL returns how many ms the generation is kept after its last use.
func (d driver) generationTTL() int64 { return script.Milliseconds(cmp.Or(d.idle, 24*time.Hour)) }
