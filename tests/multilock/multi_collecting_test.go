package multilock_test

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// A collectingFixture has a call of a multi lock that keeps "a" while it waits for the fair
// lock "b". A queue of short holds keeps "b" changing hands for about collectingFor.
type collectingFixture struct {
	*loadFixture
	server *redistest.Server
	proxy  *faultproxy.Proxy
	client *holdfast.Client // the multi lock's, through the proxy
	call   *fixture.Waiter
}

const collectingFor = 2 * time.Second

func startCollecting(t *testing.T, ctx context.Context, opts ...holdfast.AcquireOption) *collectingFixture {
	f := &collectingFixture{loadFixture: newLoadFixture(t, 1, ms)}
	f.server = f.Servers[0]
	f.proxy = faultproxy.New(t, f.server.Addr(), 1)
	f.client = groups.NewClient(t, f.proxy.Addr())
	other := f.NewProcess()[0]
	held := groups.MustLock(t, other.RLock("a"))
	f.call = fixture.StartWaiter(ctx, f.client.MultiLock(f.client.RLock("a"), f.client.FairLock("b")), opts...)
	time.Sleep(400 * ms)
	for range collectingFor / (50 * ms) {
		f.Callers.Go(func() {
			groups.WantErr(t, "a caller of b", other.FairLock("b").Do(t.Context(), func(context.Context) error {
				time.Sleep(50 * ms)
				return nil
			}), nil)
		})
	}
	time.Sleep(20 * ms)
	groups.MustUnlock(t, held)
	time.Sleep(200 * ms)
	if groups.CountKeys(t, f.server, "a") != 1 {
		t.Fatal(`got "a" free, want the multi lock to keep it`)
	}
	return f
}

// mustAcquire waits for the call and returns its hold.
func (f *collectingFixture) mustAcquire() holdfast.Hold {
	f.Helper()
	redistest.Await(f.T, 3*collectingFor, "the multi lock acquires", f.call.Done)
	if f.call.Err != nil {
		f.Fatalf("Lock: got %v, want nil", f.call.Err)
	}
	return f.call.Hold
}

func (f *collectingFixture) ownerOf(key string) string {
	owners, _ := f.server.Do(f.Context(), "HKEYS", key).StringSlice()
	return append(owners, "")[0]
}

// wantLockedFor checks that both members are locked until shortly before d has passed, and
// free shortly afterwards.
func (f *collectingFixture) wantLockedFor(d time.Duration) {
	f.Helper()
	time.Sleep(d - 20*ms)
	if n := groups.CountKeys(f.T, f.server, "a", "b"); n != 2 {
		f.Errorf("before %v: got %d members, want 2", d, n)
	}
	time.Sleep(40 * ms)
	if n := groups.CountKeys(f.T, f.server, "a", "b"); n != 0 {
		f.Errorf("after %v: got %d members, want 0", d, n)
	}
}

// A minimum hold time must not keep a member that the caller never had.
func TestACallThatEndsWhileItCollectsReleasesItsMembers(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]error{"timeout": holdfast.ErrNotAcquired, "cancel": context.Canceled, "close": holdfast.ErrClosed} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			f := startCollecting(t, ctx, holdfast.WithWait(time.Second), holdfast.WithMinHold(time.Minute))
			defer f.Stop()
			switch name {
			case "cancel":
				cancel()
			case "close":
				groups.WantErr(t, "Close", f.client.Close(), nil)
			}
			<-f.call.Done
			groups.WantErr(t, "Lock", f.call.Err, want)
			if groups.CountKeys(t, f.server, "a") != 0 {
				t.Error(`got "a" locked when the call returned, want it free`)
			}
			f.Stop()
			groups.AwaitEmpty(t, f.server)
		})
	}
}

func TestALostReplyWhileCollectingLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := startCollecting(t, t.Context(), holdfast.WithWait(collectingFor+time.Second))
		defer f.Stop()
		open := make(chan struct{})
		f.proxy.Decide(func(cmd faultproxy.Command) faultproxy.Decision {
			if cmd.Runs("fairlock.acquire") {
				return faultproxy.Gate(open)
			}
			return faultproxy.Pass
		})
		<-f.call.Done
		if close(open); f.call.Err == nil {
			t.Fatal("Lock: got a hold, want an error")
		}
		groups.AwaitEmpty(t, f.server)
	})
}

// Neither a renewal nor a notification reveals the loss before the last member is acquired.
func TestAMemberThatIsLostWhileOthersAreCollectedIsAcquiredAgain(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := startCollecting(t, t.Context())
		defer f.Stop()
		f.server.Do(t.Context(), "DEL", "a")
		h := f.mustAcquire()
		if got := f.ownerOf("a"); got != h.Owner() {
			t.Errorf(`owner of "a": got %q, want %q`, got, h.Owner())
		}
		groups.MustUnlock(t, h)
		groups.AwaitEmpty(t, f.server)
	})
}

// The lease is much shorter than the collection, so the first member has to be renewed.
func TestAFixedLeaseCountsFromTheEndOfTheCollection(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := startCollecting(t, t.Context(), holdfast.WithLease(450*ms))
		defer f.Stop()
		kept := f.ownerOf("a")
		h := f.mustAcquire()
		if h.Owner() != kept {
			t.Errorf(`owner of "a": got %q, want it to remain %q`, h.Owner(), kept)
		}
		f.wantLockedFor(450 * ms)
		groups.WantErr(t, "the hold", h.Err(), holdfast.ErrLost)
	})
}

func TestAMinimumHoldTimeCountsFromTheEndOfTheCollection(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*collectingFixture, holdfast.Hold){
		"Unlock": func(f *collectingFixture, h holdfast.Hold) { groups.MustUnlock(f.T, h) },
		"Close":  func(f *collectingFixture, _ holdfast.Hold) { _ = f.client.Close() },
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			f := startCollecting(t, t.Context(), holdfast.WithMinHold(time.Minute))
			defer f.Stop()
			end(f, f.mustAcquire())
			f.wantLockedFor(time.Minute)
		})
	}
}

// The first member's renewal is due 10 s after it was acquired. That is within the maximum
// hold time only if the latter began 2 s later, with the hold.
func TestAMaximumHoldTimeCountsFromTheEndOfTheCollection(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := startCollecting(t, t.Context(), holdfast.WithMaxHold(9*time.Second))
		defer f.Stop()
		h := f.mustAcquire()
		time.Sleep(9 * time.Second)
		if ttl, _ := f.server.Do(t.Context(), "TTL", "a").Int(); ttl < 25 {
			t.Errorf(`TTL of "a": got %d s, want it renewed`, ttl)
		}
		time.Sleep(30 * time.Second)
		groups.WantErr(t, "the hold", h.Err(), holdfast.ErrLost)
	})
}
