package holds

import (
	"context"
	"math"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// tokenOf returns the fencing token of h, and checks that FencedLock.Token and
// FencingToken agree on it.
func tokenOf(z *fixture.Env, l *holdfast.FencedLock, h holdfast.Hold) int64 {
	z.Helper()
	ctx := h.Context(z.Ctx())
	token, ok := l.Token(ctx)
	other, found := holdfast.FencingToken(ctx)
	if !ok || !found || token != other || token < 1 {
		z.Errorf("Token and FencingToken: got %d, %v and %d, %v, want the same positive token", token, ok, other, found)
	}
	return token
}

// Two clients acquire alternately. Every acquire and transfer gets a larger token, also
// after Redis has lost the counter or the counter is ahead of its clock. A re-entry keeps
// the token, and a hold's context still has it after Unlock. LastToken returns the token
// of each acquire, and 0 before the first.
func TestFencingTokensIncreaseWithEveryNewOwner(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		own, other := z.Client.FencedLock("orders"), z.DirectClient().FencedLock("orders")
		if last, err := own.LastToken(z.Ctx()); last != 0 || err != nil {
			z.Errorf("LastToken before the first acquire: got %d, %v, want 0", last, err)
		}
		var last int64
		for i := range 40 {
			l := own
			if i%2 == 1 {
				l = other
			}
			h := z.MustLock(l)
			token := tokenOf(z, l, h)
			if token <= last {
				z.Fatalf("got token %d, want more than %d", token, last)
			}
			last = token
			if stored, err := own.LastToken(z.Ctx()); stored != last || err != nil {
				z.Errorf("LastToken: got %d, %v, want %d", stored, err, last)
			}
			inner, err := l.Lock(h.Context(z.Ctx()))
			z.WantError("re-entry", err, nil)
			if again := tokenOf(z, l, inner); again != token {
				z.Errorf("re-entry: got token %d, want %d", again, token)
			}
			z.MustUnlock(inner)
			if i%4 == 3 {
				l = own
				transfer := mustGiveAway(z, h, 0)
				h = mustTakeUp(z, own, transfer)
				if taken := tokenOf(z, own, h); taken <= last {
					z.Fatalf("TakeUp: got token %d, want more than %d", taken, last)
				} else {
					last = taken
				}
			}
			ctx := context.WithoutCancel(h.Context(z.Ctx()))
			z.MustUnlock(h)
			if late, ok := l.Token(ctx); late != last || !ok {
				z.Errorf("after Unlock: got token %d %v, want %d", late, ok, last)
			}
			switch i {
			case 10:
				z.Exec("FLUSHALL")
			case 20:
				z.Exec("DEL", "redisson_lock_token:{orders}")
			case 30:
				z.Exec("SET", "redisson_lock_token:{orders}", last+1_000_000_000) // as if the clock had jumped back
				last += 1_000_000_000
			}
		}
	})
}

// Tokens are exact above 2^53. A retry after a lost reply returns the same token, even
// if it is the largest one.
func TestLargeFencingTokensAreExact(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		l := z.Client.FencedLock("orders")
		for _, last := range []int64{1 << 53, 1_800_000_000_000_000_000, math.MaxInt64 - 3} {
			z.Exec("SET", keys.Token("orders"), last)
			wantNext := func(h holdfast.Hold) holdfast.Hold {
				z.Helper()
				last++
				if got := tokenOf(z, l, h); got != last {
					z.Errorf("got token %d, want %d", got, last)
				}
				return h
			}
			z.MustUnlock(wantNext(z.MustLock(z.Client.MultiLock(l, z.Client.RLock("stock")))))
			z.InjectFault(d)
			transfer := mustGiveAway(z, wantNext(z.MustLock(l)), 0)
			z.InjectFault(d)
			z.MustUnlock(wantNext(mustTakeUp(z, l, transfer)))
		}
	})
}

// LastToken returns every int64 unchanged, although Lua numbers are exact only up to
// 2^53.
func TestLastTokenIsExact(t *testing.T) {
	t.Parallel()
	redistest.OnEachBackend(t, func(t *testing.T, rdb *redis.Client) {
		z := &fixture.Env{T: t}
		l := z.NewClient(rdb).FencedLock("orders")
		for _, want := range []int64{math.MinInt64, 0, 1, 1<<53 + 1, math.MaxInt64} {
			rdb.Set(z.Ctx(), keys.Token("orders"), want, 0)
			if got, err := l.LastToken(z.Ctx()); got != want || err != nil {
				t.Errorf("got %d, %v, want %d", got, err, want)
			}
		}
	})
}

// If the stored token is not an integer or cannot be incremented, an acquire fails, locks
// nothing and leaves the stored value unchanged.
func TestAnInvalidStoredFencingTokenFailsTheAcquire(t *testing.T) {
	t.Parallel()
	redistest.OnEachBackend(t, func(t *testing.T, rdb *redis.Client) {
		z := &fixture.Env{T: t}
		c := z.NewClient(rdb)
		fenced := c.FencedLock("orders")
		wantRejected := func(stored, want string) {
			rdb.FlushAll(z.Ctx())
			rdb.Set(z.Ctx(), keys.Token("orders"), stored, 0)
			for _, l := range []holdfast.Lock{fenced, c.MultiLock(c.RLock("a"), fenced)} {
				_, err := l.TryLock(z.Ctx(), 0, 0)
				z.WantRefusal(stored, err, want)
			}
			redistest.Eventually(t, fixture.Slack, "nothing is locked", func() bool {
				return rdb.Exists(z.Ctx(), "a", "orders").Val() == 0
			})
			if got := rdb.Get(z.Ctx(), keys.Token("orders")).Val(); got != stored {
				t.Errorf("got stored token %q, want %q", got, stored)
			}
		}
		wantRejected("9223372036854775807", "would overflow the token")
		for _, stored := range []string{
			"", "abc", "1.5", "1e18", "0x10", "nan", "inf", " 7", "+7", "007", "-0",
			"9223372036854775808", "10000000000000000000", "-9223372036854775809",
		} {
			wantRejected(stored, "token is not an integer")
			_, err := fenced.LastToken(z.Ctx())
			z.WantRefusal("LastToken of "+stored, err, "token is not an integer")
		}
	})
}

