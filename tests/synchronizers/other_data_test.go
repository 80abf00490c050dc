package synchronizers

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// forEachOtherData stores, in turn, values under "orders" that are no counter of Redisson's.
// test must leave them as they are.
func forEachOtherData(z *fixture.Env, test func(what string)) {
	for _, data := range [][]any{
		{"HSET", "orders", "plan", "gold"},
		{"SET", "orders", "abc"},
		{"SET", "orders", "1.5"},
		{"SET", "orders", "00123"},
		{"SET", "orders", "12345678901234567890"},
	} {
		z.Exec("DEL", "orders")
		z.Exec(data...)
		check := z.WantUnchanged("orders")
		test(fmt.Sprint(data))
		check()
	}
}

func errorOf[T any](_ T, err error) error { return err }

func TestASemaphoreLeavesOtherDataAlone(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		for _, idle := range [][]holdfast.LockOption{nil, {holdfast.WithIdleExpiry(time.Minute)}} {
			s := z.Make(z.Client, append(idle, holdfast.WithInitialPermits(9))...)
			z.Exec("FLUSHALL")
			var holds []holdfast.Hold
			for range 5 {
				holds = append(holds, z.MustAcquireN(s, 1, holdfast.WithLease(time.Hour)))
			}
			forEachOtherData(z.Env, func(what string) {
				_, _, err := s.Permits(z.Ctx())
				errs := map[string]error{
					"Permits":       err,
					"TryAcquire":    errorOf(s.TryAcquire(z.Ctx(), 1, 0, 0)),
					"TrySetPermits": errorOf(s.TrySetPermits(z.Ctx(), 1)),
					"AddPermits":    s.AddPermits(z.Ctx(), 1),
				}
				z.WantError("Unlock after "+what, holds[0].Unlock(z.Ctx()), holdfast.ErrLost)
				holds = holds[1:]
				switch s := s.(type) {
				case *holdfast.Semaphore:
					errs["DrainPermits"] = errorOf(s.DrainPermits(z.Ctx()))
				case *holdfast.PermitSemaphore:
					errs["SetPermits"] = s.SetPermits(z.Ctx(), 5)
				}
				for call, err := range errs {
					z.WantRefusal(call+" after "+what, err, "stores other data")
				}
			})
		}
	})
}

func TestALatchLeavesOtherDataAlone(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		l := z.Client.CountDownLatch("orders", holdfast.WithIdleExpiry(time.Minute))
		forEachOtherData(z, func(what string) {
			for call, err := range map[string]error{
				"TrySetCount":   errorOf(l.TrySetCount(z.Ctx(), 1)),
				"CountDown":     l.CountDown(z.Ctx()),
				"CountDownOnce": l.CountDownOnce(z.Ctx(), "work"),
				"Count":         errorOf(l.Count(z.Ctx())),
				"Delete":        errorOf(l.Delete(z.Ctx())),
				"Wait":          l.Wait(z.Ctx()),
			} {
				z.WantRefusal(call+" after "+what, err, "stores other data")
			}
		})
	})
}
