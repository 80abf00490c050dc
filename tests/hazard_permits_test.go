package tests

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// Whatever happens to a semaphore, its permits are neither lost nor more than there were, and who can have some has them.

func (z *sem) set(n int) {
	z.Helper()
	if did, err := z.other.TrySetPermits(z.ctx(), n); !did || err != nil {
		z.Fatalf("TrySetPermits: got %v, %v", did, err)
	}
}

// One permit is free all the time. Who wants two gives up; who wants one stood behind him in line.
func TestAFreePermitBehindOneWhoWantedMore(t *testing.T) {
	onEachSemaphore(t, 2, func(z *sem) {
		held := z.take(z.other, 1)
		ctx, cancel := context.WithTimeout(z.ctx(), 300*time.Millisecond)
		defer cancel()
		both := make(chan error, 1)
		go func() { _, err := z.mine.Acquire(ctx, 2); both <- err }()
		z.listens(1)
		h, err := z.mine.TryAcquire(z.ctx(), 1, 2*time.Second, 0)
		z.want("Acquire of the free one", err, nil)
		z.want("Acquire of two", <-both, context.DeadlineExceeded)
		z.mustUnlock(h)
		z.mustUnlock(held)
	})
}

// Nobody has set the permits, and somebody waits for that. Who brings some does not wait behind him.
func TestInitialPermitsBehindOneWhoBringsNone(t *testing.T) {
	onEachSemaphore(t, 0, func(z *sem) {
		w := z.acquires(z.mine, 1)
		z.listens(1)
		h, err := z.make(z.client, holdfast.WithInitialPermits(3)).TryAcquire(z.ctx(), 1, 2*time.Second, 0)
		z.want("Acquire with initial permits", err, nil)
		z.mustUnlock(h)
		z.gets(6*time.Second, w)
	})
}

// The first copy of an acquire arrives when the semaphore was deleted, and its hold goes on by the second one: that still counts, and once.
func TestALateAcquireOfADeletedSemaphore(t *testing.T) {
	for _, initial := range []int{0, 3} {
		t.Run(fmt.Sprint("initial permits ", initial), func(t *testing.T) {
			onEachSemaphore(t, initial, func(z *sem) {
				if initial == 0 {
					z.set(3)
				} else {
					z.mustUnlock(z.take(z.other, 1))
				}
				gate := make(chan struct{})
				z.spoil(faultproxy.GateRequest(gate))
				h := z.take(z.mine, 1)
				z.redis("DEL", "orders")
				close(gate)
				time.Sleep(300 * time.Millisecond) // nobody tells that the copy was executed
				if initial == 0 {
					z.set(3)
				}
				three, err := z.other.TryAcquire(z.ctx(), 3, 0, 0)
				if err == nil && h.Err() == nil && three.Err() == nil {
					z.Error("4 of 3 permits are trusted")
				}
				if err == nil {
					_ = three.Unlock(z.ctx())
				}
				_ = h.Unlock(z.ctx())
				z.wantFree(2*time.Second, 3)
			})
		})
	}
}

// AddPermits makes a semaphore that was deleted. Permits that somebody had of it count, and do not come on top later.
func TestAddPermitsToADeletedSemaphore(t *testing.T) {
	onEachSemaphore(t, 0, func(z *sem) {
		z.set(3)
		dead := z.direct(holdfast.WithWatchdogTimeout(shortLease))
		z.take(z.make(dead), 1)
		_ = dead.Close()
		lives := z.take(z.mine, 1)
		z.redis("DEL", "orders")
		time.Sleep(shortLease + 50*time.Millisecond) // Redis tells nobody when a lease is over
		z.want("AddPermits", z.other.AddPermits(z.ctx(), 3), nil)
		if free, held, err := z.other.Permits(z.ctx()); free != 2 || held != 1 || err != nil {
			z.Errorf("got %d free, %d held, %v, want 2 and 1", free, held, err)
		}
		_ = lives.Unlock(z.ctx())
		z.wantFree(2*time.Second, 3)
	})
}

// What Permits calls free one attempt gets, also of a semaphore that was deleted while hundreds of the dead had some.
func TestManyDeadOfADeletedSemaphore(t *testing.T) {
	onEachSemaphore(t, 150, func(z *sem) {
		for i := range 150 {
			z.redis("ZADD", keys.PermitHolders("orders"), 1, fmt.Sprintf("dead:%d/1", i))
			z.redis("ZADD", keys.PermitTimeouts("orders"), 1, fmt.Sprintf("%016d", i))
		}
		h, err := z.mine.TryAcquire(z.ctx(), 150, 0, 0)
		if err != nil {
			z.Fatalf("Acquire: %v", err)
		}
		z.mustUnlock(h)
	})
}

