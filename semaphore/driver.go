package semaphore

import (
	"crypto/rand"
	_ "embed"
	"encoding/hex"
	"strconv"
	"strings"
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
	//go:embed release.lua
	releaseSource string
	//go:embed look.lua
	lookSource string
	//go:embed permits_acquire.lua
	permitsAcquireSource string
	//go:embed permits_release.lua
	permitsReleaseSource string
	//go:embed permits_look.lua
	permitsLookSource string
	//go:embed set.lua
	setSource string
	//go:embed size.lua
	sizeSource string

	acquire = script.New("semaphore.acquire", acquireSource)
	release = script.New("semaphore.release", releaseSource)
	look    = script.New("semaphore.look", lookSource)

	permitsAcquire = script.New("permits.acquire", permitsAcquireSource)
	permitsRelease = script.New("permits.release", permitsReleaseSource)
	permitsLook    = script.New("permits.look", permitsLookSource)

	set  = script.New("semaphore.set", setSource)
	size = script.New("permits.size", sizeSource)
)

// Verbs are the scripts of both kinds.
func Verbs() []*script.Script {
	return []*script.Script{acquire, release, look, permitsAcquire, permitsRelease, permitsLook, set, size}
}

// permits is what both drivers do alike. They are those of one call: each may want another number.
type permits struct {
	n       int                           // wanted
	initial int                           // to begin with, if nobody has set any; 0: none
	telling interface{ Command() string } // how the waiters are told: also who acquires or renews may find permits of the dead
}

// Sharing is holding.Counted: a hold is never re-entered, and several have permits at once.
func (permits) Sharing() holding.Sharing { return holding.Counted }

// Side keeps those who wait for permits apart from those who take the name for a lock's.
// Who brings some waits apart from those who do not: behind one of them he would wait for himself.
func (p permits) Side() waitline.Side {
	if p.initial > 0 {
		return "initial permits"
	}
	return "permits"
}

func (permits) Channel(key, _ string) string { return keys.SemaphoreChannel(key) }

// Weight is what Hold.Count tells.
func (p permits) Weight() int { return p.n }

// counted is the driver of a Semaphore's permits. Redis knows them by their owner and number.
type counted struct{ permits }

var (
	_ engine.CheckDriver     = counted{}
	_ holding.OwnerIDDriver  = counted{}
	_ holding.WeightedDriver = counted{}
)

func (counted) Kind() string { return "semaphore" }

// OwnerID has the number in it, so that whoever finds it knows how many come back.
func (c counted) OwnerID(id string) string { return id + "/" + strconv.Itoa(c.n) }

func (c counted) Acquire(key, owner string, lease time.Duration, _ int) script.Op {
	return c.op(key, owner, lease, 0, c.telling.Command())
}

func (c counted) Renew(key, owner string, lease time.Duration) script.Op {
	return c.op(key, owner, lease, 1, c.telling.Command())
}

func (c counted) op(key, owner string, lease time.Duration, renews int, publish string) script.Op {
	return script.Op{
		Script: acquire, Keys: []string{key, keys.PermitHolders(key)},
		Args: []any{script.Milliseconds(lease), owner, c.initial, renews, publish, keys.SemaphoreChannel(key)},
	}
}

func (counted) Release(key, owner string, _ int, publish string) script.Op {
	return script.Op{Script: release, Keys: []string{key, keys.PermitHolders(key)}, Args: []any{owner, publish, keys.SemaphoreChannel(key)}}
}

// Trial sets permits, takes one, keeps it and gives it back.
func (c counted) CheckOps(key, owner, publish string) []script.Op {
	c.n = 1
	return []script.Op{
		setting(key, keys.PermitHolders(key), 1, 1, ifNone, publish, keys.Receipt(key, "1")), c.Acquire(key, owner, second, 0), c.Renew(key, owner, second),
		looking(look, key, keys.PermitHolders(key)), c.Release(key, owner, 0, publish), setting(key, keys.PermitHolders(key), 1, 1, onTop, publish, keys.Receipt(key, "2")),
	}
}

