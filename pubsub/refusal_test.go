package pubsub

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// setACL applies ACL rules to the user "u".
func setACL(t *testing.T, server *redistest.Server, rules ...any) {
	t.Helper()
	if err := server.Do(t.Context(), append([]any{"ACL", "SETUSER", "u"}, rules...)...).Err(); err != nil {
		t.Fatal(err)
	}
}

func withUser(user, password string) func(*redis.Options) {
	return func(o *redis.Options) { o.Username, o.Password = user, password }
}

// awaitErr waits until s has failed, and checks the error's prefix.
func awaitErr(t *testing.T, s *Subscription, prefix string) {
	t.Helper()
	for s.Err() == nil {
		awaitWake(t, s)
	}
	if err := s.Err(); !redis.HasErrorPrefix(err, prefix) || s.Confirmed() {
		t.Errorf("got error %v, want %s; got confirmed %v, want false", err, prefix, s.Confirmed())
	}
	takeWake(s)
}

// The ACL forbids one of 41 channels. Only that one reports NOPERM, immediately for a
// later subscriber, and the others keep working on the same connection. The channel is
// confirmed once the ACL allows it, and fails again when the permission is revoked.
func TestAForbiddenChannelDoesNotAffectOtherChannels(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		setACL(t, server, "on", ">p", "+@all", "resetchannels", "&ok:*")
		proxy := newProxy(t, server)
		m := start(t, server.Client(t, viaProxy(proxy), withUser("u", "p")), Config{})
		var allowed []*Subscription
		for i := range 20 {
			allowed = append(allowed, m.Subscribe(fmt.Sprint("ok:", i)))
		}
		forbidden := m.Subscribe("no")
		for i := range 20 {
			allowed = append(allowed, m.Subscribe(fmt.Sprint("ok:b", i)))
		}
		awaitErr(t, forbidden, "NOPERM")
		if late := m.Subscribe("no"); !takeWake(late) || late.Err() == nil {
			t.Error("subscribing to a refused channel: got no immediate wake-up and error, want both")
		}
		for _, s := range allowed {
			awaitConfirmed(t, s)
		}
		publish(t, server, "ok:b7")
		awaitWake(t, allowed[27])
		if n := len(proxy.PubSubConns()); n != 1 {
			t.Errorf("got %d connections, want 1", n)
		}

		setACL(t, server, "&no") // not allchannels: Redis 6.2.6 closes no connection when that is revoked
		awaitConfirmed(t, forbidden)
		if forbidden.Err() != nil {
			t.Errorf("after the confirmation: got %v, want no error", forbidden.Err())
		}
		publish(t, server, "no")
		awaitWake(t, forbidden)

		setACL(t, server, "resetchannels", "&ok:*") // Redis closes the connection
		awaitErr(t, forbidden, "NOPERM")
		for _, s := range allowed {
			awaitConfirmed(t, s)
		}
	})
}

func TestAForbiddenSubscribeIsReportedAndRetriedUntilAllowed(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		setACL(t, server, "on", ">p", "+@all", "-subscribe", "allchannels")
		m := start(t, server.Client(t, withUser("u", "p")), Config{})
		s := m.Subscribe("a")
		awaitErr(t, s, "NOPERM")
		setACL(t, server, "+subscribe")
		awaitConfirmed(t, s)
	})
}

// The NOPERM reply to PING shows that the connection is alive, as a PONG would. After six
// PINGs, the subscription is still confirmed and has not been woken.
func TestAForbiddenPingKeepsTheConnection(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		setACL(t, server, "on", ">p", "+@all", "-ping", "allchannels")
		proxy := newProxy(t, server)
		m := start(t, server.Client(t, viaProxy(proxy), withUser("u", "p")), Config{Silence: silenceTimeout})
		s := m.confirmed(t, "a")
		redistest.Eventually(t, waitTimeout, "6 PINGs have been sent", func() bool { return proxy.Seen()["PING"] >= 6 })
		if n := len(proxy.PubSubConns()); n != 1 || !s.Confirmed() || takeWake(s) {
			t.Errorf("got %d connections and confirmed %v, want the first connection, confirmed and without a wake-up", n, s.Confirmed())
		}
	})
}