// A user who may do all but one of the commands: what is refused changes no number.
func TestARefusedCommandLosesNoPermit(t *testing.T) {
	for _, missing := range []string{"zadd", "decrby", "incrby"} {
		t.Run("without "+missing, func(t *testing.T) {
			onEachSemaphore(t, 0, func(z *sem) {
				z.set(3)
				z.redis("ACL", "SETUSER", "limited", "on", ">x", "~*", "&*", "+@all", "-"+missing)
				limited := z.make(z.newClient(z.dial(z.server.Addr(), func(o *redis.Options) { o.Username, o.Password = "limited", "x" })))
				for range 2 {
					if h, err := limited.TryAcquire(z.ctx(), 1, 0, shortLease); err == nil {
						_ = h.Unlock(z.ctx())
					}
				}
				time.Sleep(shortLease + 50*time.Millisecond) // Redis tells nobody when a lease is over
				h, err := z.other.TryAcquire(z.ctx(), 3, 0, 0)
				z.want("Acquire of all, without "+missing, err, nil)
				if err == nil {
					z.mustUnlock(h)
				}
				z.wantFree(2*time.Second, 3)
			})
		})
	}
}

// Java has set the permits for a while, and its AddPermits took that limit off the number, but not off the ids that were given out.
func TestTheTTLOfPermitsThatJavaTookBack(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t, holdfast.WithWatchdogTimeout(shortLease))
		seats := z.client.PermitSemaphore("orders")
		z.redis("SET", "orders", 3, "PX", 1500)
		h, err := seats.Acquire(z.ctx(), 1)
		z.want("Acquire", err, nil)
		z.redis("SET", "orders", 3)
		time.Sleep(2 * time.Second) // longer than the TTL that the ids had
		z.want("Err", h.Err(), nil)
		z.mustUnlock(h)
		if free, held, err := seats.Permits(z.ctx()); free != 4 || held != 0 || err != nil {
			t.Errorf("got %d free, %d held, %v, want 4 and 0", free, held, err)
		}
	})
}

// The key is somebody else's text.
func TestPermitsOfAForeignString(t *testing.T) {
	onEachSemaphore(t, 0, func(z *sem) {
		z.redis("SET", "orders", "abc")
		_, _, err := z.mine.Permits(z.ctx())
		z.wantSaid("Permits", err, "not an integer")
	})
}

// What was refused is no success for a second copy of it either.
func TestARefusedReleaseLeavesNoReceipt(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		seat, err := z.client.PermitSemaphore("orders", holdfast.WithInitialPermits(3)).Acquire(z.ctx(), 1)
		z.want("Acquire", err, nil)
		z.redis("ACL", "SETUSER", "limited", "on", ">x", "~*", "&*", "+@all", "-incrby")
		limited := z.newClient(z.dial(z.server.Addr(), func(o *redis.Options) { o.Username, o.Password = "limited", "x" }))
		z.wantSaid("Release", limited.PermitSemaphore("orders").Release(z.ctx(), seat.Owner()))
		if left := z.server.Do(z.ctx(), "KEYS", "holdfast_done:*").Val().([]any); len(left) > 0 {
			t.Errorf("got the receipt %v, want none", left)
		}
	})
}

// An expired permit is not held, even if no acquire has reclaimed it yet. A retry after
// a lost reply reports the same result and returns no permit twice.
func TestReleaseOfAnExpiredPermit(t *testing.T) {
	onEachLoss(t, func(z *hazard, d faultproxy.Decision, _ bool) {
		seats := z.client.PermitSemaphore("orders", holdfast.WithInitialPermits(3))
		live, err := seats.Acquire(z.ctx(), 1)
		z.want("Acquire", err, nil)
		closed := z.direct()
		expired, err := closed.PermitSemaphore("orders").TryAcquire(z.ctx(), 1, 0, shortLease)
		z.want("TryAcquire", err, nil)
		_ = closed.Close()
		time.Sleep(shortLease + slack)

		z.spoil(d)
		err = seats.Release(z.ctx(), expired.Owner(), live.Owner())
		z.want("Release", err, holdfast.ErrNotHeld)
		z.wantSaid("Release", err, "1 of 2")
		if free, held, err := seats.Permits(z.ctx()); free != 3 || held != 0 || err != nil {
			z.Errorf("got %d free, %d held, %v, want 3 and 0", free, held, err)
		}
	})
}

func TestReleaseHasTheLimitOfAcquire(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		seats := z.client.PermitSemaphore("orders", holdfast.WithInitialPermits(1000))
		h, err := seats.Acquire(z.ctx(), 1000)
		z.want("Acquire", err, nil)
		tooMany := h.Owner() + "," + strings.Repeat("0", 32)
		ids := strings.Split(tooMany, ",")
		const limit = "the number of permits must be between 1 and 1000, got 1001"
		z.wantSaid("separate ids", seats.Release(z.ctx(), ids...), limit)
		z.wantSaid("joined ids", seats.Release(z.ctx(), tooMany), limit)
		z.want("1000 ids", seats.Release(z.ctx(), ids[:1000]...), nil)
	})
}
