package rwlock

import (
	_ "embed"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/waitline"
	"github.com/holdfast-go/holdfast/rlock"
)

var (
	//go:embed read_acquire.lua
	readAcquireSource string
	//go:embed read_renew.lua
	readRenewSource string
	//go:embed read_release.lua
	readReleaseSource string
	//go:embed read_undo.lua
	readUndoSource string
	//go:embed write_acquire.lua
	writeAcquireSource string
	//go:embed write_release.lua
	writeReleaseSource string
	//go:embed write_undo.lua
	writeUndoSource string
	//go:embed holder.lua
	holderSource string
	//go:embed force.lua
	forceSource string
	//go:embed inspect.lua
	inspectSource string

	readAcquire = script.New("rwlock.read", readAcquireSource).WithVariants(readUndo, nil, nil)
	readRenew   = script.New("rwlock.read_renew", readRenewSource)
	readRelease = script.New("rwlock.read_release", readReleaseSource)
	readUndo    = script.New("rwlock.read_undo", readUndoSource)

	writeAcquire = script.New("rwlock.write", writeAcquireSource).WithVariants(writeUndo, nil, nil)
	writeRelease = script.New("rwlock.write_release", writeReleaseSource)
	writeUndo    = script.New("rwlock.write_undo", writeUndoSource)

	holder  = script.New("rwlock.holder", holderSource)
	force   = script.New("rwlock.force", forceSource)
	inspect = script.New("rwlock.inspect", inspectSource)
)

// Verbs are the scripts of this kind, beside those of the plain lock.
func Verbs() []*script.Script {
	return []*script.Script{readAcquire, readRenew, readRelease, readUndo, writeAcquire, writeRelease, writeUndo, holder, force, inspect}
}

const (
	readSide  waitline.Side = "read"
	writeSide waitline.Side = "write"
)

const (
	// patience is for how long a reader that waits lets writers go first. Longer than a pause between two of its questions, so that
	// it is not overtaken by chance; and short, because somebody who reads on behalf of another reader may wait for a writer who
	// waits for that one.
	patience = 5 * time.Second
	// marked is for how long it is known that a writer waits. It asks again after half of that.
	marked = 2 * time.Second
)

// A side is what both sides of the lock do alike.
type side struct{ name waitline.Side }

// Kind is "read" or "write".
func (s side) Kind() string { return string(s.name) }

// Side is that too: a reader is another owner than a writer, also of the same caller.
func (s side) Side() waitline.Side { return s.name }

// Channel is the same for both sides.
func (side) Channel(key, _ string) string { return keys.ReadWriteChannel(key) }

func (s side) Force(key, publish string) script.Op {
	return script.Op{
		Script: force, Keys: []string{key, keys.WaitingWriters(key)},
		Args: []any{publish, keys.ReadWriteChannel(key), string(s.name)},
	}
}

func (s side) Inspect(key, owner string) script.Op {
	return script.Op{Script: inspect, Keys: []string{key}, Args: []any{string(s.name), owner}}
}

func (side) Other(key string) script.Op { return rlock.Driver{}.Other(key) }

func (s side) Holder(key string) script.Op {
	return script.Op{Script: holder, Keys: []string{key}, Args: []any{string(s.name)}}
}

// reading is the driver of the lock that is shared.
type reading struct{ side }

var _ engine.ReadWriteDriver = reading{}

func (reading) Sharing() holding.Sharing { return holding.Shared }

// Opposite lets a writer read beside its own hold.
func (reading) Opposite() engine.OppositeSide {
	return engine.OppositeSide{Side: writeSide, CanHoldBoth: true}
}

func (r reading) Acquire(key, owner string, lease time.Duration, before int) script.Op {
	return r.acquire(key, owner, lease, before, "", 0)
}

func (r reading) AcquireInitial(key, owner string, lease time.Duration, c engine.CallInfo) script.Op {
	left := time.Duration(0)
	if c.Waits {
		left = max(0, patience-c.Waited)
	}
	return r.acquire(key, owner, lease, 0, c.OppositeOwner, left)
}

func (reading) acquire(key, owner string, lease time.Duration, before int, beside string, patience time.Duration) script.Op {
	return script.Op{
		Script: readAcquire, Keys: []string{key, keys.ReaderLease(key, owner), keys.WaitingWriters(key)},
		Args: []any{script.Milliseconds(lease), owner, before, beside, script.Milliseconds(patience)},
	}
}

func (reading) Renew(key, owner string, lease time.Duration) script.Op {
	return script.Op{Script: readRenew, Keys: []string{key, keys.ReaderLease(key, owner)}, Args: []any{script.Milliseconds(lease), owner}}
}

func (reading) Release(key, owner string, after int, publish string) script.Op {
	return script.Op{
		Script: readRelease, Keys: []string{key, keys.ReaderLease(key, owner)},
		Args: []any{owner, after, publish, keys.ReadWriteChannel(key)},
	}
}

func (r reading) ForceOwner(key, owner, publish string) script.Op {
	return r.Release(key, owner, 0, publish)
}

// writing is the driver of the lock that excludes everybody else.
type writing struct{ side }

var (
	_ engine.ReadWriteDriver = writing{}
	_ holding.OwnerIDDriver  = writing{}
)

// Sharing is holding.Exclusive: a writer may have readers beside it, and so is not handed over.
func (writing) Sharing() holding.Sharing { return holding.Exclusive }

// Opposite has a reader that wants to write wait for itself.
func (writing) Opposite() engine.OppositeSide {
	return engine.OppositeSide{Side: readSide, MarksWaiters: true}
}

// OwnerID is what Redisson calls a writer.
func (writing) OwnerID(id string) string { return id + ":write" }

func (w writing) Acquire(key, owner string, lease time.Duration, before int) script.Op {
	return w.acquire(key, owner, lease, before, 0)
}

func (w writing) AcquireInitial(key, owner string, lease time.Duration, c engine.CallInfo) script.Op {
	first := time.Duration(0)
	if c.Waits {
		first = marked
	}
	return w.acquire(key, owner, lease, 0, first)
}

func (writing) acquire(key, owner string, lease time.Duration, before int, first time.Duration) script.Op {
	return script.Op{
		Script: writeAcquire, Keys: []string{key, keys.WaitingWriters(key)},
		Args: []any{script.Milliseconds(lease), owner, before, script.Milliseconds(first)},
	}
}

// Renew is the plain lock's: the hash has the writer's lease.
func (writing) Renew(key, owner string, lease time.Duration) script.Op {
	return rlock.Driver{}.Renew(key, owner, lease)
}

func (writing) Release(key, owner string, after int, publish string) script.Op {
	return script.Op{
		Script: writeRelease, Keys: []string{key, keys.WaitingWriters(key)},
		Args: []any{owner, after, publish, keys.ReadWriteChannel(key)},
	}
}

func (w writing) ForceOwner(key, owner, publish string) script.Op {
	return w.Release(key, owner, 0, publish)
}