// named is the driver of a PermitSemaphore's permits. Each has an id of its own.
type named struct{ permits }

var (
	_ engine.CheckDriver     = named{}
	_ holding.OwnerIDDriver  = named{}
	_ holding.WeightedDriver = named{}
)

func (named) Kind() string { return "permits" }

// OwnerID draws the ids, and writes them as Redisson shows them.
func (n named) OwnerID(string) string {
	ids := make([]byte, idLength)
	text := make([]string, n.n)
	for i := range text {
		_, _ = rand.Read(ids) // never fails
		text[i] = hex.EncodeToString(ids)
	}
	return strings.Join(text, ",")
}

func (n named) Acquire(key, owner string, lease time.Duration, _ int) script.Op {
	return n.op(key, owner, lease, 0, n.telling.Command())
}

func (n named) Renew(key, owner string, lease time.Duration) script.Op {
	return n.op(key, owner, lease, 1, n.telling.Command())
}

func (n named) op(key, owner string, lease time.Duration, renews int, publish string) script.Op {
	ids, _ := raw(owner)
	return script.Op{
		Script: permitsAcquire, Keys: []string{key, keys.PermitTimeouts(key)},
		Args: []any{script.Milliseconds(lease), ids, n.initial, renews, publish, keys.SemaphoreChannel(key)},
		Cost: len(ids) / idLength / idsAtOnce,
	}
}

func (named) Release(key, owner string, _ int, publish string) script.Op {
	ids, _ := raw(owner)
	return script.Op{
		Script: permitsRelease, Keys: []string{key, keys.PermitTimeouts(key)}, Args: []any{ids, publish, keys.SemaphoreChannel(key), 0},
		Cost: len(ids) / idLength / idsAtOnce,
	}
}

// Trial sets permits, takes one, keeps it and gives it back.
func (n named) CheckOps(key, _, publish string) []script.Op {
	n.n = 1
	owner := n.OwnerID("")
	return []script.Op{
		setting(key, keys.PermitTimeouts(key), 1, 0, ifNone, publish, keys.Receipt(key, "1")), n.Acquire(key, owner, second, 0), n.Renew(key, owner, second),
		looking(permitsLook, key, keys.PermitTimeouts(key)), n.Release(key, owner, 0, publish), setting(key, keys.PermitTimeouts(key), 1, 0, onTop, publish, keys.Receipt(key, "2")),
		sizing(key, 1, publish, keys.Receipt(key, "3")),
	}
}

const second = time.Second

// What becomes of permits that are set where there are some.
const (
	ifNone = 0 // nothing
	onTop  = 1 // they come on top
)

func setting(key, holders string, n, weighty, how int, publish, receipt string) script.Op {
	return script.Op{Script: set, Keys: []string{key, holders, receipt}, Args: []any{n, weighty, publish, keys.SemaphoreChannel(key), how}}
}

func sizing(key string, n int, publish, receipt string) script.Op {
	return script.Op{Script: size, Keys: []string{key, keys.PermitTimeouts(key), receipt}, Args: []any{n, publish, keys.SemaphoreChannel(key)}}
}

func looking(verb *script.Script, key, holders string) script.Op {
	return script.Op{Script: verb, Keys: []string{key, holders}}
}

const (
	idLength  = 16
	idsAtOnce = 10 // are renewed in the time that another operation takes
)

// raw are ids as Redis has them, one after the other. false: one of them is none.
func raw(owner string) (ids string, ok bool) {
	var b strings.Builder
	for id := range strings.SplitSeq(owner, ",") {
		bytes, err := hex.DecodeString(strings.TrimSpace(id))
		if err != nil || len(bytes) != idLength {
			return "", false
		}
		b.Write(bytes)
	}
	return b.String(), true
}
