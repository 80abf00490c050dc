package tests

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
)

// token is that of a hold, as both ways to ask tell it.
func (z *hazard) token(l *holdfast.FencedLock, h holdfast.Hold) int64 {
	z.Helper()
	ctx := h.Context(z.ctx())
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
		z := newHazard(t)
		mine, theirs := z.client.FencedLock("orders"), z.direct().FencedLock("orders")
		if last, err := mine.LastToken(z.ctx()); last != 0 || err != nil {
			z.Errorf("LastToken before the first: got %d %v", last, err)
		}
		var last int64
		for i := range 40 {
			l := mine
			if i%2 == 1 {
				l = theirs
			}
			h := z.mustLock(l)
			token := z.token(l, h)
			if token <= last {
				z.Fatalf("token %d after %d", token, last)
			}
			last = token
			if asked, err := mine.LastToken(z.ctx()); asked != last || err != nil {
				z.Errorf("LastToken: got %d %v, want %d", asked, err, last)
			}
			inner, err := l.Lock(h.Context(z.ctx()))
			z.want("re-entry", err, nil)
			if again := z.token(l, inner); again != token {
				z.Errorf("re-entered: got token %d, want %d", again, token)
			}
			z.mustUnlock(inner)
			if i%4 == 3 {
				l = mine
				text := z.mustGiveAway(h, 0)
				h = z.mustTakeUp(mine, text)
				if taken := z.token(mine, h); taken <= last {
					z.Fatalf("taken up: token %d after %d", taken, last)
				} else {
					last = taken
				}
			}
			ctx := context.WithoutCancel(h.Context(z.ctx()))
			z.mustUnlock(h)
			if late, ok := l.Token(ctx); late != last || !ok {
				z.Errorf("after Unlock: got token %d %v, want %d", late, ok, last)
			}
			switch i {
			case 10:
				z.redis("FLUSHALL")
			case 20:
				z.redis("DEL", "redisson_lock_token:{orders}")
			case 30:
				z.redis("SET", "redisson_lock_token:{orders}", last+1_000_000_000) // a clock that went back
				last += 1_000_000_000
			}
		}
	})
}

// Tokens are exact above 2^53. A retry after a lost reply returns the same token, even
// if it is the largest one.
func TestLargeFencingTokensAreExact(t *testing.T) {
	onEachLoss(t, func(z *hazard, d faultproxy.Decision, _ bool) {
		l := z.client.FencedLock("orders")
		for _, last := range []int64{1 << 53, 1_800_000_000_000_000_000, math.MaxInt64 - 3} {
			z.redis("SET", keys.Token("orders"), last)
			wantNext := func(h holdfast.Hold) holdfast.Hold {
				z.Helper()
				last++
				if got := z.token(l, h); got != last {
					z.Errorf("got token %d, want %d", got, last)
				}
				return h
			}
			z.mustUnlock(wantNext(z.mustLock(z.client.MultiLock(l, z.client.RLock("stock")))))
			z.spoil(d)
			transfer := z.mustGiveAway(wantNext(z.mustLock(l)), 0)
			z.spoil(d)
			z.mustUnlock(wantNext(z.mustTakeUp(l, transfer)))
		}
	})
}

func TestLastTokenIsExact(t *testing.T) {
	t.Parallel()
	redistest.OnEachBackend(t, func(t *testing.T, rdb *redis.Client) {
		z := &hazard{T: t}
		l := z.newClient(rdb).FencedLock("orders")
		for _, want := range []int64{math.MinInt64, 0, 1, 1<<53 + 1, math.MaxInt64} {
			rdb.Set(z.ctx(), keys.Token("orders"), want, 0)
			if got, err := l.LastToken(z.ctx()); got != want || err != nil {
				t.Errorf("got %d, %v, want %d", got, err, want)
			}
		}
	})
}

func TestUnusableFencingTokenLocksNothing(t *testing.T) {
	t.Parallel()
	redistest.OnEachBackend(t, func(t *testing.T, rdb *redis.Client) {
		z := &hazard{T: t}
		c := z.newClient(rdb)
		fenced := c.FencedLock("orders")
		refused := func(stored, want string) {
			rdb.FlushAll(z.ctx())
			rdb.Set(z.ctx(), keys.Token("orders"), stored, 0)
			for _, l := range []holdfast.Lock{fenced, c.MultiLock(c.RLock("a"), fenced)} {
				_, err := l.TryLock(z.ctx(), 0, 0)
				z.wantSaid(stored, err, want)
			}
			redistest.Eventually(t, slack, "nothing is locked", func() bool {
				return rdb.Exists(z.ctx(), "a", "orders").Val() == 0
			})
			if got := rdb.Get(z.ctx(), keys.Token("orders")).Val(); got != stored {
				t.Errorf("got stored token %q, want %q", got, stored)
			}
		}
		refused("9223372036854775807", "would overflow the token")
		for _, stored := range []string{
			"", "abc", "1.5", "1e18", "0x10", "nan", "inf", " 7", "+7", "007", "-0",
			"9223372036854775808", "10000000000000000000", "-9223372036854775809",
		} {
			refused(stored, "token is not an integer")
			_, err := fenced.LastToken(z.ctx())
			z.wantSaid("LastToken of "+stored, err, "token is not an integer")
		}
	})
}

