package replication

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/locktest"
)

// The new master lacks the release. The observer reports what that master has, and then
// the repeated release, which also removes the value.
func TestSwitchoverAnObserverFollowsTheNewMaster(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchover(t)
		h := s.MustLock(s.Client.RLock("orders", holdfast.WithValue("value")))
		o := locktest.Observe(t, s.newProcess().RLock("orders"))
		o.Want(locktest.Promptly, h, "value")
		s.promote()
		s.MustUnlock(h)
		o.Want(locktest.Promptly, nil, "")
		time.Sleep(2 * time.Second)
		s.moveEndpoint()
		o.Want(time.Second, h, "value")
		o.Want(resumeLimit, nil, "")
		s.WantNoKeys("orders*")
	})
}
