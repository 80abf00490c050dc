package backend

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/pubsub"
	"github.com/holdfast-go/holdfast/tracing"
	"github.com/holdfast-go/holdfast/watchdog"
)

// Config is what a Backend is made of. Every field but Tracer is set; a nil Tracer traces nothing.
type Config struct {
	Redis           redis.UniversalClient
	Program         *script.Program
	SenderOptions   script.Options
	WatchdogTimeout time.Duration // the lease of what the watchdog renews
	Retry           func() backoff.BackOff
	Tracer          *tracing.Tracer
	Logger          *slog.Logger
}

// A Backend is what the locks of one client share. All its methods may be called at once.
type Backend struct {
	Config
	Sender        *script.Sender
	PubSub        *pubsub.Manager
	Watchdog      *watchdog.Watchdog
	Server        *Server
	PublishMode   *PublishMode
	Calls         sync.WaitGroup  // Enter counts one in, Done counts it out
	Background    PendingCounter  // what goes on in the background, and Close waits for
	Running       context.Context // ends with Close
	RenewalJitter time.Duration   // how much before their time first renewals are sent: not those of all clients that began at once
	Closed        <-chan struct{} // the same as a channel, which waiting calls watch

	clock      clock
	attendance attendance
	seldom     struct{ unanswered, lost, waiting seldom } // what may happen to many locks at once

	end context.CancelFunc
	mu  sync.Mutex // Closed is closed under it
}

// New makes a Backend. It sends nothing.
func New(config Config) *Backend {
	life, end := context.WithCancel(context.Background())
	b := &Backend{
		Config:  config,
		Sender:  script.NewSender(config.Redis, config.Program),
		Server:  newServer(config.Redis),
		Running: life, Closed: life.Done(), end: end,
		RenewalJitter: rand.N(config.WatchdogTimeout/30 + 1),
		PublishMode:   newPublishing(config.Redis),
	}
	b.Sender.BackgroundContext = unseen()
	b.Sender.Configure(config.SenderOptions)
	b.Watchdog = watchdog.New(b.sendRenewals, b.Sender.ServerOf)
	b.PubSub = pubsub.New(config.Redis, pubsub.Config{
		Ways:    b.PublishMode.ways,
		Logger:  config.Logger,
		Changed: config.Tracer.Subscriptions,
	})
	return b
}

// sendRenewals is how the watchdog sends: through the same lanes as everybody. While one of them hangs, its connection may be
// dead, and so may be the next ones that the Redis client gives out: then only one that has just answered will do.
func (b *Backend) sendRenewals(ops []script.Op, answered func([]script.Reply, time.Time)) (queued func() bool) {
	on := script.AnyConnection
	if b.Sender.IsStalled(ops[0].Keys[0]) {
		on = script.VerifiedConnection
	}
	call := b.Sender.StartContext(b.Sender.BackgroundContext, on, ops...)
	call.OnDone(func(c *script.Call) { answered(c.Replies, c.Sent) })
	return call.Queued
}

// Enter counts a call in; Calls.Done must follow. It fails once the client is closed.
func (b *Backend) BeginCall() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.Running.Err() != nil {
		return locking.ErrClosed
	}
	b.Calls.Add(1)
	return nil
}

// closeLimit bounds how long Close waits for releases that are under way.
const closeLimit = 3 * time.Second

// Close wakes every waiter and ends every hold with ErrClosed. The keys of open
// holds stay until their leases run out: the work that they guard may go on. In
// order: no new calls; waiters leave, which may start undos; holds end; undos and
// releases get a few seconds; then messages, the watchdog and idle lanes stop.
func (b *Backend) Close() error {
	b.mu.Lock()
	if b.Running.Err() != nil {
		b.mu.Unlock()
		return nil
	}
	b.end()
	b.mu.Unlock()
	b.Calls.Wait() // they all watch Closed
	b.attendance.close()

	open := 0
	for _, l := range b.Watchdog.Leases() {
		if o, ok := l.(holder); ok {
			open += o.Close()
		}
	}
	if open > 0 {
		b.Warn("client closed with open holds; their locks remain held until their leases expire", "holds", open)
	}
	if !b.Background.wait(closeLimit) {
		b.Warn("client closed with unconfirmed operations; a lock may remain held until its lease expires, and a latch may not have been counted down")
	}
	b.PubSub.Close()
	b.Watchdog.Close()
	b.Sender.Close()
	b.seldom.unanswered.close(b, true)
	b.seldom.lost.close(b, true)
	b.seldom.waiting.close(b, false) // who waited has been told
	return nil
}

// A holder is a lease of the watchdog that has holds: each of them is there from its beginning to its end.
type holder interface {
	// Close ends the holds that still owe an Unlock, and counts them.
	Close() (open int)
}

// Pause waits for d, the next pause of a policy; false when there is none, ctx ended
// or stop was closed.
func (b *Backend) Sleep(ctx context.Context, d time.Duration, stop <-chan struct{}) bool {
	if d == backoff.Stop || ctx.Err() != nil {
		return false
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
	case <-stop:
	}
	return false
}
