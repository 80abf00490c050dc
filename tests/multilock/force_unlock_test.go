package multilock_test

import (
	"errors"
	"testing"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// ForceUnlock releases the members one by one. Its command to the last server is delayed
// until the lock has a new owner, and must not release that owner's member. ForceUnlock
// succeeds, and the first owner's Unlock returns ErrLost.
func TestALateForceUnlockSparesTheNextOwner(t *testing.T) {
	forEachGroupKind(t, func(t *testing.T, name string, newGroup newGroupFunc) {
		f := newGroupFixture(t, newGroup)
		first := f.MustLock(f.other)
		gate := make(chan struct{})
		f.proxies[2].Decide(func(c faultproxy.Command) faultproxy.Decision {
			if c.Runs("rlock.force") || c.Runs("rlock.release") {
				return faultproxy.GateRequest(gate)
			}
			return faultproxy.Pass
		})
		forced := make(chan error)
		go func() { // ends with its context at the latest
			freed, err := f.lock.ForceUnlock(f.Ctx())
			if err == nil && !freed {
				err = errors.New("ForceUnlock found no holder")
			}
			forced <- err
		}()
		redistest.Eventually(t, fixture.Timeout, "all members but the last are free", func() bool { return f.lockedServers() == 1 })
		f.WantError("the first owner's Unlock", first.Unlock(f.Ctx()), holdfast.ErrLost)
		redistest.Eventually(t, fixture.Timeout, "all members are free", func() bool { return f.lockedServers() == 0 })

		if name == "red" {
			f.ExecOn(f.servers[0], "HSET", "orders", fixture.JavaOwner, "1") // makes the next owner depend on the last server
		}
		next := f.MustLock(f.other)
		ran := f.scriptCalls(2)
		close(gate)
		f.WantError("ForceUnlock", <-forced, nil)
		redistest.Eventually(t, fixture.Timeout, "the late command is executed", func() bool { return f.scriptCalls(2) > ran })
		if n := f.lockedServers(); n != 3 {
			t.Errorf("locked servers after the late command: got %d, want 3", n)
		}
		if name == "red" {
			f.ExecOn(f.servers[0], "DEL", "orders")
		}
		f.MustUnlock(next)
		f.awaitCleanup()
	})
}

// An ACL keeps ForceUnlock from reading the owners of the members. It still releases them
// and returns true, and the owner's Unlock returns ErrLost.
func TestForceUnlockOfAGroupWorksWithoutHKEYS(t *testing.T) {
	forEachGroupKind(t, func(t *testing.T, _ string, newGroup newGroupFunc) {
		f := newGroupFixture(t, newGroup)
		h := f.MustLock(f.other)
		for i := range f.servers {
			f.ExecOn(f.servers[i], "ACL", "SETUSER", "default", "-hkeys")
		}
		if freed, err := f.lock.ForceUnlock(f.Ctx()); err != nil || !freed || f.lockedServers() != 0 {
			t.Errorf("ForceUnlock: got %v, %v and %d locked servers, want true and none", freed, err, f.lockedServers())
		}
		f.WantError("the owner's Unlock", h.Unlock(f.Ctx()), holdfast.ErrLost)
		f.awaitCleanup()
	})
}
