package pubsub

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"pgregory.net/rapid"
)

// A serverMachine applies random operations and faults to a manager and a fakeServer.
type serverMachine struct {
	server *fakeServer
	rdb    *redis.Client
	m      *Manager
	config Config
	sum    atomic.Int64
	subs   map[string][]*Subscription
}

var channels = []string{"a", "b", "c", "d"}

// A real go-redis client talks to a fake server through random subscriptions, messages,
// lost connections and refusals. Every delivered message wakes only its subscribers, the
// Changed calls add up, and the server ends up with exactly the permitted channels that
// are in use. Close wakes all subscribers and leaves nothing behind.
func TestRandomFaultsOfOneServerLoseNoWakeUp(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			x := &serverMachine{
				server: &fakeServer{conns: map[*fakeConn]struct{}{}, forbidden: map[string]bool{}},
				config: Config{Silence: 3 * time.Second, Linger: time.Second},
				subs:   map[string][]*Subscription{},
			}
			x.rdb = x.server.client()
			x.config.Changed = func(delta int) { x.sum.Add(int64(delta)) }
			x.m = New(x.rdb, x.config)
			channel := rapid.SampledFrom(channels)
			t.Repeat(map[string]func(*rapid.T){
				"": x.check,
				"subscribe": func(t *rapid.T) {
					ch := channel.Draw(t, "channel")
					x.subs[ch] = append(x.subs[ch], x.m.Subscribe(ch))
				},
				"close": func(t *rapid.T) {
					ch := channel.Draw(t, "channel")
					if n := len(x.subs[ch]); n > 0 {
						i := rapid.IntRange(0, n-1).Draw(t, "which")
						x.subs[ch][i].Close()
						x.subs[ch] = slices.Delete(x.subs[ch], i, i+1)
					}
				},
				"message":      func(t *rapid.T) { x.message(t, channel.Draw(t, "channel")) },
				"kill":         func(*rapid.T) { x.server.kill() },
				"unresponsive": func(t *rapid.T) { x.server.setUnresponsive(rapid.Bool().Draw(t, "on")) },
				"refuse":       func(t *rapid.T) { x.server.refuse(rapid.Bool().Draw(t, "on")) },
				"forbid": func(t *rapid.T) {
					x.server.forbid(channel.Draw(t, "channel"), rapid.Bool().Draw(t, "on"))
				},
				"pause": func(t *rapid.T) {
					time.Sleep(time.Duration(rapid.IntRange(0, 5000).Draw(t, "ms")) * time.Millisecond) // virtual
				},
				"settle": x.settle,
			})
			x.settle(t)
			x.end(t)
		})
	})
}

func (x *serverMachine) all() (all []*Subscription) {
	for _, ch := range channels {
		all = append(all, x.subs[ch]...)
	}
	return all
}

// check verifies the invariants that hold whenever all goroutines are idle.
func (x *serverMachine) check(t *rapid.T) {
	synctest.Wait()
	confirmed := 0
	x.m.mu.Lock()
	defer x.m.mu.Unlock()
	for _, topic := range x.m.topics {
		if topic.confirmed {
			confirmed++
		}
		if topic.confirmed && topic.session == nil {
			t.Fatalf("%q: got a confirmed topic without a session, want a session", topic.channel)
		}
	}
	if sum := x.sum.Load(); sum != int64(confirmed) {
		t.Fatalf("sum of the Changed calls: got %d, want %d", sum, confirmed)
	}
	if len(x.m.topics) > len(channels) || x.m.idle.Len() > len(channels) || len(x.m.sessions) > 1 || len(x.m.pending) > 0 {
		t.Fatalf("got %d topics, %d idle, %d sessions and %d pending, want at most one topic per channel, one session and none pending", len(x.m.topics), x.m.idle.Len(), len(x.m.sessions), len(x.m.pending))
	}
}

// message publishes on ch. If the server has a receiver, the subscriptions of ch must be
// woken, and no others.
func (x *serverMachine) message(t *rapid.T, ch string) {
	synctest.Wait()
	for _, s := range x.all() {
		takeWake(s)
	}
	x.server.takeConfirmations()
	received := x.server.publish(ch)
	synctest.Wait()
	for _, s := range x.subs[ch] {
		if received > 0 && !takeWake(s) {
			t.Fatalf("message on %q: got no wake-up, want one", ch)
		}
	}
	for _, s := range x.all() {
		if takeWake(s) && s.topic.channel != ch && len(x.server.takeConfirmations()) == 0 {
			t.Fatalf("message on %q: got a wake-up on %q, want none", ch, s.topic.channel)
		}
	}
}

// settle ends all faults and waits for longer than every backoff. The server must then
// have exactly the permitted channels that have subscriptions, and each of those must
// have been woken, in case it missed a message.
func (x *serverMachine) settle(t *rapid.T) {
	x.server.setUnresponsive(false)
	x.server.refuse(false)
	synctest.Wait()
	for _, s := range x.all() {
		takeWake(s)
	}
	x.server.kill()              // so that every channel is confirmed or refused again
	time.Sleep(10 * time.Second) // virtual; longer than every backoff and timeout
	synctest.Wait()
	for _, ch := range channels {
		want := 0
		if len(x.subs[ch]) > 0 && !x.server.forbidden[ch] {
			want = 1
		}
		if got := x.server.subscribers(ch); got != want {
			t.Fatalf("got %d connections subscribed to %q, want %d", got, ch, want)
		}
		for _, s := range x.subs[ch] {
			if s.Confirmed() != (want == 1) || (s.Err() == nil) != (want == 1) {
				t.Fatalf("%q: got confirmed %v and error %v, want confirmed %v", ch, s.Confirmed(), s.Err(), want == 1)
			}
			if !takeWake(s) && want == 1 {
				t.Fatalf("%q was confirmed again: got no wake-up, want one", ch)
			}
		}
	}
	x.check(t)
}

// end closes the manager. synctest fails the test if a goroutine leaks.
func (x *serverMachine) end(t *rapid.T) {
	all := x.all()
	x.m.Close()
	synctest.Wait()
	for _, s := range all {
		if !takeWake(s) {
			t.Fatal("Close: got a subscription without a wake-up, want all woken")
		}
	}
	if n := len(x.m.topics) + len(x.m.sessions) + x.m.idle.Len() + len(x.m.delayed) + len(x.server.conns) + int(x.sum.Load()); n != 0 {
		t.Fatalf("after Close: got %d remaining items, want none", n)
	}
	_ = x.rdb.Close()
}
