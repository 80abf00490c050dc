package fencedlock

import (
	_ "embed"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/rlock"
)

var (
	//go:embed acquire.lua
	acquireSource string
	//go:embed last.lua
	lastSource string

	acquire = script.New("fencedlock.acquire", acquireSource).WithVariants(rlock.Undo, nil, nil) // whose arguments are the first three
	last    = script.New("fencedlock.last", lastSource)
)

// Verbs are the scripts of this kind, beside those of the plain lock.
func Verbs() []*script.Script { return []*script.Script{acquire, last} }

// driver is the plain lock's, but for a token with each acquisition.
type driver struct {
	rlock.Driver
	retention int64 // how long the last token is kept, ms; 0: for ever
}

var _ engine.PersistentDriver = driver{}

func (driver) Kind() string { return "fenced" }

// Sharing is holding.Exclusive: a token belongs to one hold.
func (driver) Sharing() holding.Sharing { return holding.Exclusive }

// Trial keeps the token no longer than the lock.
func (d driver) ForCheck() engine.LockDriver {
	d.retention = script.Milliseconds(backend.ReplyTimeout)
	return d
}

func (d driver) Acquire(key, owner string, lease time.Duration, before int) script.Op {
	return d.acquire(key, owner, lease, before, "", "")
}

// TakeUp is an acquisition too: its hold has a new token.
func (d driver) TakeUp(key, id, owner string, lease time.Duration, publish string) script.Op {
	return d.acquire(key, owner, lease, 0, id, publish)
}

func (d driver) acquire(key, owner string, lease time.Duration, before int, id, publish string) script.Op {
	return op(acquire, key, script.Milliseconds(lease), owner, before, d.retention, id, publish, keys.Channel(key))
}

func op(verb *script.Script, key string, args ...any) script.Op {
	return script.Op{Script: verb, Keys: []string{key, keys.Token(key)}, Args: args}
}
