package pubsub

import (
	"testing"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// Subscribers are woken and receive messages from the new master, whether the old master
// becomes a replica or is dead.
func TestChannelsMoveToTheNewMasterAfterASentinelFailover(t *testing.T) {
	t.Parallel()
	sentinel := redistest.StartSentinel(t, 2)
	m := start(t, sentinel.Client(t), Config{})
	s := m.confirmed(t, "a")
	for _, failover := range []struct {
		name string
		do   func() *redistest.Server
	}{
		{"manual failover", func() *redistest.Server { return sentinel.Failover(t) }},
		{"master dead", func() *redistest.Server {
			old := sentinel.Master()
			old.Kill()
			return sentinel.WaitNewMaster(t, old)
		}},
	} {
		master := failover.do()
		redistest.Eventually(t, waitTimeout, failover.name+": the channel is subscribed on the new master", func() bool {
			return s.Confirmed() && numsub(t, master, "a") == 1
		})
		if !takeWake(s) {
			t.Errorf("%s: got no wake-up after resubscribing, want one", failover.name)
		}
		publish(t, master, "a")
		awaitWake(t, s)
	}
}
