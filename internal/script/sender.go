package script

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/keys"
)

// A Sender sends operations to the servers behind one client. All its methods
// may be called at once.
type Sender struct {
	// Unseen is what hooks of the Redis client see with the commands of calls that nobody waits for. To be set before the
	// first one.
	BackgroundContext context.Context

	rdb     redis.UniversalClient
	cluster *redis.ClusterClient // nil unless rdb is one
	program *Program

	closed  chan struct{}
	routed  atomic.Bool // the cluster client knows who serves which slot
	only    *lanes      // of a client that has one server, as far as it knows; otherwise nil
	servers sync.Map    // server -> *lanes
	met     atomic.Bool // see meet

	sees, blind atomic.Bool // see errorOf

	pipelines atomic.Int32 // see checkPipelines
	layout    layout
	restorer  restorer
}

// Options turn off optimizations.
type Options struct {
	NoBatching bool // operations on different locks never share a script call
	NoRestore  bool // locks are always acquired by script
}

// Configure applies options. Call it before the first operation.
func (s *Sender) Configure(o Options) {
	s.layout.separate.Store(o.NoBatching)
	if o.NoRestore {
		s.restorer.state.Store(fails)
	}
}

// NewSender makes a sender that never closes rdb.
func NewSender(rdb redis.UniversalClient, program *Program) *Sender {
	s := &Sender{BackgroundContext: context.Background(), rdb: rdb, program: program, closed: make(chan struct{})}
	if cluster, ok := rdb.(*redis.ClusterClient); ok {
		s.cluster = cluster
		s.layout.bySlot.Store(true)
		s.layout.cluster, s.layout.byTag = true, cluster.Options().ClusterSlots != nil
	} else {
		s.only = s.newLanes(true)
	}
	s.restorer.required.Store(firstStreak)
	return s
}

// Start sends operations that nobody waits for as one call, answered together; all their keys must be
// on one server (Server). It never blocks.
func (s *Sender) Start(ops ...Op) *Call {
	return s.StartContext(s.BackgroundContext, AnyConnection, ops...)
}

// A Connection is what a call goes out on.
type Connection uint8

const (
	// AnyConnection may have died while it was idle, and the call with it.
	AnyConnection Connection = iota
	// AliveConnection is one that has just answered a question: so it hardly happens that nobody knows what became of the call.
	// Until then it can be withdrawn.
	VerifiedConnection
)

// StartFor is Start for somebody who waits. Hooks of the Redis client see ctx; a call that many share has that of the first.
func (s *Sender) StartContext(ctx context.Context, on Connection, ops ...Op) *Call {
	c := &Call{Done: make(chan struct{}), seen: ctx, sure: on == VerifiedConnection}
	if len(ops) == 1 { // mostly; one allocation instead of three
		c.op[0] = ops[0]
		c.ops, c.Replies = c.op[:], c.answer[:]
		c.load = max(1, ops[0].Cost)
	} else {
		c.ops, c.Replies = slices.Clone(ops), make([]Reply, len(ops))
		c.load = CostOf(ops)
	}
	l := s.only
	if l == nil {
		l = s.lanesTo(ops[0].Keys[0])
	}
	c.lanes = l
	l.mu.Lock()
	defer l.mu.Unlock()
	l.queue = append(l.queue, c)
	l.summon()
	return c
}

// HeardLately tells whether calls to the server of a key came back within the last second: connections that are used now are
// not forgotten by anybody.
func (s *Sender) RepliedRecently(key string) bool {
	l := s.lanesTo(key)
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.heard.IsZero() && time.Since(l.heard) < time.Second
}

// Hangs tells whether a call to the server of a key has been out for long.
func (s *Sender) IsStalled(key string) bool {
	l := s.lanesTo(key)
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.hanging > 0
}

// Close ends the lanes that are idle. Operations are still sent, each lane then ends
// when its queue is empty. To be called once.
func (s *Sender) Close() { close(s.closed) }

// Server tells which server has a key, as a name for grouping: operations with
// the same one may travel in one call.
func (s *Sender) ServerOf(key string) string {
	if s.cluster == nil {
		return ""
	}
	if s.routed.Load() {
		// The client has the cluster's picture in memory: this does not block.
		if node, err := s.cluster.MasterForKey(context.Background(), key); err == nil {
			return node.Options().Addr
		}
	}
	return strconv.Itoa(keys.Slot(key)) // a dead server must delay no other slot
}

// lanesTo are the lanes to the server that has a key.
func (s *Sender) lanesTo(key string) *lanes {
	if s.only != nil {
		return s.only
	}
	server := s.ServerOf(key)
	if l, ok := s.servers.Load(server); ok {
		return l.(*lanes)
	}
	_, err := strconv.Atoi(server) // a slot, until the cluster's picture is there
	l, _ := s.servers.LoadOrStore(server, s.newLanes(err != nil))
	return l.(*lanes)
}

// newLanes makes the lanes to one server; they stay for the next call if its name lasts.
func (s *Sender) newLanes(stay bool) *lanes {
	return &lanes{sender: s, work: make(chan struct{}, 1), stays: stay}
}
