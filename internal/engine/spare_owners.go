package engine

import (
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/pubsub"
)

// A sparePool holds unused owner IDs whose channels are already subscribed, for a lock
// that a client waits for repeatedly. A waiter with such an ID needs neither a SUBSCRIBE
// of its own nor an attempt after the confirmation.
//
// The first wait creates an empty pool when it ends, so an isolated wait subscribes to
// nothing extra. Later waiters fill it. It is discarded after sparePoolTTL without one.
type sparePool struct {
	owners  []spareOwner
	waiters int
	expiry  *time.Timer
}

type spareOwner struct {
	id  string
	sub *pubsub.Subscription
}

const (
	sparePoolSize = 4
	sparePoolTTL  = 500 * time.Millisecond
)

// sparePools are the pools of one client.
type sparePools struct {
	mu    sync.Mutex // guards byKey and its pools
	byKey map[string]*sparePool
}

// takeSpare gives the waiter's new owner a spare ID, if there is one. The channel lingers
// until await subscribes to it. If it has been dropped or interrupted by then, the new
// confirmation wakes the waiter as usual.
func (w *fairWaiter) takeSpare() {
	pools := &w.a.sparePools
	pools.mu.Lock()
	defer pools.mu.Unlock()
	if p := pools.byKey[w.o.Key]; p != nil && len(p.owners) > 0 {
		w.o.ID = p.owners[0].id
		p.owners[0].sub.Close()
		p.owners = p.owners[1:]
	}
}

// refillSpares fills the lock's pool if it exists and is empty, and keeps it alive until
// releaseSpares.
func (w *fairWaiter) refillSpares() {
	pools := &w.a.sparePools
	pools.mu.Lock()
	defer pools.mu.Unlock()
	p := pools.byKey[w.o.Key]
	if p == nil {
		return
	}
	w.spares = p
	p.waiters++
	if len(p.owners) == 0 {
		for range sparePoolSize {
			id := w.o.NewOwner(w.a.lease).ID
			p.owners = append(p.owners, spareOwner{id, w.a.PubSub.Subscribe(w.driver.Channel(w.o.Key, id))})
		}
	}
}

// releaseSpares ends a wait. It creates the lock's pool, or postpones its expiry.
func (w *fairWaiter) releaseSpares() {
	pools := &w.a.sparePools
	pools.mu.Lock()
	defer pools.mu.Unlock()
	if w.spares != nil {
		w.spares.waiters--
		w.spares = nil
	}
	key := w.o.Key
	if p := pools.byKey[key]; p != nil {
		p.expiry.Reset(sparePoolTTL)
		return
	}
	pools.byKey[key] = &sparePool{expiry: time.AfterFunc(sparePoolTTL, func() { pools.discard(key) })}
}

// discard unsubscribes and deletes a pool. If the pool has waiters, it stays,
// and their releaseSpares restarts the timer.
func (pools *sparePools) discard(key string) {
	pools.mu.Lock()
	defer pools.mu.Unlock()
	if p := pools.byKey[key]; p != nil && p.waiters == 0 {
		for _, o := range p.owners {
			o.sub.Close()
		}
		delete(pools.byKey, key)
	}
}
