package quorum_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// These tests check that a quorum lock runs at the pace of its fastest majority.

func openMultiOfQuorum(p groups.Process) holdfast.Lock { return p[0].MultiLock(groups.OpenQuorum(p)) }

// A turn takes 10 ms of work and up to three round trips to the majority.
func TestContendersInDifferentZonesTakeTurns(t *testing.T) {
	t.Parallel()
	three := equidistantZones(3, 2*ms)
	for name, c := range map[string]struct {
		zones     []zone
		slowdown  time.Duration // of the first server, while the callers are waiting
		open      func(groups.Process) holdfast.Lock
		perSecond float64
	}{
		"one zone":               {equidistantZones(1, 2*ms), 0, groups.OpenQuorum, 75},
		"two zones":              {equidistantZones(2, 2*ms), 0, groups.OpenQuorum, 57},
		"three zones":            {three, 0, groups.OpenQuorum, 57},
		"four zones":             {equidistantZones(4, 2*ms), 30 * ms, groups.OpenQuorum, 57},
		"a slow server":          {three, 30 * ms, groups.OpenQuorum, 57},
		"a very slow server":     {three, 300 * ms, groups.OpenQuorum, 57},
		"in a multi lock":        {three, 30 * ms, openMultiOfQuorum, 57},
		"slow for only two":      {three, 4 * ms, groups.OpenQuorum, 50},
		"the first zone distant": {[]zone{{0, 20 * ms, 20 * ms}, {20 * ms, 0, 2 * ms}, {20 * ms, 2 * ms, 0}}, 0, groups.OpenQuorum, 28},
		"the last zone distant":  {[]zone{{0, 2 * ms, 20 * ms}, {2 * ms, 0, 20 * ms}, {20 * ms, 20 * ms, 0}}, 0, groups.OpenQuorum, 28},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			if name != "a slow server" && name != "the first zone distant" {
				redistest.Long(t)
			}
			f := newLoadFixture(t, len(c.zones), redistest.RoundTrip)
			defer f.Stop()
			var processes []groups.Process
			for _, z := range c.zones {
				processes = append(processes, f.connect(f.newProcessIn(z)), f.connect(f.newProcessIn(z)))
			}
			var loops []*groups.Loop
			for _, p := range processes {
				loops = append(loops, f.KeepBusy(c.open(p), 10*ms))
			}
			time.Sleep(200 * ms)
			f.Servers[0].SetRoundTrip(redistest.RoundTrip + c.slowdown)
			time.Sleep(min(30*c.slowdown, 4*time.Second))
			f.Servers = nil // counting the slow server's requests would prolong the period
			got := f.Measure(1500*ms, loops)
			if got.PerSecond < c.perSecond || got.LeastShare < 0.6 {
				t.Errorf("got %+v, want %v a second and 0.6 of an even share", got, c.perSecond)
			}
		})
	}
}

// The first server is slow for all processes but one, which keeps a turn there while it waits with
// the others at the second. If it went first, it would get several times its share.
func TestACallerThatPassesTwoGatesOvertakesNoWaiters(t *testing.T) {
	redistest.QuickRows(t, "near_all_servers")
	t.Parallel()
	for name, c := range map[string]struct {
		zone   zone
		stalls bool
	}{
		"near all servers":       {zone{2 * ms, 2 * ms, 2 * ms}, false},
		"distant, after a stall": {zone{0, 20 * ms, 20 * ms}, true},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			f := newLoadFixture(t, 3, redistest.RoundTrip)
			defer f.Stop()
			processes := []groups.Process{f.connect(f.newProcessIn(c.zone))}
			for range 12 {
				processes = append(processes, f.connect(f.newProcessIn(zone{20 * ms, 0, 2 * ms})))
			}
			if c.stalls {
				f.stallFirstGate(processes[0], processes[1])
			}
			var loops []*groups.Loop
			for _, p := range processes {
				loops = append(loops, f.KeepBusy(groups.OpenQuorum(p), 10*ms))
			}
			time.Sleep(time.Second)
			even := 2 * f.Measure(2*time.Second, loops).PerSecond / float64(len(loops))
			if got := float64(loops[0].Calls.Load()); got > 1.6*even {
				t.Errorf("got %v turns for that caller, want about %.0f", got, even)
			}
		})
	}
}

// The deployment is the same, and the near process has one caller. The first server pauses once,
// which fails that caller's probe.
func TestAStallTakesNoShareFromAZone(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLoadFixture(t, 3, redistest.RoundTrip)
		defer f.Stop()
		processes := []groups.Process{f.connect(f.newProcessIn(zone{2 * ms, 2 * ms, 2 * ms}))}
		for range 12 {
			processes = append(processes, f.connect(f.newProcessIn(zone{20 * ms, 0, 2 * ms})))
		}
		var loops []*groups.Loop
		for _, p := range processes {
			loops = append(loops, f.Repeat(0, func(ctx context.Context) error {
				for groups.OpenQuorum(p).Do(ctx, f.Work(10*ms, "orders"), holdfast.WithWait(280*ms)) != nil && ctx.Err() == nil {
				}
				return nil
			}))
		}
		time.Sleep(time.Second)
		groups.WantErr(t, "Pause", f.Servers[0].Pause(), nil)
		time.Sleep(300 * ms)
		groups.WantErr(t, "Resume", f.Servers[0].Resume(), nil)
		time.Sleep(time.Second)
		even := 2 * f.Measure(2*time.Second, loops).PerSecond / float64(len(loops))
		if got := float64(loops[0].Calls.Load()); got > 2*even {
			t.Errorf("got %v turns for the near caller, want about %.0f", got, even)
		}
	})
}

