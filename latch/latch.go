package latch

import (
	"context"
	_ "embed"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/waitline"
	"github.com/holdfast-go/holdfast/locking"
)

var (
	//go:embed count_down.lua
	countDownSource string
	//go:embed set.lua
	setSource string
	//go:embed delete.lua
	deleteSource string
	//go:embed look.lua
	lookSource string

	countDown = script.New("latch.count_down", countDownSource)
	set       = script.New("latch.set", setSource)
	remove    = script.New("latch.delete", deleteSource)
	look      = script.New("latch.look", lookSource)
)

// Verbs are the scripts of this kind.
func Verbs() []*script.Script { return []*script.Script{countDown, set, remove, look} }

// Latch lets those who wait go on once it has been counted down to 0. All its methods may be called at once.
type Latch struct {
	line   *engine.Lock
	driver driver
}

// New makes the latch of that name, which Redis knows as key.
func New(e *engine.Engine, name, key string, opts ...locking.LockOption) *Latch {
	options := locking.NewLockOptions("a latch", []string{"WithPolling"}, opts...)
	d := driver{engine: e}
	return &Latch{e.NewLock(d, name, key, options), d}
}

// of is the latch itself. One that nobody has made has no client, and its calls say so.
func (l *Latch) of() *Latch {
	if l == nil || l.line == nil {
		return New(nil, "", "")
	}
	return l
}

// Name tells the name as the caller gave it.
func (l *Latch) Name() string { return l.of().line.Name() }

// TrySetCount sets the count if it is 0, and tells whether it did: if not, an earlier run of that name has
// not ended, and its count goes on. n is from 1 to 2147483647. After ErrUnavailable it may have been set: look at Count.
func (l *Latch) TrySetCount(ctx context.Context, n int) (bool, error) {
	if n < 1 || n > math.MaxInt32 {
		return false, fmt.Errorf("set %q: holdfast: count must be between 1 and %d, got %d", l.Name(), math.MaxInt32, n)
	}
	v, err := l.once(ctx, "set", set, false, n)
	return err == nil && v == 1, err
}

// CountDown takes 1 off the count, and at 0 lets all go on who wait. At 0 already it does nothing. One call counts
// once, however often the network makes it send; two calls count twice, also for the same work. So a worker that is
// run again after a failure calls it when the work is done, not by defer.
//
// It works with a ctx that has ended, as Unlock does: it has a time limit of its own, 3 seconds. When Redis does not answer by then it returns
// ErrUnavailable and goes on trying in the background for half a minute. So do not call it again for the same thing, nor return that error to a
// queue that would. It gives up if the process ends, or stands still for most of a minute: then nobody knows whether it has counted.
//
// If the client is closed meanwhile, Close and this call wait for Redis for 3 seconds. ErrClosed alone means that it has not counted; with
// ErrUnavailable too, nobody knows.
func (l *Latch) CountDown(ctx context.Context) error {
	_, err := l.once(detached(ctx), "count down", countDown, true, "")
	return err
}

// CountDownOnce is CountDown for a piece of work that may be run again: it counts once for each work, whoever calls it and however often, for as
// long as the latch is above 0. Works are forgotten 30 days after the last call. work is a name of the caller's, from 1 to 512 bytes.
//
// Where Java processes open a latch and set it again, give each run a latch of its own name: works of the run before would not count.
func (l *Latch) CountDownOnce(ctx context.Context, work string) error {
	if len(work) < 1 || len(work) > keys.MaxName {
		return fmt.Errorf("count down %q: holdfast: work name must be 1 to %d bytes long, got %d", l.Name(), keys.MaxName, len(work))
	}
	_, err := l.once(detached(ctx), "count down", countDown, true, work)
	return err
}

// Count tells how often CountDown has still to be called.
func (l *Latch) Count(ctx context.Context) (int, error) {
	v, err := engine.Query(ctx, l.of().line, "inspect", looks)
	if err != nil {
		return 0, err
	}
	return int(v[0]), nil
}

// Wait waits until the count is 0, and returns nil; or until ctx ends, and returns its error. It also returns nil if the count has been 0 since
// its first look and was set again, also where Redis had lost it; unless Java processes alone did all that between two looks.
// ErrClosed when the client is closed; ErrNotAcquired when the policy of WithPolling stops; what Redis said where it refuses.
func (l *Latch) Wait(ctx context.Context) error {
	first := int64(-1) // the round at the first look
	err := engine.AwaitCondition(ctx, l.of().line, looks, func(v []int64) bool {
		count, round := v[0], v[1]
		if first < 0 {
			first = round
		}
		return count <= 0 || round != 0 && round != first // 0: that is forgotten by now
	})
	if err != nil {
		return &locking.LockError{Op: "wait for", Name: l.Name(), Err: err}
	}
	return nil
}

// Delete removes the latch, which lets all go on who wait, and tells whether there was one.
func (l *Latch) Delete(ctx context.Context) (bool, error) {
	v, err := l.once(ctx, "delete", remove, false, "")
	return err == nil && v == 1, err
}

func (l *Latch) once(ctx context.Context, deed string, verb *script.Script, insist bool, arg any) (int64, error) {
	l = l.of()
	v, err := engine.ExecIdempotent(ctx, l.line, deed, insist, func(key, publish, receipt string) script.Op {
		return l.driver.op(verb, key, publish, receipt, arg)
	})
	if err != nil || v == nil {
		return 1, err // it was done, and the log says that nobody could be told
	}
	return v[1], nil
}

func looks(key string) script.Op {
	return script.Op{Script: look, Keys: []string{key, keys.LatchGeneration(key)}}
}

func detached(ctx context.Context) context.Context {
	if ctx == nil {
		return nil // an error, as everywhere
	}
	return context.WithoutCancel(ctx)
}

// driver tells the engine what a latch's channel is. Nobody ever holds a latch, and so the rest of a driver is missing.
type driver struct {
	engine.Driver
	engine *engine.Engine
}

var _ engine.CheckDriver = driver{}

func (driver) Kind() string             { return "latch" }
func (driver) Sharing() holding.Sharing { return holding.Shared }
func (driver) Side() waitline.Side      { return "latch" }

// Channel is the latch's. For a name with braces it matters whether the servers are a cluster. Of a Redis client whose type we do not know only they
// can tell, and are asked once.
func (d driver) Channel(key, _ string) string {
	cluster := strings.ContainsAny(key, "{}") && d.engine != nil && (d.engine.PublishMode.IsCluster() || d.engine.Mode() == "cluster")
	return keys.LatchChannel(key, cluster)
}

// Trial sets a latch, looks at it and counts it down.
func (d driver) CheckOps(key, _, publish string) []script.Op {
	op := func(verb *script.Script, id string, arg any) script.Op {
		return d.op(verb, key, publish, keys.Receipt(key, id), arg)
	}
	return []script.Op{op(set, "1", 1), looks(key), op(countDown, "2", "work"), op(remove, "3", "")}
}

// round is a number that hardly any other round of any latch has: none that Redis has lost, nor one that another client begins at this moment.
func round() int64 { return 1e12 + rand.Int64N(9e12) }

func (d driver) op(verb *script.Script, key, publish, receipt string, arg any) script.Op {
	return script.Op{
		Script: verb, Keys: []string{key, receipt, keys.LatchGeneration(key), keys.LatchWorkIDs(key)},
		Args: []any{publish, d.Channel(key, ""), arg, round()},
	}
}
