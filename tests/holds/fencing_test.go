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

// token is that of a hold, as both ways to ask tell it.
func tokenOf(z *fixture.Env, l *holdfast.FencedLock, h holdfast.Hold) int64 {
	z.Helper()
	ctx := h.Context(z.Ctx())
	token, ok := l.Token(ctx)
	other, found := holdfast.FencingToken(ctx)
	if !ok || !found || token != other || token < 1 {
		z.Errorf("got token %d %v and %d %v", token, ok, other, found)
	}
	return token
}

func TestFencingTokensGrow(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		mine, theirs := z.Client.FencedLock("orders"), z.DirectClient().FencedLock("orders")
		if last, err := mine.LastToken(z.Ctx()); last != 0 || err != nil {
			z.Errorf("LastToken before the first: got %d %v", last, err)
		}
		var last int64
		for i := range 40 {
			l := mine
			if i%2 == 1 {
				l = theirs
			}
			h := z.MustLock(l)
			token := tokenOf(z, l, h)
			if token <= last {
				z.Fatalf("token %d after %d", token, last)
			}
			last = token
			if asked, err := mine.LastToken(z.Ctx()); asked != last || err != nil {
				z.Errorf("LastToken: got %d %v, want %d", asked, err, last)
			}
			inner, err := l.Lock(h.Context(z.Ctx()))
			z.WantError("re-entry", err, nil)
			if again := tokenOf(z, l, inner); again != token {
				z.Errorf("re-entered: got token %d, want %d", again, token)
			}
			z.MustUnlock(inner)
			if i%4 == 3 {
				l = mine
				text := mustGiveAway(z, h, 0)
				h = mustTakeUp(z, mine, text)
				if taken := tokenOf(z, mine, h); taken <= last {
					z.Fatalf("taken up: token %d after %d", taken, last)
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
				z.Exec("SET", "redisson_lock_token:{orders}", last+1_000_000_000) // a clock that went back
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

func TestUnusableFencingTokenLocksNothing(t *testing.T) {
	t.Parallel()
	redistest.OnEachBackend(t, func(t *testing.T, rdb *redis.Client) {
		z := &fixture.Env{T: t}
		c := z.NewClient(rdb)
		fenced := c.FencedLock("orders")
		refused := func(stored, want string) {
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
		refused("9223372036854775807", "would overflow the token")
		for _, stored := range []string{
			"", "abc", "1.5", "1e18", "0x10", "nan", "inf", " 7", "+7", "007", "-0",
			"9223372036854775808", "10000000000000000000", "-9223372036854775809",
		} {
			refused(stored, "token is not an integer")
			_, err := fenced.LastToken(z.Ctx())
			z.WantRefusal("LastToken of "+stored, err, "token is not an integer")
		}
	})
}

func TestFencingTokenOfAContext(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		orders, stock := z.Client.FencedLock("orders"), z.Client.FencedLock("stock")
		says := func(what string, ctx context.Context, want bool) {
			z.Helper()
			if token, ok := holdfast.FencingToken(ctx); ok != want || ok != (token > 0) {
				z.Errorf("%s: got %d %v, want %v", what, token, ok, want)
			}
		}
		says("nil", nil, false) //nolint:staticcheck // what users do
		says("no hold", z.Ctx(), false)
		plain := z.MustLock(z.Client.RLock("users"))
		says("a plain lock", plain.Context(z.Ctx()), false)
		first := z.MustLock(orders)
		ctx := first.Context(plain.Context(z.Ctx()))
		says("a fenced lock inside of a plain one", ctx, true)
		if _, ok := stock.Token(ctx); ok {
			z.Error("the token of a lock that is not held")
		}
		second := z.MustLock(stock)
		says("two", second.Context(ctx), false)
		if one, ok := orders.Token(second.Context(ctx)); !ok || one != tokenOf(z, orders, first) {
			z.Errorf("the token of one of two: got %d %v", one, ok)
		}
		z.MustUnlock(first)
		next, err := orders.Lock(context.WithoutCancel(ctx))
		z.WantError("Lock with the context of a hold that has ended", err, nil)
		says("the same lock anew", next.Context(context.WithoutCancel(ctx)), true)
		if got, _ := holdfast.FencingToken(next.Context(context.WithoutCancel(ctx))); got != tokenOf(z, orders, next) {
			z.Errorf("the same lock anew: got token %d, want %d", got, tokenOf(z, orders, next))
		}
		z.MustUnlock(next)
		z.MustUnlock(second)

		multi := z.MustLock(z.Client.MultiLock(orders, z.Client.RLock("users-2")))
		says("a multi lock with one", multi.Context(z.Ctx()), true)
		if _, ok := orders.Token(multi.Context(z.Ctx())); !ok {
			z.Error("no token of a multi lock's member")
		}
		z.MustUnlock(multi)
		multi = z.MustLock(z.Client.MultiLock(orders, stock))
		says("a multi lock with two", multi.Context(z.Ctx()), false)
		z.MustUnlock(multi)
		z.MustUnlock(plain)
	})
}

// An acquire that is executed twice has one token, and after an unknown outcome the next one is larger.
func TestHazardFencedCopiesAgree(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		l := z.Client.FencedLock("orders")
		var last int64
		for range 3 {
			z.InjectFault(d)
			h := z.MustLock(l)
			token := tokenOf(z, l, h)
			if asked, err := l.LastToken(z.Ctx()); asked != token || err != nil {
				z.Errorf("LastToken: got %d %v, want %d", asked, err, token)
			}
			if token <= last {
				z.Errorf("token %d after %d", token, last)
			}
			last = token
			z.MustUnlock(h)
		}
	})
}

func TestTokenRetention(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		l := z.Client.FencedLock("orders", holdfast.WithTokenRetention(fixture.Slack))
		h := z.MustLock(l)
		first := tokenOf(z, l, h)
		z.MustUnlock(h)
		redistest.Eventually(z, fixture.Timeout, "nothing is left", func() bool { return !z.Exists("redisson_lock_token:{orders}") })
		h = z.MustLock(l)
		if second := tokenOf(z, l, h); second <= first {
			z.Errorf("token %d after %d", second, first)
		}
		z.MustUnlock(h)
	})
}

// A holder that was stopped inside of a write comes too late: the resource has seen the next one's token.
func TestFencedWriteThatComesLate(t *testing.T) {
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
			z.Error("a holder's write is refused")
		}
		time.Sleep(fixture.ShortLease) // it stands still
		next := z.MustLock(z.DirectClient().FencedLock("orders"))
		if !write(next.Context(z.Ctx())) {
			z.Error("the next holder's write is refused")
		}
		if write(ctx) {
			z.Error("a late write is taken")
		}
		z.MustUnlock(next)
	})
}
