package engine

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/callsite"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/presence"
)

// Config configures an Engine.
type Config struct {
	Backend      backend.Config
	ID           string                   // client ID, the prefix of every owner ID
	Key          func(name string) string // maps a name to its Redis key
	Name         string                   // client name for operators; may be empty
	NoClientInfo bool                     // no client info or force-unlock listener

	DefaultMaxHold  time.Duration // for calls without WithMaxHold; 0 means no limit
	DetectDeadlocks bool
	AllCallSites    bool
}

// An Engine creates the locks of one client, of all lock types. It is safe for concurrent
// use.
type Engine struct {
	Backend *backend.Backend // sends commands, renews leases and subscribes
	Client  *holding.Client  // owners and their wait queues

	presence   *presence.Presence
	created    time.Time // origin of the time grid in AlignRenewal
	usedTypes  atomic.Pointer[[]*Traits]
	bound      advisory.Bound
	typeStates sync.Map // see StateOf
	paces      paces

	deniesOwners atomic.Bool // see Lock.SightOwner

	defaultMaxHold   time.Duration
	detectsDeadlocks bool
	callSites        callsite.Recorder
}

// New returns an Engine. It does not contact Redis.
func New(c Config) *Engine {
	b := backend.New(c.Backend)
	client := holding.NewClient(b, c.ID)
	e := &Engine{
		Backend: b, Client: client, created: time.Now(),
		defaultMaxHold: c.DefaultMaxHold, detectsDeadlocks: c.DetectDeadlocks,
		callSites: callsite.Recorder{Unlimited: c.AllCallSites},
	}
	e.presence = presence.New(presence.Config{
		Client: client, Key: c.Key, ID: c.ID, Name: c.Name,
		Disabled: c.NoClientInfo, HasBacklog: e.bound.HasBacklog,
	})
	if !c.NoClientInfo {
		b.SetMonitor(e.presence)
	}
	return e
}

// StateOf returns the client's value of type T, which starts as the zero value. A lock
// type keeps in it what all its locks of one client share. StateOf returns nil if e is
// nil.
func StateOf[T any](e *Engine) *T {
	if e == nil {
		return nil
	}
	state, ok := e.typeStates.Load((*T)(nil))
	if !ok {
		state, _ = e.typeStates.LoadOrStore((*T)(nil), new(T))
	}
	return state.(*T)
}

// recordType adds t to UsedTypes unless its kind is already listed.
func (e *Engine) recordType(t *Traits) {
	for {
		used := e.usedTypes.Load()
		if used != nil && slices.ContainsFunc(*used, func(other *Traits) bool { return other.Kind == t.Kind }) {
			return
		}
		all := []*Traits{t}
		if used != nil {
			all = append(slices.Clone(*used), t)
		}
		if e.usedTypes.CompareAndSwap(used, &all) {
			return
		}
	}
}

// UsedTypes returns the traits of each kind of lock or synchronizer that this client has
// created.
func (e *Engine) UsedTypes() []*Traits {
	if used := e.usedTypes.Load(); used != nil {
		return *used
	}
	return nil
}

// AlignRenewal rounds at down to a grid with the given interval that the whole client
// shares. The renewals of a thousand waiters then fit into a few batched commands, no
// matter when each waiter arrived.
func (e *Engine) AlignRenewal(at time.Time, interval time.Duration) time.Time {
	return at.Add(-(at.Sub(e.created) % interval))
}

// NextIdleUpkeep returns when the client next sends the checks of its resting waiters and
// its keep-alives. They share one time, and therefore one request for each name.
func (e *Engine) NextIdleUpkeep() time.Time {
	// The watchdog may send a little early, so the reply can precede the current time slot.
	const early = 10 * time.Millisecond
	return e.AlignRenewal(time.Now().Add(advisory.RestInterval+early), advisory.RestInterval)
}
