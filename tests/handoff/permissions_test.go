package handoff

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Each rule makes a grant fail at a different step. Without ZREM, the lock has already
// been acquired for the waiter by then.
func TestAReleaseThatMayNotGrantStillPassesTheLockOn(t *testing.T) {
	t.Parallel()
	for _, k := range []kind{plain, write} {
		for name, rules := range map[string][]any{
			"ZRANGE":           {"-zrange"},
			"TIME":             {"-time"},
			"ZREM":             {"-zrem"},
			"the turn channel": {"resetchannels", "&" + k.channel},
			"the pause key":    {"resetkeys", "~orders", "~{orders}*", "~*:holdfast_queue", "~*:holdfast_queue_timeout"},
		} {
			redistest.RunVirtual(t, k.name+"/"+name, func(t *testing.T) {
				z := &scene{Env: fixture.New(t), kind: k}
				z.Exec("ACL", "SETUSER", "locker", "on", ">secret", "allkeys", "allchannels", "+@all")
				z.takeThroughQueue(z.NewClient(z.Dial(z.Server.Addr(), func(o *redis.Options) {
					o.Username, o.Password = "locker", "secret"
				})))
				p := z.newPeer()
				w := z.join(z.Context(), p)
				z.Exec(append([]any{"ACL", "SETUSER", "locker"}, rules...)...)
				z.release()
				h := z.await(nextCheck, w)
				if p.accepted() {
					z.Error("got the lock by a grant, want an attempt")
				}
				z.wantFullLease(h)
				z.MustUnlock(h)
			})
		}
	}
}

// The waiter cannot remove its entry. If it stayed subscribed, the release would grant the
// lock to that entry, which nobody is waiting on.
func TestAWaiterThatMayNoLongerUseTheQueueGetsNoGrant(t *testing.T) {
	forGrantedKinds(t, func(z *scene) {
		z.Exec("ACL", "SETUSER", "locker", "on", ">secret", "allkeys", "allchannels", "+@all")
		w := z.follow(z.Context(), z.NewClient(z.Dial(z.Server.Addr(), func(o *redis.Options) {
			o.Username, o.Password = "locker", "secret"
		})))
		channel := z.lastCandidate().channel
		z.Exec("ACL", "SETUSER", "locker", "-@sortedset")
		z.Exec("PUBLISH", channel, "turn")
		time.Sleep(moment)
		if n, err := z.Server.Do(z.Ctx(), "PUBLISH", channel, "next").Int(); n != 0 || err != nil {
			z.Errorf("got %d receivers for the leftover entry (error: %v), want none", n, err)
		}
		z.release()
		h := z.await(moment, w)
		z.wantFullLease(h)
		z.MustUnlock(h)
	})
}
