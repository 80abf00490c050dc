package holds

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

const defaultMaxHold = 4 * time.Second

// maxHoldOptions configure a client whose holds end within maxHoldEnd.
var maxHoldOptions = []holdfast.Option{holdfast.WithDefaultMaxHold(defaultMaxHold), holdfast.WithWatchdogTimeout(3 * time.Second)}

// maxHoldEnd is the maximum hold time plus the last lease.
const maxHoldEnd = defaultMaxHold + 3*time.Second

// Renewals stop at the maximum hold time, so the hold is lost at most one lease later.
func TestTheDefaultMaxHoldEndsAForgottenHold(t *testing.T) {
	fixture.ForEachAcquirer(t, func(z *fixture.Env, open fixture.Acquirer) {
		hold, err := open(z.DirectClient(maxHoldOptions...))(z.Ctx())
		z.WantError("acquire", err, nil)
		time.Sleep(defaultMaxHold)
		z.WantError("at the limit", hold.Err(), nil)
		time.Sleep(maxHoldEnd - defaultMaxHold)
		z.WantError("a lease later", hold.Err(), holdfast.ErrLost)
	})
}

// WithMaxHold replaces or removes the client's limit, and the limit does not apply to a
// fixed lease.
func TestACallOverridesTheDefaultMaxHold(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.DirectClient(maxHoldOptions...)
		unlimited := z.MustLock(c.RLock("a"), holdfast.WithMaxHold(0))
		longer := z.MustLock(c.MultiLock(c.RLock("b"), c.RLock("c")), holdfast.WithMaxHold(2*maxHoldEnd))
		fixed := z.MustLock(c.RLock("d"), holdfast.WithLease(time.Minute))
		time.Sleep(2 * maxHoldEnd)
		z.WantError("with a longer limit", longer.Err(), nil)
		time.Sleep(maxHoldEnd)
		z.WantError("after the longer limit", longer.Err(), holdfast.ErrLost)
		z.WantError("without a limit", unlimited.Err(), nil)
		z.WantError("with a fixed lease", fixed.Err(), nil)
	})
}

// A quorum hold acquires deleted members again. Those members must neither extend a hold
// beyond its limit, nor get a limit if the hold has none.
func TestAQuorumHoldRestoresItsMembersOnlyWithinTheDefaultMaxHold(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		const limit, lease = 9 * time.Second, 3 * time.Second
		clients := z.Clients(3, holdfast.WithDefaultMaxHold(limit), holdfast.WithWatchdogTimeout(lease))
		quorum := func(name string) holdfast.Lock {
			return z.Client.RedLock(clients[0].RLock(name+"0"), clients[1].RLock(name+"1"), clients[2].RLock(name+"2"))
		}
		start := time.Now()
		forgotten, unlimited := z.MustLock(quorum("a")), z.MustLock(quorum("b"), holdfast.WithMaxHold(0))
		for _, member := range []string{"0", "1"} {
			z.Exec("DEL", "a"+member, "b"+member)
			time.Sleep(4 * time.Second)
		}
		z.WantError("within the limit", forgotten.Err(), nil)
		restored, _ := holdfast.OwnerOf(z.Ctx(), z.Client.RLock("b0"))
		time.Sleep(time.Until(start.Add(limit + lease + fixture.Slack)))
		z.WantError("a lease after the limit", forgotten.Err(), holdfast.ErrLost)
		time.Sleep(limit)
		if owner, _ := holdfast.OwnerOf(z.Ctx(), z.Client.RLock("b0")); unlimited.Err() != nil || owner != restored || owner == "" {
			z.Errorf("without a limit: got %v and the owner %q, want %q to keep its member", unlimited.Err(), owner, restored)
		}
	})
}

// The leader's own hold is exempt from the limit. Holds that the leader function acquires
// are not.
func TestTheDefaultMaxHoldDoesNotEndLead(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.DirectClient(maxHoldOptions...)
		ctx, cancel := context.WithCancel(z.Context())
		z.WantError("Lead", holdfast.Lead(ctx, c.RLock("leader"), func(ctx context.Context, leader holdfast.Hold) error {
			defer cancel()
			forgotten, err := c.RLock("orders").Lock(ctx)
			z.WantError("Lock", err, nil)
			time.Sleep(3 * maxHoldEnd)
			z.WantError("the leader's hold", leader.Err(), nil)
			z.WantError("a hold that the leader forgot", forgotten.Err(), holdfast.ErrLost)
			return nil
		}), nil)
	})
}

// New returns ErrInvalidDuration for a limit that is negative, too short or too long.
func TestTheDefaultMaxHoldIsValidated(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		for _, limit := range []time.Duration{-time.Second, time.Microsecond, 1<<63 - 1} {
			_, err := holdfast.New(z.RDB, holdfast.WithDefaultMaxHold(limit))
			z.WantError(fmt.Sprint("a limit of ", limit), err, holdfast.ErrInvalidDuration)
		}
	})
}