func TestASlowServerDelaysNoCallWithoutContention(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLoadFixture(t, 3, ms)
		p := f.connect(f.newProcessIn(zone{150 * ms, 0, 0}))
		var articles []holdfast.Lock
		for i := range 5 {
			articles = append(articles, p.Quorum(fmt.Sprint("article ", i)))
		}
		for _, l := range []holdfast.Lock{groups.OpenQuorum(p), p[0].MultiLock(articles...)} {
			for _, work := range []time.Duration{0, time.Second} { // the slow member joins, or not
				start := time.Now()
				outer := groups.MustLock(t, l)
				time.Sleep(work)
				inner, err := l.Lock(outer.Context(t.Context()))
				if err != nil || inner.Count() != 2 {
					t.Fatalf("reentry: got %v, %v, want a hold count of 2", inner, err)
				}
				_, err = l.TryLock(t.Context(), 0, 0)
				groups.WantErr(t, "TryLock", err, holdfast.ErrNotAcquired)
				for _, query := range []func(context.Context) (bool, error){l.IsLocked, l.IsHeld} {
					if got, err := query(inner.Context(t.Context())); !got || err != nil {
						t.Errorf("a query got %v, %v, want true", got, err)
					}
				}
				groups.WantErr(t, "Extend", outer.Extend(t.Context(), time.Minute), nil)
				groups.MustUnlock(t, inner)
				groups.MustUnlock(t, outer)
				if took := time.Since(start) - work; took > 30*ms {
					t.Errorf("%s with %v of work: got %v, want at most 30ms", l.Name(), work, took)
				}
				time.Sleep(2 * time.Second)
				groups.AwaitEmpty(t, f.Servers...)
			}
		}
	})
}

// The first server is slow for two of the three zones. At its pace, polling callers would
// complete about 25 calls a second, and the others about 37.
func TestContendersWithoutAQueueOutpaceASlowServer(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for name, c := range map[string]struct {
		opts []holdfast.LockOption
		want float64
	}{
		"polling":     {[]holdfast.LockOption{holdfast.WithPolling(fixture.ConstantBackoff)}, 30},
		"minimal ACL": {nil, 52},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			f := newLoadFixture(t, 3, ms/5)
			defer f.Stop()
			for _, s := range f.Servers {
				s.Do(t.Context(), "ACL", "SETUSER", "default", "-@sortedset")
			}
			var loops []*groups.Loop
			for _, z := range slices.Repeat([]zone{{0, 20 * ms, 20 * ms}, {20 * ms, 0, 2 * ms}, {20 * ms, 2 * ms, 0}}, 2) {
				p := f.connect(f.newProcessIn(z))
				l := p[0].RedLock(p[0].RLock("orders", c.opts...), p[1].RLock("orders", c.opts...), p[2].RLock("orders", c.opts...))
				loops = append(loops, f.KeepBusy(l, 10*ms))
			}
			if got := f.Measure(10*time.Second, loops).PerSecond; got < c.want {
				t.Errorf("got %v calls a second, want at least %v", got, c.want)
			}
		})
	}
}

func TestADistantMajorityGrantsASingleAttempt(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		distance, lease time.Duration
		connected       bool
		want            error
	}{
		{120 * ms, 2 * time.Second, false, nil},
		{120 * ms, 300 * ms, true, nil},
		{700 * ms, 0, true, nil},
		{120 * ms, 110 * ms, true, holdfast.ErrUnavailable},
	} {
		redistest.RunVirtual(t, fmt.Sprint(c), func(t *testing.T) {
			f := newLoadFixture(t, 3, ms)
			p := f.newProcessIn(zone{0, c.distance, c.distance})
			if c.connected {
				f.connect(p)
			}
			start := time.Now()
			h, err := groups.OpenQuorum(p).TryLock(t.Context(), 0, c.lease)
			if groups.WantErr(t, "TryLock", err, c.want); err == nil && c.lease > 0 && c.connected {
				<-h.Done()
				if got := time.Since(start); got >= c.lease {
					t.Errorf("got a hold that was trusted for %v, want less than its lease", got)
				}
			}
		})
	}
}

// The distant server replies after the 100 ms that a short lease normally allows.
func TestADistantServerJoinsAHoldWithAShortLease(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLoadFixture(t, 3, ms)
		p := f.connect(f.newProcessIn(zone{0, 0, 120 * ms}))
		h := groups.MustLock(t, groups.OpenQuorum(p), holdfast.WithLease(2*time.Second))
		time.Sleep(time.Second)
		if got := groups.CountKeys(t, f.Servers[2], "orders"); got != 1 {
			t.Errorf("got %d keys on the distant server, want 1", got)
		}
		groups.MustUnlock(t, h)
	})
}
