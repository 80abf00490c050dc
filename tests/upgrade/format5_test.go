package upgrade

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	shared "github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// format5 runs with a version that has direct handoff: its release can acquire the lock
// for the next waiter with a lease of 1.4 s, and publish a grant to it. This version shares
// the queue with it, but must never receive a grant.
var format5 = []scenario{
	{"no grant of a plain lock", func(f *fixture) { turnsAmongGrants(f, "plain") }},
	{"no grant of a write lock", func(f *fixture) { turnsAmongGrants(f, "write") }},
}

// The ID and the lease of this version's client in turnsAmongGrants.
const (
	currentID    = "current"
	currentLease = time.Hour
)

// turnsAmongGrants makes a client of this version contend with old workers that grant the
// lock to each other. It must get turns from them, each with its full lease.
func turnsAmongGrants(f *fixture, kind string) {
	const oldWorkers, wantedOffers = 9, 3 // in a shorter queue, grants begin only after 2 s
	old := f.a
	if old.process.Path == f.current {
		old = f.b
	}
	offers := f.watchGrants()
	workers := make([]*worker, oldWorkers)
	for i := range workers {
		workers[i] = f.startLike(old)
		workers[i].send("1 compete " + kind + " " + f.name)
	}

	rdb := f.server.Client(f.T)
	client := shared.NewClient(f.T, rdb, holdfast.WithClientID(currentID), holdfast.WithWatchdogTimeout(currentLease))
	lock := shared.ExclusiveLocks[kind](client, f.name)
	ctx, cancel := context.WithCancel(f.Context())
	var contender sync.WaitGroup
	defer contender.Wait()
	defer cancel()
	var turns atomic.Int64 // since the first offer
	contender.Go(func() {
		for ctx.Err() == nil {
			if err := takeTurn(ctx, lock, rdb); err != nil && ctx.Err() == nil {
				f.Error(err)
				return
			}
			if offers.Load() > 0 {
				turns.Add(1)
			}
		}
	})
	redistest.AwaitCount(f.T, "turns after a grant", wantedOffers, func() int {
		if slices.ContainsFunc(workers, func(w *worker) bool { return w.hasReplied("1", "failed") }) {
			f.Error("an old worker: got an error, want none")
		}
		if f.Failed() {
			f.FailNow()
		}
		return int(min(offers.Load(), turns.Load(), wantedOffers))
	})
}

// watchGrants fails the test if this version's client is sent a grant. It counts the turns
// that the client is offered right after a grant to an old worker, whose release would
// usually have made the next grant if this client had requested one.
func (f *fixture) watchGrants() (offers *atomic.Int64) {
	// The pattern omits the shared channel, where a subscriber would prevent all grants.
	sub := f.server.Client(f.T).PSubscribe(f.Context(), keys.TurnChannel(f.name, "*", "")+"*")
	if _, err := sub.ReceiveTimeout(f.Context(), redistest.HangTimeout); err != nil {
		f.Fatal(err)
	}
	offers = new(atomic.Int64)
	var reader sync.WaitGroup
	reader.Go(func() {
		afterGrant := false
		for {
			m, err := sub.ReceiveMessage(context.Background())
			if err != nil {
				return // sub is closed
			}
			isGrant := strings.HasPrefix(m.Payload, "grant ")
			switch {
			case !strings.HasPrefix(m.Channel, keys.TurnChannel(f.name, currentID, "")):
			case isGrant:
				f.Errorf("got %q on %s, want no grant to this version", m.Payload, m.Channel)
			case afterGrant && m.Payload == "turn":
				offers.Add(1)
			}
			afterGrant = isGrant
		}
	})
	f.Cleanup(func() {
		_ = sub.Close()
		reader.Wait()
	})
	return offers
}

// takeTurn acquires and releases the lock. It returns an error unless the hold is the only
// one in Redis, and has its full lease.
func takeTurn(ctx context.Context, lock holdfast.Lock, rdb *redis.Client) error {
	h, err := lock.Lock(ctx)
	if err != nil {
		return err
	}
	ttl, fields := rdb.PTTL(ctx, lock.Name()), rdb.HKeys(ctx, lock.Name())
	owners := slices.DeleteFunc(fields.Val(), func(field string) bool { return field == "mode" })
	if ttl.Val() < currentLease/2 || !slices.Equal(owners, []string{h.Owner()}) {
		return fmt.Errorf("got %v and %v, want nearly %v and only %s", ttl, fields, currentLease, h.Owner())
	}
	return h.Unlock(ctx)
}
