package presence

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/pubsub"
)

// freedLocks has the channel on which the keys of locks are told that were freed by force: that of a lock of this name.
const freedLocks = "holdfast_freed"

// A freed listens for locks that are freed by force, so that their holder hears of it at once and not with its next renewal. Who cannot
// listen hears of it then.
//
// Where the connection for that was lost a server has been started again, say, or another one has taken over. It may know nothing of the locks, and give
// them to others. So all holders ask then.
type freed struct {
	*holding.Client
	channel string

	mu   sync.Mutex
	sub  *pubsub.Subscription // nil: nobody listens
	deaf bool                 // this user may not
	told map[string]bool      // keys that were told, and not dealt with yet
	all  bool                 // any key may have been
}

func (f *freed) init(c Config) {
	f.Client, f.channel = c.Client, keys.Channel(c.Key(freedLocks))
}

// listen listens, or ends that.
func (f *freed) listen(on bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.sub != nil && f.sub.Err() != nil:
		f.deaf, on = true, false // each try is an entry in ACL LOG
	case f.deaf:
		on = false
	}
	switch {
	case on && f.sub == nil:
		f.sub = f.PubSub.Follow(f.channel, f.heard, f.missed)
	case !on && f.sub != nil:
		f.sub.Close()
		f.sub = nil
	}
}

// together is how long keys are gathered, so that one look at all holds is enough for many.
const together = 5 * time.Millisecond

// heard is told the key of a lock.
func (f *freed) heard(key string) { f.gather(func() { f.told[key] = true }) }

// missed is told that there may have been any.
func (f *freed) missed() { f.gather(func() { f.all = true }) }

// gather adds to what is dealt with soon.
func (f *freed) gather(add func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.told == nil {
		f.told = map[string]bool{}
		time.AfterFunc(together, f.doubt)
	}
	add()
}

// atOnce is how many holders ask before others have a turn: of a client with a hundred thousand locks everybody else would wait for them.
const atOnce = 500

// doubt has the holders of the locks that were told ask Redis.
func (f *freed) doubt() {
	f.mu.Lock()
	told, all := f.told, f.all
	f.told, f.all = nil, false
	f.mu.Unlock()
	asked := 0
	for _, lease := range f.Watchdog.Leases() {
		o, ok := lease.(*holding.Owner)
		if !ok || !all && !told[o.Key] {
			continue
		}
		if asked++; asked%atOnce == 0 && !f.Sleep(f.Running, 5*together, nil) {
			return
		}
		o.VerifyHeld()
	}
}

// TellFreed tells everybody that a lock was freed by force. It waits for nobody.
func (p *Presence) PublishForceUnlock(key string) {
	p.Background.Add()
	go func() { // ends with the Redis client's own timeouts
		defer p.Background.Remove()
		p.freed.tell(key)
	}()
}

// tell publishes a key. If that fails, its holder finds out by itself.
func (f *freed) tell(key string) {
	defer func() { _ = recover() }() // a hook of the Redis client is somebody else's code
	command := f.PublishMode.ReleaseCommand()
	if command != "PUBLISH" {
		_ = f.Redis.SPublish(context.Background(), f.channel, key).Err()
	}
	if command != "SPUBLISH" {
		_ = f.Redis.Publish(context.Background(), f.channel, key).Err()
	}
}
