package telemetry

import (
	"encoding/json"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Holds end within a second, long before the next renewal, and even with a fixed lease,
// which is never renewed. A notification for a lock that is still held ends nothing.
func TestForceUnlockNotifiesTheHolderImmediately(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		renewed := z.MustLock(z.Lock)
		leased, err := z.Client.FairLock("stock").Lock(z.Ctx(), holdfast.WithLease(time.Minute))
		if err != nil {
			t.Fatal(err)
		}
		other := z.MustLock(z.Client.RLock("users"))
		z.AwaitClientChannels(1)
		z.Exec("PUBLISH", "redisson_lock__channel:{holdfast_freed}", "users") // a false notification
		if _, err := z.DirectClient().RLock("orders").ForceUnlock(z.Ctx()); err != nil {
			t.Fatal(err)
		}
		if _, err := holdfast.ForceUnlockOwner(z.Ctx(), z.DirectClient().FairLock("stock"), leased.Owner()); err != nil {
			t.Fatal(err)
		}
		z.Await(time.Second, "the renewed hold ends", renewed.Done())
		z.Await(time.Second, "the hold with a fixed lease ends", leased.Done())
		z.WantError("the renewed hold", renewed.Err(), holdfast.ErrLost)
		z.WantError("the hold with a fixed lease", leased.Err(), holdfast.ErrLost)
		z.WantError("another hold", other.Err(), nil)
		z.MustUnlock(other)
	})
}

// The client key names the process and lists its long holds and waits. It disappears when
// there are none left, and when the client is closed.
func TestAClientPublishesItsLongHoldsAndWaits(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		holder := z.NewClient(z.Dial(z.Server.Addr()), holdfast.WithClientID("billing-7"), holdfast.WithClientInfo("billing, eu-1"), holdfast.WithWatchdogTimeout(3*time.Second))
		hold := z.MustLock(holder.RLock("orders"))
		waiter := z.NewClient(z.Dial(z.Server.Addr()), holdfast.WithClientID("shop-1"), holdfast.WithWatchdogTimeout(3*time.Second))
		w := z.StartSubscribedWaiter(waiter.RLock("orders"))

		read := func(id string) map[string]string {
			fields, err := z.RDB.HGetAll(z.Ctx(), "holdfast_client:"+id).Result()
			if err != nil {
				t.Fatal(err)
			}
			return fields
		}
		redistest.Eventually(t, fixture.Timeout, "both client keys exist", func() bool { return len(read("billing-7")) > 0 && len(read("shop-1")) > 0 })
		got := read("billing-7")
		if got["name"] != "billing, eu-1" || got["pid"] != strconv.Itoa(os.Getpid()) || got["host"] == "" || got["program"] == "" {
			t.Errorf("got %v, want the name, pid, host and program", got)
		}
		type entry struct {
			Lock, Owner string
			Since       time.Time
			Waiters     int
		}
		entries := func(text string) (all []entry) {
			if err := json.Unmarshal([]byte(text), &all); err != nil {
				t.Fatal(err)
			}
			return all
		}
		if all := entries(got["holds"]); len(all) != 1 || all[0].Lock != "orders" || all[0].Owner != hold.Owner() || time.Since(all[0].Since) < 3*time.Second {
			t.Errorf("got %+v, want its hold", all)
		}
		if all := entries(read("shop-1")["waits"]); len(all) != 1 || all[0].Lock != "orders" || all[0].Waiters != 1 {
			t.Errorf("got %+v, want its waiter", all)
		}

		z.MustUnlock(hold)
		z.AwaitAndUnlock(time.Second, w)
		redistest.Eventually(t, fixture.Timeout, "the holder's client key is gone", func() bool { return len(read("billing-7")) == 0 })

		// With a hold, only Close can remove the key.
		z.MustLock(waiter.RLock("stock"))
		redistest.Eventually(t, fixture.Timeout, "the new hold is published", func() bool { return strings.Contains(read("shop-1")["holds"], "stock") })
		if err := waiter.Close(); err != nil {
			t.Fatal(err)
		}
		if got := read("shop-1"); len(got) > 0 {
			t.Errorf("after Close: got %v, want no client key", got)
		}
	})
}