func TestFencingTokenOfAContext(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		orders, stock := z.client.FencedLock("orders"), z.client.FencedLock("stock")
		says := func(what string, ctx context.Context, want bool) {
			z.Helper()
			if token, ok := holdfast.FencingToken(ctx); ok != want || ok != (token > 0) {
				z.Errorf("%s: got %d %v, want %v", what, token, ok, want)
			}
		}
		says("nil", nil, false) //nolint:staticcheck // what users do
		says("no hold", z.ctx(), false)
		plain := z.mustLock(z.client.RLock("users"))
		says("a plain lock", plain.Context(z.ctx()), false)
		first := z.mustLock(orders)
		ctx := first.Context(plain.Context(z.ctx()))
		says("a fenced lock inside of a plain one", ctx, true)
		if _, ok := stock.Token(ctx); ok {
			z.Error("the token of a lock that is not held")
		}
		second := z.mustLock(stock)
		says("two", second.Context(ctx), false)
		if one, ok := orders.Token(second.Context(ctx)); !ok || one != z.token(orders, first) {
			z.Errorf("the token of one of two: got %d %v", one, ok)
		}
		z.mustUnlock(first)
		next, err := orders.Lock(context.WithoutCancel(ctx))
		z.want("Lock with the context of a hold that has ended", err, nil)
		says("the same lock anew", next.Context(context.WithoutCancel(ctx)), true)
		if got, _ := holdfast.FencingToken(next.Context(context.WithoutCancel(ctx))); got != z.token(orders, next) {
			z.Errorf("the same lock anew: got token %d, want %d", got, z.token(orders, next))
		}
		z.mustUnlock(next)
		z.mustUnlock(second)

		multi := z.mustLock(z.client.MultiLock(orders, z.client.RLock("users-2")))
		says("a multi lock with one", multi.Context(z.ctx()), true)
		if _, ok := orders.Token(multi.Context(z.ctx())); !ok {
			z.Error("no token of a multi lock's member")
		}
		z.mustUnlock(multi)
		multi = z.mustLock(z.client.MultiLock(orders, stock))
		says("a multi lock with two", multi.Context(z.ctx()), false)
		z.mustUnlock(multi)
		z.mustUnlock(plain)
	})
}

// An acquire that is executed twice has one token, and after an unknown outcome the next one is larger.
func TestHazardFencedCopiesAgree(t *testing.T) {
	onEachLoss(t, func(z *hazard, d faultproxy.Decision, _ bool) {
		l := z.client.FencedLock("orders")
		var last int64
		for range 3 {
			z.spoil(d)
			h := z.mustLock(l)
			token := z.token(l, h)
			if asked, err := l.LastToken(z.ctx()); asked != token || err != nil {
				z.Errorf("LastToken: got %d %v, want %d", asked, err, token)
			}
			if token <= last {
				z.Errorf("token %d after %d", token, last)
			}
			last = token
			z.mustUnlock(h)
		}
	})
}

func TestTokenRetention(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		l := z.client.FencedLock("orders", holdfast.WithTokenRetention(slack))
		h := z.mustLock(l)
		first := z.token(l, h)
		z.mustUnlock(h)
		redistest.Eventually(z, patience, "nothing is left", func() bool { return !z.exists("redisson_lock_token:{orders}") })
		h = z.mustLock(l)
		if second := z.token(l, h); second <= first {
			z.Errorf("token %d after %d", second, first)
		}
		z.mustUnlock(h)
	})
}

// A holder that was stopped inside of a write comes too late: the resource has seen the next one's token.
func TestFencedWriteThatComesLate(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		l, seen := z.client.FencedLock("orders"), int64(0)
		write := func(ctx context.Context) bool {
			token, ok := holdfast.FencingToken(ctx)
			if !ok || token < seen {
				return false
			}
			seen = token
			return true
		}
		h := z.mustLock(l, holdfast.WithLease(shortLease))
		ctx := h.Context(z.ctx())
		if !write(ctx) {
			z.Error("a holder's write is refused")
		}
		time.Sleep(shortLease) // it stands still
		next := z.mustLock(z.direct().FencedLock("orders"))
		if !write(next.Context(z.ctx())) {
			z.Error("the next holder's write is refused")
		}
		if write(ctx) {
			z.Error("a late write is taken")
		}
		z.mustUnlock(next)
	})
}
