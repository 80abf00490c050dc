package synchronizers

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
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Whatever happens to a semaphore, its permits are neither lost nor more than there were, and who can have some has them.

func set(z *fixture.Semaphores, n int) {
	z.Helper()
	if did, err := z.Other.TrySetPermits(z.Ctx(), n); !did || err != nil {
		z.Fatalf("TrySetPermits: got %v, %v", did, err)
	}
}

// One permit is free all the time. Who wants two gives up; who wants one stood behind him in line.
func TestAFreePermitBehindOneWhoWantedMore(t *testing.T) {
	fixture.ForEachSemaphore(t, 2, func(z *fixture.Semaphores) {
		held := z.MustAcquireN(z.Other, 1)
		ctx, cancel := context.WithTimeout(z.Ctx(), 300*time.Millisecond)
		defer cancel()
		both := make(chan error, 1)
		go func() { _, err := z.Mine.Acquire(ctx, 2); both <- err }()
		listens(z, 1)
		h, err := z.Mine.TryAcquire(z.Ctx(), 1, 2*time.Second, 0)
		z.WantError("Acquire of the free one", err, nil)
		z.WantError("Acquire of two", <-both, context.DeadlineExceeded)
		z.MustUnlock(h)
		z.MustUnlock(held)
	})
}

// Nobody has set the permits, and somebody waits for that. Who brings some does not wait behind him.
func TestInitialPermitsBehindOneWhoBringsNone(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		w := acquires(z, z.Mine, 1)
		listens(z, 1)
		h, err := z.Make(z.Client, holdfast.WithInitialPermits(3)).TryAcquire(z.Ctx(), 1, 2*time.Second, 0)
		z.WantError("Acquire with initial permits", err, nil)
		z.MustUnlock(h)
		z.AwaitAndUnlock(6*time.Second, w)
	})
}

// The first copy of an acquire arrives when the semaphore was deleted, and its hold goes on by the second one: that still counts, and once.
func TestALateAcquireOfADeletedSemaphore(t *testing.T) {
	for _, initial := range []int{0, 3} {
		t.Run(fmt.Sprint("initial permits ", initial), func(t *testing.T) {
			fixture.ForEachSemaphore(t, initial, func(z *fixture.Semaphores) {
				if initial == 0 {
					set(z, 3)
				} else {
					z.MustUnlock(z.MustAcquireN(z.Other, 1))
				}
				gate := make(chan struct{})
				z.InjectFault(faultproxy.GateRequest(gate))
				h := z.MustAcquireN(z.Mine, 1)
				z.Exec("DEL", "orders")
				close(gate)
				time.Sleep(300 * time.Millisecond) // nobody tells that the copy was executed
				if initial == 0 {
					set(z, 3)
				}
				three, err := z.Other.TryAcquire(z.Ctx(), 3, 0, 0)
				if err == nil && h.Err() == nil && three.Err() == nil {
					z.Error("4 of 3 permits are trusted")
				}
				if err == nil {
					_ = three.Unlock(z.Ctx())
				}
				_ = h.Unlock(z.Ctx())
				wantFree(z, 2*time.Second, 3)
			})
		})
	}
}

// AddPermits makes a semaphore that was deleted. Permits that somebody had of it count, and do not come on top later.
func TestAddPermitsToADeletedSemaphore(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		set(z, 3)
		dead := z.DirectClient(holdfast.WithWatchdogTimeout(fixture.ShortLease))
		z.MustAcquireN(z.Make(dead), 1)
		_ = dead.Close()
		lives := z.MustAcquireN(z.Mine, 1)
		z.Exec("DEL", "orders")
		time.Sleep(fixture.ShortLease + 50*time.Millisecond) // Redis tells nobody when a lease is over
		z.WantError("AddPermits", z.Other.AddPermits(z.Ctx(), 3), nil)
		if free, held, err := z.Other.Permits(z.Ctx()); free != 2 || held != 1 || err != nil {
			z.Errorf("got %d free, %d held, %v, want 2 and 1", free, held, err)
		}
		_ = lives.Unlock(z.Ctx())
		wantFree(z, 2*time.Second, 3)
	})
}

// What Permits calls free one attempt gets, also of a semaphore that was deleted while hundreds of the dead had some.
func TestManyDeadOfADeletedSemaphore(t *testing.T) {
	fixture.ForEachSemaphore(t, 150, func(z *fixture.Semaphores) {
		for i := range 150 {
			z.Exec("ZADD", keys.PermitHolders("orders"), 1, fmt.Sprintf("dead:%d/1", i))
			z.Exec("ZADD", keys.PermitTimeouts("orders"), 1, fmt.Sprintf("%016d", i))
		}
		h, err := z.Mine.TryAcquire(z.Ctx(), 150, 0, 0)
		if err != nil {
			z.Fatalf("Acquire: %v", err)
		}
		z.MustUnlock(h)
	})
}

