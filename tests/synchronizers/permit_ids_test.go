package synchronizers

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Release returns the permits once: their holder reports ErrLost, and a second Release
// returns ErrNotHeld. It rejects malformed IDs, and succeeds even if its first reply is
// lost. SetPermits afterwards makes all of the new permits free.
func TestAnotherClientCanReleasePermitsByID(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
		licenses, others := z.Client.PermitSemaphore("licenses", holdfast.WithInitialPermits(3)), z.DirectClient().PermitSemaphore("licenses")
		h, err := licenses.Acquire(z.Ctx(), 2)
		z.WantError("Acquire", err, nil)
		z.WantError("Release", others.Release(z.Ctx(), h.Owner()), nil)
		z.WantError("a second Release", others.Release(z.Ctx(), h.Owner()), holdfast.ErrNotHeld)
		z.Await(fixture.ShortLease, "the holder detects the loss", h.Done())
		z.WantError("Err", h.Err(), holdfast.ErrLost)
		z.WantError("Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
		for _, ids := range [][]string{{}, {""}, {"x"}, {h.Owner() + ",x"}, {h.Owner()[:31]}} {
			if err := others.Release(z.Ctx(), ids...); err == nil || errors.Is(err, holdfast.ErrNotHeld) {
				t.Errorf("Release(%q): got %v, want the ID to be rejected as malformed", ids, err)
			}
		}
		z.WantError("SetPermits", licenses.SetPermits(z.Ctx(), 7), nil)
		wantPermits(z, others, 7, 0)
		z.Proxy.OnNew("EVALSHA", faultproxy.DropReply) // the duplicate returns the first send's result
		h, err = others.Acquire(z.Ctx(), 1)
		z.WantError("Acquire", err, nil)
		z.WantError("Release whose reply is lost", licenses.Release(z.Ctx(), h.Owner()), nil)
	})
}

// An ACL denies INCRBY, so Release fails. It must leave no receipt, the key that records
// a completed operation, which would make a duplicate of the Release report success.
func TestARefusedReleaseLeavesNoReceipt(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		h, err := z.Client.PermitSemaphore("orders", holdfast.WithInitialPermits(3)).Acquire(z.Ctx(), 1)
		z.WantError("Acquire", err, nil)
		limited := clientWithout(z, "incrby")
		z.WantRefusal("Release", limited.PermitSemaphore("orders").Release(z.Ctx(), h.Owner()))
		if left := z.Server.Do(z.Ctx(), "KEYS", "holdfast_done:*").Val().([]any); len(left) > 0 {
			t.Errorf("got the receipt %v, want none", left)
		}
	})
}

// Release gets one live permit, and one that has expired but was not reclaimed yet. It
// returns ErrNotHeld for "1 of 2", even if a send is lost and repeated. Afterwards all
// permits are free, and none was returned twice.
func TestReleaseOfAnExpiredPermitReturnsErrNotHeld(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		licenses := z.Client.PermitSemaphore("orders", holdfast.WithInitialPermits(3))
		live, err := licenses.Acquire(z.Ctx(), 1)
		z.WantError("Acquire", err, nil)
		closed := z.DirectClient()
		expired, err := closed.PermitSemaphore("orders").TryAcquire(z.Ctx(), 1, 0, fixture.ShortLease)
		z.WantError("TryAcquire", err, nil)
		_ = closed.Close()
		time.Sleep(fixture.ShortLease + fixture.Slack)

		z.InjectFault(d)
		err = licenses.Release(z.Ctx(), expired.Owner(), live.Owner())
		z.WantError("Release", err, holdfast.ErrNotHeld)
		z.WantRefusal("Release", err, "1 of 2")
		wantPermits(z, licenses, 3, 0)
	})
}

// Release accepts at most 1000 IDs, whether they are separate arguments or joined by
// commas.
func TestReleaseHasTheLimitOfAcquire(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		licenses := z.Client.PermitSemaphore("orders", holdfast.WithInitialPermits(1000))
		h, err := licenses.Acquire(z.Ctx(), 1000)
		z.WantError("Acquire", err, nil)
		tooMany := h.Owner() + "," + strings.Repeat("0", 32)
		ids := strings.Split(tooMany, ",")
		const limit = "the number of permits must be between 1 and 1000, got 1001"
		z.WantRefusal("separate ids", licenses.Release(z.Ctx(), ids...), limit)
		z.WantRefusal("joined ids", licenses.Release(z.Ctx(), tooMany), limit)
		z.WantError("1000 ids", licenses.Release(z.Ctx(), ids[:1000]...), nil)
	})
}

// Redisson creates the semaphore with a TTL, which the set of permit IDs inherits. Its
// addPermits then removes the TTL from the counter only. The held permit must outlive the
// TTL of that set.
func TestAHoldSurvivesWhenRedissonRemovesTheSemaphoresTTL(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
		licenses := z.Client.PermitSemaphore("orders")
		z.Exec("SET", "orders", 3, "PX", 1500)
		h, err := licenses.Acquire(z.Ctx(), 1)
		z.WantError("Acquire", err, nil)
		z.Exec("SET", "orders", 3)  // what addPermits(1) writes
		time.Sleep(2 * time.Second) // longer than the original TTL
		z.WantError("Err", h.Err(), nil)
		z.MustUnlock(h)
		wantPermits(z, licenses, 4, 0)
	})
}
