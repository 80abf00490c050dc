package cluster

import (
	"slices"
	"sync/atomic"
	"testing"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A cluster client of go-redis has its own retries, which must not apply to scripts.
// However a command is lost, Lock, a reentry, Unlock and a single attempt succeed with
// exact hold counts. ForceUnlock is sent only once, and returns an error.
func TestLostCommandsOfAClusterClientTakeEffectOnce(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := &fixture.Cluster{Env: &fixture.Env{T: t, Server: redistest.StartClusterNode(t)}}
		z.Proxy = faultproxy.New(t, z.Server.Addr(), 1)
		proxied := z.NewClient(z.ClusterClientBehindProxy())
		lock, other := proxied.RLock("orders"), z.DirectClient().RLock("orders")
		if _, err := lock.IsLocked(z.Ctx()); err != nil {
			z.Fatal(err)
		}
		for _, loss := range fixture.LossModes {
			injectOnce(z, "rlock.acquire", "", loss.Decision)
			outer := z.MustLock(lock)
			z.WantCount(outer, "1")
			injectOnce(z, "rlock.acquire", "", loss.Decision)
			inner, err := lock.Lock(outer.Context(z.Ctx()))
			if err != nil {
				z.Fatal(err)
			}
			z.WantCount(outer, "2")
			injectOnce(z, "rlock.release", outer.Owner(), loss.Decision)
			z.MustUnlock(inner)
			z.WantCount(outer, "1")
			injectOnce(z, "rlock.release", outer.Owner(), loss.Decision)
			z.MustUnlock(outer)
			z.AwaitFree(fixture.Slack)

			held := z.MustLock(other)
			sent := injectOnce(z, "rlock.force", "", loss.Decision)
			_, err = lock.ForceUnlock(z.Ctx())
			z.WantRefusal("ForceUnlock", err)
			if n := sent.Load(); n != 1 {
				z.Errorf("%s: got %d sends of ForceUnlock, want 1", loss.Name, n)
			}
			_ = held.Unlock(z.Ctx()) // ErrLost if ForceUnlock was executed
			z.AwaitFree(fixture.Slack)

			injectOnce(z, "rlock.acquire", "", loss.Decision)
			single, err := lock.TryLock(z.Ctx(), 0, 0)
			if err != nil {
				z.Fatalf("%s: TryLock: %v", loss.Name, err)
			}
			z.MustUnlock(single)
			z.AwaitFree(fixture.Slack)
		}
	})
}

// injectOnce applies d to the next script that runs verb, and returns a counter of the
// sends of such scripts. If owner is not empty, only that owner's scripts match, so that
// the background rollbacks of earlier faults are not affected.
func injectOnce(z *fixture.Cluster, verb, owner string, d faultproxy.Decision) *atomic.Int64 {
	var seen atomic.Int64
	z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
		if c.Name == "EVALSHA" && c.Runs(verb) &&
			(owner == "" || slices.Contains(c.Args, owner)) && seen.Add(1) == 1 {
			return d
		}
		return faultproxy.Pass
	})
	return &seen
}
