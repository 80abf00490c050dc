package engine

import (
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/presence"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/tracing"
)

// Config is what an engine is made of. Every field but Tracer is set; a nil
// Tracer traces nothing.
type Config struct {
	Redis         redis.UniversalClient
	Program       *script.Program
	SenderOptions script.Options
	ID            string // of the client: the first part of each owner
	FirstOwner    uint64 // the number of the first owner
	Watchdog      time.Duration
	Retry         func() backoff.BackOff
	Tracer        *tracing.Tracer
	Logger        *slog.Logger
	Key           func(name string) string // what Redis calls something of that name
	Name          string                   // that people gave the client; may be empty
	NoClientInfo  bool                     // people on call see nothing of it, and it hears nothing from them
}

// An Engine makes the locks of one client, of all kinds. All its methods may be called at once.
type Engine struct {
	*holding.Client
	presence *presence.Presence
	began    time.Time // together counts from here
	used     atomic.Pointer[[]Driver]
}

// New makes an engine. It sends nothing.
func New(c Config) *Engine {
	b := backend.New(backend.Config{Redis: c.Redis, Program: c.Program, SenderOptions: c.SenderOptions, WatchdogTimeout: c.Watchdog, Retry: c.Retry, Tracer: c.Tracer, Logger: c.Logger})
	client := holding.NewClient(b, c.ID, c.FirstOwner)
	p := presence.New(presence.Config{Client: client, Key: c.Key, ID: c.ID, Name: c.Name})
	if !c.NoClientInfo {
		b.SetMonitor(p)
	}
	return &Engine{Client: client, presence: p, began: time.Now()}
}

// use notes that a lock of a kind was made.
func (e *Engine) use(d Driver) {
	for {
		used := e.used.Load()
		if used != nil && slices.ContainsFunc(*used, func(other Driver) bool { return other.Kind() == d.Kind() }) {
			return
		}
		all := []Driver{d}
		if used != nil {
			all = append(slices.Clone(*used), d)
		}
		if e.used.CompareAndSwap(used, &all) {
			return
		}
	}
}

// Used are the drivers of the kinds that this client has made locks of.
func (e *Engine) UsedDrivers() []Driver {
	if used := e.used.Load(); used != nil {
		return *used
	}
	return nil
}

// together moves a renewal forward to a moment that many share, at most that much: a
// thousand waiters then cost a few commands, however they came.
func (e *Engine) together(at time.Time, most time.Duration) time.Time {
	return at.Add(-(at.Sub(e.began) % most))
}