// FencingToken returns a token only if the context has holds of exactly one fenced lock.
// FencedLock.Token selects the token of its own lock among several.
func TestFencingTokenRequiresExactlyOneFencedLockInTheContext(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		orders, stock := z.Client.FencedLock("orders"), z.Client.FencedLock("stock")
		wantToken := func(what string, ctx context.Context, want bool) {
			z.Helper()
			if token, ok := holdfast.FencingToken(ctx); ok != want || ok != (token > 0) {
				z.Errorf("%s: got %d, %v, want %v", what, token, ok, want)
			}
		}
		wantToken("nil", nil, false) //nolint:staticcheck // a nil context must not panic
		wantToken("no hold", z.Ctx(), false)
		plain := z.MustLock(z.Client.RLock("users"))
		wantToken("a plain lock", plain.Context(z.Ctx()), false)
		first := z.MustLock(orders)
		ctx := first.Context(plain.Context(z.Ctx()))
		wantToken("a fenced lock inside a plain one", ctx, true)
		if _, ok := stock.Token(ctx); ok {
			z.Error("Token of a lock that is not held: got a token, want none")
		}
		second := z.MustLock(stock)
		wantToken("two fenced locks", second.Context(ctx), false)
		if one, ok := orders.Token(second.Context(ctx)); !ok || one != tokenOf(z, orders, first) {
			z.Errorf("Token of one of two locks: got %d, %v, want the token of its hold", one, ok)
		}
		z.MustUnlock(first)
		next, err := orders.Lock(context.WithoutCancel(ctx))
		z.WantError("Lock with the context of a hold that has ended", err, nil)
		wantToken("the same lock acquired again", next.Context(context.WithoutCancel(ctx)), true)
		if got, _ := holdfast.FencingToken(next.Context(context.WithoutCancel(ctx))); got != tokenOf(z, orders, next) {
			z.Errorf("the same lock acquired again: got token %d, want %d", got, tokenOf(z, orders, next))
		}
		z.MustUnlock(next)
		z.MustUnlock(second)

		multi := z.MustLock(z.Client.MultiLock(orders, z.Client.RLock("users-2")))
		wantToken("a multi lock with one fenced member", multi.Context(z.Ctx()), true)
		if _, ok := orders.Token(multi.Context(z.Ctx())); !ok {
			z.Error("Token of a multi lock's member: got none, want one")
		}
		z.MustUnlock(multi)
		multi = z.MustLock(z.Client.MultiLock(orders, stock))
		wantToken("a multi lock with two fenced members", multi.Context(z.Ctx()), false)
		z.MustUnlock(multi)
		z.MustUnlock(plain)
	})
}

// The request or the reply of each acquire is lost once. The hold still has the token
// that Redis has stored, and tokens increase.
func TestARetriedFencedAcquireReturnsTheStoredToken(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		l := z.Client.FencedLock("orders")
		var last int64
		for range 3 {
			z.InjectFault(d)
			h := z.MustLock(l)
			token := tokenOf(z, l, h)
			if stored, err := l.LastToken(z.Ctx()); stored != token || err != nil {
				z.Errorf("LastToken: got %d, %v, want %d", stored, err, token)
			}
			if token <= last {
				z.Errorf("got token %d, want more than %d", token, last)
			}
			last = token
			z.MustUnlock(h)
		}
	})
}

// WithTokenRetention lets the counter of an unused lock expire. The next token is still
// larger than the last one.
func TestFencingTokensIncreaseAfterTheCounterHasExpired(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		l := z.Client.FencedLock("orders", holdfast.WithTokenRetention(fixture.Slack))
		h := z.MustLock(l)
		first := tokenOf(z, l, h)
		z.MustUnlock(h)
		redistest.Eventually(z, fixture.Timeout, "the counter has expired", func() bool { return !z.Exists("redisson_lock_token:{orders}") })
		h = z.MustLock(l)
		if second := tokenOf(z, l, h); second <= first {
			z.Errorf("got token %d, want more than %d", second, first)
		}
		z.MustUnlock(h)
	})
}

// A holder pauses until its lease has expired. The resource rejects its next write,
// because it has already seen the next holder's larger token.
func TestAFencingTokenLetsAResourceRejectALateWrite(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		l, seen := z.Client.FencedLock("orders"), int64(0)
		write := func(ctx context.Context) bool {
			token, ok := holdfast.FencingToken(ctx)
			if !ok || token < seen {
				return false
			}
			seen = token
			return true
		}
		h := z.MustLock(l, holdfast.WithLease(fixture.ShortLease))
		ctx := h.Context(z.Ctx())
		if !write(ctx) {
			z.Error("the first holder's write was rejected, want it accepted")
		}
		time.Sleep(fixture.ShortLease) // the holder is paused
		next := z.MustLock(z.DirectClient().FencedLock("orders"))
		if !write(next.Context(z.Ctx())) {
			z.Error("the next holder's write was rejected, want it accepted")
		}
		if write(ctx) {
			z.Error("the late write was accepted, want it rejected")
		}
		z.MustUnlock(next)
	})
}
