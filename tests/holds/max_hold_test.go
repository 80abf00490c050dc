package holds

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/callsite"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

const defaultMaxHold = 4 * time.Second

// limited are the options of a client whose holds end within maxHoldEnd.
var limited = []holdfast.Option{holdfast.WithDefaultMaxHold(defaultMaxHold), holdfast.WithWatchdogTimeout(3 * time.Second)}

const maxHoldEnd = defaultMaxHold + 3*time.Second

func TestTheDefaultMaxHoldEndsAForgottenHold(t *testing.T) {
	fixture.ForEachAcquirer(t, func(z *fixture.Env, open fixture.Acquirer) {
		hold, err := open(z.DirectClient(limited...))(z.Ctx())
		z.WantError("acquire", err, nil)
		time.Sleep(defaultMaxHold)
		z.WantError("at the limit", hold.Err(), nil)
		time.Sleep(maxHoldEnd - defaultMaxHold)
		z.WantError("a lease later", hold.Err(), holdfast.ErrLost)
	})
}

func TestACallOverridesTheDefaultMaxHold(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.DirectClient(limited...)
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

func TestTheDefaultMaxHoldDoesNotEndLead(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.DirectClient(limited...)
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

func TestTheDefaultMaxHoldIsValidated(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		for _, limit := range []time.Duration{-time.Second, time.Microsecond, 1<<63 - 1} {
			_, err := holdfast.New(z.RDB, holdfast.WithDefaultMaxHold(limit))
			z.WantError(fmt.Sprint("a limit of ", limit), err, holdfast.ErrInvalidDuration)
		}
	})
}

// here returns the site of its caller, as the library writes it.
func here() string {
	_, _, line, _ := runtime.Caller(1)
	return fmt.Sprint("holds/max_hold_test.go:", line)
}

func TestEveryWayToAcquireRecordsTheCallSite(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.DirectClient(holdfast.WithClientID("billing"), holdfast.WithWatchdogTimeout(3*time.Second))
		ctx, cancel := context.WithCancel(z.Context())
		var calls sync.WaitGroup
		var sites sync.Map
		at := func(site, name string) string { sites.Store(name, site); return name }
		work := func(ctx context.Context) error { <-ctx.Done(); return nil }
		one := holdfast.WithInitialPermits(1)
		token, _ := holdfast.GiveAway(ctx, z.MustLock(z.DirectClient().RLock("taken up")), 0)
		others := z.Clients(2)
		first := z.MustLock(c.RLock("handed off"))
		for _, acquire := range []func(){
			func() { _, _ = c.RLock(at(here(), "Lock")).Lock(ctx) },
			func() { _, _ = c.FairLock(at(here(), "TryLock")).TryLock(ctx, 0, time.Hour) },
			func() { _ = c.RLock(at(here(), "Do")).Do(ctx, work) },
			func() { _ = c.FencedLock(at(here(), "fenced")).Do(ctx, work) },
			func() { _ = c.ReadWriteLock(at(here(), "read")).ReadLock().Do(ctx, work) },
			func() { _ = c.Semaphore(at(here(), "semaphore"), one).Do(ctx, 1, work) },
			func() { _, _ = c.PermitSemaphore(at(here(), "permits"), one).TryAcquire(ctx, 1, 0, 0) },
			func() {
				_ = c.MultiLock(c.RLock(at(here(), "multi a")), c.FairLock(at(here(), "multi b"))).Do(ctx, work)
			},
			func() {
				_, _ = c.RedLock(c.RLock(at(here(), "quorum")), others[0].RLock("q1"), others[1].RLock("q2")).Lock(ctx)
			},
			func() { _, _ = c.NamedLocks().TryLock(ctx, at(here(), "named")) },
			func() { _, _ = holdfast.TakeUp(ctx, c.RLock(at(here(), "taken up")), token) },
			func() { _, _ = c.RLock(at(here(), "handed off")).Lock(ctx) },
			func() {
				_ = holdfast.Lead(ctx, c.FencedLock(at(here(), "Lead")), func(ctx context.Context, _ holdfast.Hold) error { return work(ctx) })
			},
		} {
			calls.Go(acquire)
		}
		time.Sleep(2 * redistest.RoundTrip)
		z.MustUnlock(first)
		time.Sleep(6 * time.Second)
		holds := z.RDB.HGet(z.Ctx(), "holdfast_client:billing", "holds").Val()
		for name, site := range sites.Range {
			_, entry, _ := strings.Cut(holds, fmt.Sprintf(`"lock":%q`, name))
			if entry, _, _ = strings.Cut(entry, "}"); !strings.Contains(entry, fmt.Sprintf(`"site":%q`, site)) {
				z.Errorf("%s: got %q, want the site %s", name, entry, site)
			}
		}
		cancel()
		calls.Wait()
	})
}

func TestCallSitesAreRateLimitedByDefault(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		for _, all := range []bool{false, true} {
			opts := []holdfast.Option{}
			if all {
				opts = append(opts, holdfast.WithAllCallSites())
			}
			c := z.DirectClient(opts...)
			hasSite := func(name string) bool {
				hold := z.MustLock(c.RLock(name))
				defer z.MustUnlock(hold)
				activity, _ := holding.OwnerOf(hold.(*holding.Hold)).Activity()
				return activity.Site != 0
			}
			for range callsite.PerSecond - 1 {
				_, _ = c.RLock("").Lock(z.Ctx()) // fails without a round trip
			}
			got := []bool{hasSite("last"), hasSite("beyond")}
			time.Sleep(time.Second)
			if got, want := append(got, hasSite("later")), []bool{true, all, true}; !slices.Equal(got, want) {
				z.Errorf("with all call sites %v: got %v, want %v", all, got, want)
			}
		}
	})
}

func TestWarningsNameTheCallSite(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		var log fixture.Log
		c := v.NewLink(holdfast.WithLogger(log.Logger()), holdfast.WithClientInfo("billing"), holdfast.WithDefaultMaxHold(61*time.Minute)).Client
		var site string
		at := func(s string) string { site = s; return "orders" }
		if _, err := c.RLock(at(here())).Lock(v.Context()); err != nil {
			v.Fatal(err)
		}
		if err := c.RLock("orders").Do(context.Background(), func(context.Context) error { return nil }); err != nil {
			v.Fatal(err)
		}
		for _, message := range []string{"holdfast: lock held for a long time while others are waiting", "holdfast: hold lost"} {
			if lines := log.Lines(v, message); len(lines) != 1 || lines[0]["site"] != site {
				v.Errorf("%s: got %v, want one line with the site %s", message, lines, site)
			}
		}
	})
}
