package pubsub

import (
	"testing"
	"testing/synctest"
	"time"
)

// withFakeServer runs test with a manager of one fake server, in virtual time.
func withFakeServer(t *testing.T, test func(t *testing.T, f *fakeCluster, m *Manager)) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster("")
		m := f.manager(Config{})
		test(t, f, m)
		m.Close()
		time.Sleep(netTimeout) // virtual; lets hanging writes and dials time out
	})
}

// SubscribeSince takes an earlier value of Manager.Events. On a channel that is already
// subscribed, it wakes the caller only if a message has arrived since then. On a new
// channel, the confirmation wakes the caller as usual.
func TestSubscribeSinceWakesOnlyIfAMessageWasMissed(t *testing.T) {
	withFakeServer(t, func(t *testing.T, f *fakeCluster, m *Manager) {
		settle := func() { time.Sleep(10 * time.Millisecond) }
		first := m.SubscribeSince("a", m.Events())
		if settle(); !takeWake(first) {
			t.Error("got no wake-up, want one for the confirmation")
		}
		first.Close()

		events := m.Events()
		if takeWake(m.SubscribeSince("a", events)) {
			t.Error("got a wake-up, want none: the channel was subscribed and quiet")
		}
		f.publish("a")
		if settle(); !takeWake(m.SubscribeSince("a", events)) {
			t.Error("got no wake-up, want one for the earlier message")
		}
	})
}

// Payload is empty if a confirmation is pending as well as the message, so that the
// subscriber does not overlook the confirmation. If only a message is pending, Payload is
// not empty.
func TestPayloadDoesNotHideAnEarlierEvent(t *testing.T) {
	withFakeServer(t, func(t *testing.T, f *fakeCluster, m *Manager) {
		s := m.Subscribe("a")
		for _, want := range []bool{false, true} { // first with the confirmation, then alone
			time.Sleep(10 * time.Millisecond)
			f.publish("a")
			time.Sleep(10 * time.Millisecond)
			if got := s.Payload(); (got != "") != want {
				t.Errorf("got payload %q, want one: %v", got, want)
			}
		}
	})
}
