package backend

import (
	"context"
	_ "embed"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

//go:embed identify.lua
var identifySource string

var identify = script.New("server.identify", identifySource)

// Scripts returns the Lua scripts that the Program must contain for this package.
func Scripts() []*script.Script { return []*script.Script{identify} }

const (
	// FailoverWindow is how long after a reply the client watches for a failover that may
	// have lost the write.
	FailoverWindow = time.Minute
	// failoverPoll is how often it looks for symptoms during that time.
	failoverPoll = 500 * time.Millisecond

	// If a server cannot be identified, each symptom may be a failover. The client then
	// reacts suspectedBurst times without delay, and once per suspectedInterval after
	// that, so a pool that keeps replacing connections causes little load.
	suspectedBurst    = 3
	suspectedInterval = 20 * time.Second
)

// A FailoverHandler repairs what a failover may have lost.
type FailoverHandler interface {
	// FailedOver reports that the writes that went to server may be missing on successor.
	// Both are results of Topology.MasterOf. It must tolerate false reports, and return
	// when ctx is done. Calls for one server do not overlap.
	FailedOver(ctx context.Context, server, successor string)
	// ForgetBefore reports that writes before t are no longer watched.
	ForgetBefore(t time.Time)
}

// A failoverWatch detects that the client has moved to a new master. go-redis does not
// report that, and polling Redis would cost commands, so the watch looks for symptoms in
// the client's memory:
//
//   - On a cluster, the slot map assigns a recently used key to another node.
//   - Elsewhere, the pool has discarded a connection or a command has failed. A client
//     cannot change masters without that. Under Sentinel, go-redis closes idle connections
//     as soon as it is notified, so even an idle client shows the symptom.
//
// Symptoms have harmless causes too, such as ConnMaxLifetime or a timeout. The watch
// therefore compares the server's replication ID with the one from the previous symptom.
// Without two IDs to compare, it assumes a failover.
type failoverWatch struct {
	handler FailoverHandler
	running sync.WaitGroup // the goroutine of watchServers, and those that it starts

	mu          sync.Mutex
	servers     map[string]*watchedServer // by Topology.MasterOf
	polling     bool                      // watchServers is running
	disruptions uint64                    // Sender.Disruptions at the latest poll
}

// A watchedServer is a server that has replied. It is guarded by failoverWatch.mu.
type watchedServer struct {
	name     string
	key      string    // the key that was used last
	home     string    // the server that had key at that time, or at the latest poll
	used     bool      // since the latest poll
	lastUsed time.Time // the latest poll that found used set

	suspected bool // a symptom has not been investigated
	busy      bool // investigate is running, and owns the remaining fields

	id          string    // the replication ID; empty if unknown
	nextRegular time.Time // when the reactions to suspected failovers so far are paid off
}

// SetFailoverHandler sets the handler. It must be called before the Backend is used.
func (b *Backend) SetFailoverHandler(h FailoverHandler) { b.failovers.handler = h }

// WatchServerOf watches the server of key for the next FailoverWindow, and returns its
// name. It sends nothing.
func (b *Backend) WatchServerOf(key string) (server string) {
	server = b.Topology.MasterOf(b.Running, key)
	w := &b.failovers
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.servers[server]
	if s == nil {
		s = &watchedServer{name: server}
		w.servers[server] = s
	}
	s.key, s.home, s.used = key, server, true
	if !w.polling && w.handler != nil && b.Running.Err() == nil {
		w.polling, w.disruptions = true, b.Sender.Disruptions()
		w.running.Go(b.watchServers) // ends by itself, or with Close
	}
	return server
}

// watchServers polls for symptoms until no server is watched any more.
func (b *Backend) watchServers() {
	for more := true; more && b.Sleep(b.Running, failoverPoll, nil); {
		now := time.Now()
		more = b.pollServers(now)
		b.failovers.handler.ForgetBefore(now.Add(-FailoverWindow))
	}
}

// pollServers starts an investigation of each server that shows a symptom. It reports
// whether any server is still watched.
func (b *Backend) pollServers(now time.Time) (more bool) {
	w := &b.failovers
	w.mu.Lock()
	defer w.mu.Unlock()
	disruptions := b.Sender.Disruptions()
	for _, s := range w.servers {
		if s.used {
			s.used, s.lastUsed = false, now
		}
		if now.Sub(s.lastUsed) > FailoverWindow {
			s.suspected = false
			continue
		}
		more = true
		home := b.Topology.MasterOf(b.Running, s.key)
		s.suspected = s.suspected || home != s.home || disruptions != w.disruptions
		s.home = home
		if key := s.key; s.suspected && !s.busy {
			s.suspected, s.busy = false, true
			w.running.Go(func() { b.investigate(s, key) }) // stopped by Close
		}
	}
	w.polling, w.disruptions = more, disruptions
	return more
}

// investigate follows up on a symptom, and leaves the server suspected if it cannot yet.
func (b *Backend) investigate(s *watchedServer, key string) {
	done := b.reactToSymptom(s, key)
	b.failovers.mu.Lock()
	defer b.failovers.mu.Unlock()
	s.suspected, s.busy = s.suspected || !done, false
}

// reactToSymptom calls the handler, unless the server of key is the same as before. It
// returns false if that has to wait.
func (b *Backend) reactToSymptom(s *watchedServer, key string) (done bool) {
	now := time.Now()
	if s.id == "" && s.nextRegular.Sub(now) > (suspectedBurst-1)*suspectedInterval {
		return false
	}
	id, promoted, reachable := b.identifyMaster(key)
	if !reachable {
		return false
	}
	confirmed := id != "" && s.id != ""
	if confirmed && id == s.id {
		return true
	}
	if s.id = id; !confirmed {
		s.nextRegular = now.Add(max(s.nextRegular.Sub(now), 0) + suspectedInterval)
	}
	// A cluster relays notifications to every node. Sentinel leaves subscribers on the old
	// master for about 10 s, and a DNS name that moves leaves them there for good.
	// Reconnecting makes every waiter try, so elsewhere a mere timeout does not justify it.
	if b.Server.viaSentinel || (confirmed || promoted) && !b.Topology.UsesSlots() {
		b.PubSub.Reconnect()
		b.ObserverPubSub.Reconnect()
	}
	ctx, cancel := context.WithTimeout(b.Running, FailoverWindow)
	defer cancel()
	b.failovers.handler.FailedOver(ctx, s.name, b.Topology.MasterOf(b.Running, key))
	return true
}

// identifyMaster returns the replication ID of the server of key, and whether it has ever
// been promoted. The ID is empty if the server does not disclose it, or if it says nothing
// about other keys. A server that accepts no writes counts as unreachable. Otherwise the
// verification of holds would fail, and the repetitions, which are retried, would free
// locks that are still trusted.
func (b *Backend) identifyMaster(key string) (id string, promoted, reachable bool) {
	// Exec would extend the watch, which symptoms could then keep alive forever.
	op := script.Op{Script: identify, Keys: []string{key}}
	reply := b.exec(b.Running, b.Sender.BackgroundContext, b.Closed, []script.Op{op}).Replies[0]
	if reply.Err != nil {
		return "", false, script.ClassOf(reply.Err) == script.Refused
	}
	if len(reply.Values) == 3 && b.Topology.DistinguishesServers() {
		id, _ = reply.Values[1].(string)
		promoted = reply.Values[2] == int64(1)
	}
	return id, promoted, true
}

// close waits for the watch to stop. The Backend must no longer be running.
func (w *failoverWatch) close() {
	w.mu.Lock() // lets a WatchServerOf that found the Backend running start its goroutine
	w.polling = true
	w.mu.Unlock()
	w.running.Wait()
	if w.handler != nil {
		w.handler.ForgetBefore(time.Now().Add(FailoverWindow))
	}
}
