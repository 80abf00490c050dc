package permissions

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// After the user loses access, a new call and a waiter fail with the server's reason. A
// hold is lost within its lease, and its Unlock returns ErrLost. Another user's hold is
// not affected.
func TestRevokedAccessFailsCallersWaitersAndHolders(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name   string
		revoke func(z *fixture.Env)
		reason string
	}{
		{"scripts", func(z *fixture.Env) { changeACL(z, "-evalsha", "-eval") }, "NOPERM"},
		{"the user is deleted", func(z *fixture.Env) { z.Exec("ACL", "DELUSER", "locker") }, "WRONGPASS"},
		{"a new password", func(z *fixture.Env) {
			changeACL(z, "resetpass", ">another")
			z.Exec("CLIENT", "KILL", "USER", "locker")
		}, "WRONGPASS"},
		{"the key", func(z *fixture.Env) { changeACL(z, "resetkeys", "~other:*") }, "ermission"}, // 6.2 and 7 word it differently
	} {
		redistest.RunVirtual(t, row.name, func(t *testing.T) {
			z := fixture.New(t)
			c := newLockerClient(z, holdfast.WithWatchdogTimeout(2*time.Second))
			lock := c.RLock("orders")
			held := z.MustLock(z.Other)
			w := z.StartSubscribedWaiter(lock)
			own := z.MustLock(c.RLock("more orders"))
			row.revoke(z)
			start := time.Now()

			_, err := c.RLock("free orders").TryLock(z.Ctx(), 3*time.Second, 0)
			z.WantRefusal("TryLock", err, row.reason)
			z.WantWithin(3*time.Second, "TryLock", start)
			z.Await(6*time.Second, "the waiter returns", w.Done)
			z.WantRefusal("the waiter", w.Err, row.reason)
			z.Await(2*time.Second, "the hold is lost", own.Done())
			z.WantError("the hold", own.Err(), holdfast.ErrLost)
			z.WantError("Unlock", own.Unlock(z.Ctx()), holdfast.ErrLost)
			z.WantCount(held, "1")
			z.MustUnlock(held)
		})
	}
}

// After the server starts to require a password, a new call and a waiter fail with
// NOAUTH, and a hold is lost within its lease.
func TestANewlyRequiredPasswordFailsCallersWaitersAndHolders(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, holdfast.WithWatchdogTimeout(2*time.Second))
		h := z.MustLock(z.Lock)
		w := z.StartSubscribedWaiter(z.Other)
		requirePassword(z)
		start := time.Now()
		_, err := z.Client.RLock("more orders").TryLock(z.Ctx(), 3*time.Second, 0)
		z.WantRefusal("TryLock", err, "NOAUTH")
		z.WantWithin(3*time.Second, "TryLock", start)
		z.Await(6*time.Second, "the waiter returns", w.Done)
		z.WantRefusal("the waiter", w.Err, "NOAUTH")
		z.Await(2*time.Second, "the hold is lost", h.Done())
		z.WantError("the hold", h.Err(), holdfast.ErrLost)
	})
}

// Before authentication, Redis rejects a command with many arguments with a protocol
// error and closes the connection. Single and batched calls must still report NOAUTH.
func TestLargeUnauthenticatedCommandsReportNoAuth(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.MustUnlock(z.MustLock(z.Lock))
		requirePassword(z)
		for kind, lock := range map[string]func(c *holdfast.Client, i int) holdfast.Lock{
			"plain": func(c *holdfast.Client, i int) holdfast.Lock { return c.RLock(fmt.Sprint("orders ", i)) },
			"fair":  func(c *holdfast.Client, i int) holdfast.Lock { return c.FairLock(fmt.Sprint("orders ", i)) },
			"multi": func(c *holdfast.Client, i int) holdfast.Lock {
				name := fmt.Sprint("orders ", i)
				return c.MultiLock(c.RLock(name), c.RLock(name+" too"), c.FairLock(name+" three"))
			},
		} {
			fresh := func() *holdfast.Client { // has no closed connections in its pool
				return z.NewClient(z.Dial(z.Server.Addr(), func(o *redis.Options) { o.ReadTimeout = fixture.Timeout }))
			}
			_, err := lock(fresh(), 0).TryLock(z.Ctx(), 0, 0)
			z.WantRefusal("a single attempt, "+kind, err, "NOAUTH")
			_, err = lock(fresh(), 0).ForceUnlock(z.Ctx())
			z.WantRefusal("ForceUnlock, "+kind, err, "NOAUTH")
			var all sync.WaitGroup
			for i := range 50 { // batched, and some on a connection that Redis is closing
				all.Go(func() {
					_, err := lock(z.Client, i).TryLock(z.Ctx(), 3*time.Second, 0)
					z.WantRefusal("TryLock, "+kind, err, "NOAUTH")
				})
			}
			all.Wait()
		}
	})
}

// requirePassword sets a password, and disconnects all clients so that it applies to
// them.
func requirePassword(z *fixture.Env) {
	z.Helper()
	z.Exec("CONFIG", "SET", "requirepass", "secret")
	z.Exec("CLIENT", "KILL", "TYPE", "normal")
	z.Exec("CLIENT", "KILL", "TYPE", "pubsub")
}

// The ACL denies PUBLISH or the lock's channel. Unlock frees the lock without a message,
// and the waiter acquires it at its next fallback poll, which is due every 5 s.
func TestUnlockSucceedsWithoutPermissionToPublish(t *testing.T) {
	t.Parallel()
	for name, rules := range map[string][]any{
		"the command": {"-publish"},
		"the channel": {"resetchannels", "&other:*"},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			h := z.MustLock(newLockerClient(z).RLock("orders"))
			w := z.StartSubscribedWaiter(z.Other)
			changeACL(z, rules...)
			z.MustUnlock(h)
			z.WantError("Err", h.Err(), holdfast.ErrUnlocked)
			z.AwaitAndUnlock(6*time.Second, w)
		})
	}
}

// The ACL denies SUBSCRIBE or the lock's channel. The waiter polls, and the holder is not
// affected.
func TestWaitingSucceedsWithoutPermissionToSubscribe(t *testing.T) {
	t.Parallel()
	for name, rules := range map[string][]any{
		"the command": {"-subscribe"},
		"the channel": {"resetchannels", "&other:*"},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			lock := newLockerClient(z).RLock("orders")
			changeACL(z, rules...)
			held := z.MustLock(z.Other)
			w := fixture.StartWaiter(z.Ctx(), lock)
			time.Sleep(time.Second)
			z.WantCount(held, "1")
			z.MustUnlock(held)
			z.AwaitAndUnlock(time.Second, w)
		})
	}
}
