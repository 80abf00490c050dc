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

// here returns the file and line of its caller, in the format of a recorded call site.
func here() string {
	_, _, line, _ := runtime.Caller(1)
	return fmt.Sprint("holds/call_sites_test.go:", line)
}

// The client's key in Redis lists each hold with the line that acquired it.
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

// A client records at most callsite.PerSecond call sites per second, unless it has
// WithAllCallSites.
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

// A forgotten hold blocks a waiter until its maximum hold time. The warnings about the
// long hold and about its loss both name the line that acquired it.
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
