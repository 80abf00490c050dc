package engine

import (
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/watchdog"
)

// KeepAlive sends op every 5 seconds until stop is called. A call that waits for permits
// uses it to keep the semaphore from expiring. The calls of one client with the same
// semaphore and idle time share their requests. Nothing is sent during the first second.
//
// The interval does not grow with the idle time, because a client with a shorter one may
// shorten the TTL.
func KeepAlive(l *Lock, idle time.Duration, op script.Op) (stop func()) {
	if l.err != nil {
		return func() {}
	}
	e, id := l.engine, keepAliveID{l.resource.Key, l.Kind(), idle}
	all := &e.keepAlives
	all.mu.Lock()
	defer all.mu.Unlock()
	k := all.byID[id]
	if k == nil {
		k = &keepAlive{engine: e, op: op}
		all.byID[id] = k
		k.schedule(e.alignRenewal(time.Now().Add(2*time.Second), time.Second))
	}
	k.callers++
	return func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		if k.callers--; k.callers == 0 {
			e.Watchdog.Remove(&k.entry)
			delete(all.byID, id)
		}
	}
}

// keepAlives are the keep-alives of one client.
type keepAlives struct {
	mu   sync.Mutex // guards byID and the callers of each keepAlive
	byID map[keepAliveID]*keepAlive
}

type keepAliveID struct {
	key, kind string
	idle      time.Duration
}

// A keepAlive implements [watchdog.Lease].
type keepAlive struct {
	engine  *Engine
	op      script.Op
	entry   watchdog.Entry
	callers int
}

// schedule schedules the next request. If it fails, there is time for two more before a
// semaphore with the minimum idle time expires.
func (k *keepAlive) schedule(at time.Time) {
	k.engine.Watchdog.Put(&k.entry, k, watchdog.Schedule{
		RenewAt: at, Retry: 2 * time.Second, Deadline: at.Add(locking.MaxDuration),
	})
}

func (k *keepAlive) Renewal() script.Op { return k.op }

// Renewed leaves errors to the watchdog's retries. The waiters' own attempts report them.
func (k *keepAlive) Renewed(reply script.Reply, _ time.Time) {
	k.engine.keepAlives.mu.Lock()
	defer k.engine.keepAlives.mu.Unlock()
	if reply.Err == nil && k.callers > 0 {
		k.schedule(k.engine.nextIdleUpkeep())
	}
}

func (*keepAlive) Lapsed() {}