func TestAWrongPasswordIsReportedAndRetriedUntilAccepted(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		setACL(t, server, "on", ">p", "+@all", "allchannels")
		m := start(t, server.Client(t, withUser("u", "wrong")), Config{})
		a, b := m.Subscribe("a"), m.Subscribe("b")
		awaitErr(t, a, "WRONGPASS")
		awaitErr(t, b, "WRONGPASS")
		setACL(t, server, ">wrong")
		awaitConfirmed(t, a)
		awaitConfirmed(t, b)
		if a.Err() != nil || b.Err() != nil {
			t.Errorf("after the confirmation: got %v and %v, want no errors", a.Err(), b.Err())
		}
	})
}

func TestAMissingPasswordIsReportedAndRetriedUntilAccepted(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		m := start(t, server.Client(t), Config{})
		if err := server.Do(t.Context(), "CONFIG", "SET", "requirepass", "p").Err(); err != nil {
			t.Fatal(err)
		}
		a, b := m.Subscribe("a"), m.Subscribe("b")
		awaitErr(t, a, "NOAUTH")
		awaitErr(t, b, "NOAUTH")
		admin := server.Client(t, withUser("", "p"))
		if err := admin.ConfigSet(t.Context(), "requirepass", "").Err(); err != nil {
			t.Fatal(err)
		}
		awaitConfirmed(t, a)
		awaitConfirmed(t, b)
	})
}

// Half of 2,000 channels are forbidden. Those report an error, the others are confirmed,
// and all are woken. No command has more than maxChannelsPerCommand channels. The retries are
// limited and wake no waiter, and all channels are confirmed in the first round that succeeds.
func TestManyRefusedChannelsFailIndividuallyAndAreRetriedSlowly(t *testing.T) {
	withFakeServer(t, func(t *testing.T, f *fakeCluster, m *Manager) {
		const channels = 2000
		subs := make([]*Subscription, channels)
		for i := range subs {
			c := fmt.Sprint(i)
			f.do(func() { f.forbidden[c] = i%2 == 0 })
			subs[i] = m.Subscribe(c)
		}
		time.Sleep(refusedRetryInterval / 2) // virtual
		for i, s := range subs {
			if refused := i%2 == 0; s.Confirmed() == refused || (s.Err() != nil) != refused || !takeWake(s) {
				t.Fatalf("%s: got confirmed %v and error %v, want a wake-up and refused %v", s.topic.channel, s.Confirmed(), s.Err(), refused)
			}
		}
		var written []int
		f.do(func() { written, f.nodes[""].written = f.nodes[""].written, nil })
		if peak := slices.Max(written); peak > maxChannelsPerCommand {
			t.Errorf("got %d channels in one command, want at most %d", peak, maxChannelsPerCommand)
		}
		time.Sleep(10 * refusedRetryInterval) // virtual
		f.do(func() { written = f.nodes[""].written })
		if n := len(written); n < 9*retriesPerRound || n > 10*retriesPerRound {
			t.Errorf("got %d commands in %v, want %d every %v", n, 10*refusedRetryInterval, retriesPerRound, refusedRetryInterval)
		}
		if slices.ContainsFunc(subs, takeWake) {
			t.Error("got a wake-up from a retry, want none")
		}
		f.do(func() { clear(f.forbidden) })
		time.Sleep(refusedRetryInterval) // virtual
		if i := slices.IndexFunc(subs, func(s *Subscription) bool { return !s.Confirmed() }); i >= 0 {
			t.Errorf("%d: got no confirmation in the first round after the ACL change, want one", i)
		}
	})
}

// Each wait for a fair lock has a new channel.
func TestNewChannelsThatAreRefusedShareAConnection(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		setACL(t, server, "on", ">p", "+@all", "-subscribe")
		var dials atomic.Int64
		m := start(t, server.Client(t, withUser("u", "p"), countDials(&dials)), Config{})
		before := dials.Load()
		for i := range 20 {
			s := m.Subscribe(fmt.Sprint(i))
			awaitErr(t, s, "NOPERM")
			s.Close()
		}
		if n := dials.Load() - before; n != 1 {
			t.Errorf("got %d connections, want 1", n)
		}
		time.Sleep(3 * refusedRetryInterval)
		m.mu.Lock()
		defer m.mu.Unlock()
		if n := len(m.sessions) + len(m.refused); n != 0 {
			t.Errorf("got %d remaining sessions and refused channels, want none", n)
		}
	})
}
