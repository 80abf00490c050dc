package rlock

import (
	_ "embed"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/waitline"
)

var (
	//go:embed acquire.lua
	acquireSource string
	//go:embed renew.lua
	renewSource string
	//go:embed release.lua
	releaseSource string
	//go:embed undo.lua
	undoSource string
	//go:embed acquire_all.lua
	acquireAllSource string
	//go:embed release_each.lua
	releaseEachSource string
	//go:embed pass_on.lua
	passOnSource string
	//go:embed take_up.lua
	takeUpSource string
	//go:embed holder.lua
	holderSource string
	//go:embed force.lua
	forceSource string
	//go:embed inspect.lua
	inspectSource string
	//go:embed other.lua
	otherSource string

	acquire = script.New("rlock.acquire", acquireSource).WithVariants(undo, nil, nil)
	renew   = script.New("rlock.renew", renewSource)
	release = script.New("rlock.release", releaseSource)
	undo    = script.New("rlock.undo", undoSource)

	acquireAll  = script.New("rlock.acquire_all", acquireAllSource)
	releaseEach = script.New("rlock.release_each", releaseEachSource)

	enter = acquire.WithVariants(undo, acquireAll, nil).WithRestore(release) // of a new owner
	free  = release.WithVariants(nil, nil, releaseEach)                      // the last one

	passOn = script.New("rlock.pass_on", passOnSource)
	takeUp = script.New("rlock.take_up", takeUpSource)
	holder = script.New("rlock.holder", holderSource)

	force   = script.New("rlock.force", forceSource)
	inspect = script.New("rlock.inspect", inspectSource)
	other   = script.New("rlock.other", otherSource)
)

// Undo takes an acquire back: for kinds whose acquires begin with the same arguments.
var Undo = undo

// Verbs are the scripts of this kind.
func Verbs() []*script.Script {
	return []*script.Script{acquire, acquireAll, renew, release, releaseEach, undo, passOn, takeUp, holder, force, inspect, other}
}

// Driver tells the engine how a plain lock is acquired, renewed and released. A fair
// lock is one with a queue before it.
type Driver struct{}

var _ engine.LockDriver = Driver{}

// Kind is "rlock".
func (Driver) Kind() string { return "rlock" }

// Sharing is holding.Passed: the callers of one client hand the lock over.
func (Driver) Sharing() holding.Sharing { return holding.ExclusiveHandoff }

// Side is "": all owners are alike.
func (Driver) Side() waitline.Side { return "" }

// Channel names the channel on which every release is told, the same for all waiters.
func (Driver) Channel(key, _ string) string { return keys.Channel(key) }

// Acquire takes a free lock, or counts one more hold for the owner that has it:
// before is the count that it has reached, so executing it twice changes nothing.
func (Driver) Acquire(key, owner string, lease time.Duration, before int) script.Op {
	verb := acquire
	if before == 0 {
		verb = enter
	}
	return op(verb, key, script.Milliseconds(lease), owner, before)
}

// Renew makes the lease at least that long from now, if the owner still has the lock.
func (Driver) Renew(key, owner string, lease time.Duration) script.Op {
	return op(renew, key, script.Milliseconds(lease), owner)
}

// Release lowers the owner's count to after; at 0 it frees the lock and tells
// the waiters with publish (PUBLISH or SPUBLISH).
func (Driver) Release(key, owner string, after int, publish string) script.Op {
	if publish == "" {
		return op(release, key, owner, after, "", "")
	}
	verb := release
	if after == 0 {
		verb = free
	}
	return op(verb, key, owner, after, publish, keys.Channel(key))
}

// PassOn gives the lock to an id that nobody trusts, for that lease at most, or with least at least.
func (Driver) PassOn(key, owner, id string, lease time.Duration, least bool, publish string) script.Op {
	bound := "most"
	if least {
		bound = "least"
	}
	return op(passOn, key, owner, id, script.Milliseconds(lease), bound, publish, keys.Channel(key), "")
}

// TakeUp makes the lock that an id has the owner's.
func (Driver) TakeUp(key, id, owner string, lease time.Duration, publish string) script.Op {
	return op(takeUp, key, script.Milliseconds(lease), owner, id, publish, keys.Channel(key), "")
}

// ForQueue makes of a PassOn or a TakeUp that of a lock with a queue: only the first one is told, on a channel that
// begins like that.
func ForQueue(o script.Op, queue, channel string) script.Op {
	o.Keys = append(o.Keys, queue)
	o.Args[len(o.Args)-2], o.Args[len(o.Args)-1] = channel, "queue"
	return o
}

// Holder asks who has the lock.
func (Driver) Holder(key string) script.Op { return op(holder, key) }

// ForceOwner frees the lock if that owner has it, however often it has re-entered.
func (Driver) ForceOwner(key, owner, publish string) script.Op {
	return op(release, key, owner, 0, publish, keys.Channel(key))
}

// Force frees the lock whoever holds it.
func (Driver) Force(key, publish string) script.Op {
	return op(force, key, publish, keys.Channel(key))
}

// Inspect asks how long the lock is held, and how often by one owner.
func (Driver) Inspect(key, owner string) script.Op { return op(inspect, key, owner) }

// Other asks whether the key has something else than a lock.
func (Driver) Other(key string) script.Op { return op(other, key) }

func op(verb *script.Script, key string, args ...any) script.Op {
	own := &struct { // in one piece
		keys [1]string
		args [4]any
	}{keys: [1]string{key}}
	return script.Op{Script: verb, Keys: own.keys[:], Args: append(own.args[:0], args...)}
}