// A user who may do all but one of the commands: what is refused changes no number.
func TestARefusedCommandLosesNoPermit(t *testing.T) {
	for _, missing := range []string{"zadd", "decrby", "incrby"} {
		t.Run("without "+missing, func(t *testing.T) {
			fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
				set(z, 3)
				z.Exec("ACL", "SETUSER", "limited", "on", ">x", "~*", "&*", "+@all", "-"+missing)
				limited := z.Make(z.NewClient(z.Dial(z.Server.Addr(), func(o *redis.Options) { o.Username, o.Password = "limited", "x" })))
				for range 2 {
					if h, err := limited.TryAcquire(z.Ctx(), 1, 0, fixture.ShortLease); err == nil {
						_ = h.Unlock(z.Ctx())
					}
				}
				time.Sleep(fixture.ShortLease + 50*time.Millisecond) // Redis tells nobody when a lease is over
				h, err := z.Other.TryAcquire(z.Ctx(), 3, 0, 0)
				z.WantError("Acquire of all, without "+missing, err, nil)
				if err == nil {
					z.MustUnlock(h)
				}
				wantFree(z, 2*time.Second, 3)
			})
		})
	}
}

// Java has set the permits for a while, and its AddPermits took that limit off the number, but not off the ids that were given out.
func TestTheTTLOfPermitsThatJavaTookBack(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
		seats := z.Client.PermitSemaphore("orders")
		z.Exec("SET", "orders", 3, "PX", 1500)
		h, err := seats.Acquire(z.Ctx(), 1)
		z.WantError("Acquire", err, nil)
		z.Exec("SET", "orders", 3)
		time.Sleep(2 * time.Second) // longer than the TTL that the ids had
		z.WantError("Err", h.Err(), nil)
		z.MustUnlock(h)
		if free, held, err := seats.Permits(z.Ctx()); free != 4 || held != 0 || err != nil {
			t.Errorf("got %d free, %d held, %v, want 4 and 0", free, held, err)
		}
	})
}

// The key is somebody else's text.
func TestPermitsOfAForeignString(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		z.Exec("SET", "orders", "abc")
		_, _, err := z.Mine.Permits(z.Ctx())
		z.WantRefusal("Permits", err, "not an integer")
	})
}

// What was refused is no success for a second copy of it either.
func TestARefusedReleaseLeavesNoReceipt(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		seat, err := z.Client.PermitSemaphore("orders", holdfast.WithInitialPermits(3)).Acquire(z.Ctx(), 1)
		z.WantError("Acquire", err, nil)
		z.Exec("ACL", "SETUSER", "limited", "on", ">x", "~*", "&*", "+@all", "-incrby")
		limited := z.NewClient(z.Dial(z.Server.Addr(), func(o *redis.Options) { o.Username, o.Password = "limited", "x" }))
		z.WantRefusal("Release", limited.PermitSemaphore("orders").Release(z.Ctx(), seat.Owner()))
		if left := z.Server.Do(z.Ctx(), "KEYS", "holdfast_done:*").Val().([]any); len(left) > 0 {
			t.Errorf("got the receipt %v, want none", left)
		}
	})
}

// An expired permit is not held, even if no acquire has reclaimed it yet. A retry after
// a lost reply reports the same result and returns no permit twice.
func TestReleaseOfAnExpiredPermit(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		seats := z.Client.PermitSemaphore("orders", holdfast.WithInitialPermits(3))
		live, err := seats.Acquire(z.Ctx(), 1)
		z.WantError("Acquire", err, nil)
		closed := z.DirectClient()
		expired, err := closed.PermitSemaphore("orders").TryAcquire(z.Ctx(), 1, 0, fixture.ShortLease)
		z.WantError("TryAcquire", err, nil)
		_ = closed.Close()
		time.Sleep(fixture.ShortLease + fixture.Slack)

		z.InjectFault(d)
		err = seats.Release(z.Ctx(), expired.Owner(), live.Owner())
		z.WantError("Release", err, holdfast.ErrNotHeld)
		z.WantRefusal("Release", err, "1 of 2")
		if free, held, err := seats.Permits(z.Ctx()); free != 3 || held != 0 || err != nil {
			z.Errorf("got %d free, %d held, %v, want 3 and 0", free, held, err)
		}
	})
}

func TestReleaseHasTheLimitOfAcquire(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		seats := z.Client.PermitSemaphore("orders", holdfast.WithInitialPermits(1000))
		h, err := seats.Acquire(z.Ctx(), 1000)
		z.WantError("Acquire", err, nil)
		tooMany := h.Owner() + "," + strings.Repeat("0", 32)
		ids := strings.Split(tooMany, ",")
		const limit = "the number of permits must be between 1 and 1000, got 1001"
		z.WantRefusal("separate ids", seats.Release(z.Ctx(), ids...), limit)
		z.WantRefusal("joined ids", seats.Release(z.Ctx(), tooMany), limit)
		z.WantError("1000 ids", seats.Release(z.Ctx(), ids[:1000]...), nil)
	})
}
