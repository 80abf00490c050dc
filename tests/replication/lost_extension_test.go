package replication

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The new master has the lock, but not its extension. The holder relies on that extension,
// so its verification must restore it, and no more than that.
func TestAVerificationRestoresALostExtension(t *testing.T) {
	t.Parallel()
	const lease, extension = 10 * time.Second, 2 * time.Minute
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchover(t)
		h := s.MustLock(s.newProcess().RLock("orders"), holdfast.WithLease(lease))
		time.Sleep(2 * time.Second)
		s.promote()
		if err := h.Extend(s.Ctx(), extension); err != nil {
			t.Fatal(err)
		}
		extended := time.Now()
		s.moveEndpoint()

		time.Sleep(extension / 2)
		rival := s.DirectClient().RLock("orders")
		_, err := rival.Lock(s.Ctx(), fixture.SingleAttempt)
		s.WantError("a rival's attempt during the extension", err, holdfast.ErrNotAcquired)
		time.Sleep(time.Until(extended.Add(extension + 10*time.Millisecond)))
		s.MustUnlock(s.MustLock(rival, fixture.SingleAttempt))
	})
}

// miniredis cannot be identified, so its holds are verified twice a second. That must not undo a
// test's FastForward.
func TestARoutineVerificationRestoresNothing(t *testing.T) {
	t.Parallel()
	fixture.InBubble(t, func(v *fixture.Bubble) {
		v.MustLock(v.NewLink(), holdfast.WithLease(time.Minute))
		v.Server.FastForward(50 * time.Second)
		time.Sleep(2 * time.Second)
		if keys := v.Server.Keys(); len(keys) != 1 || v.Server.TTL(keys[0]) > 10*time.Second {
			v.Errorf("got the keys %q, want one lock with a TTL of at most 10s", keys)
		}
	})
}
