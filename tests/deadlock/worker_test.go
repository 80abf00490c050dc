package deadlock

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/presence"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// workerVariable is the environment variable that contains a worker's config as JSON.
const workerVariable = "HOLDFAST_DEADLOCK_WORKER"

// A config describes a worker's client.
type config struct {
	ID string // the client's ID and name

	Addrs        []string // several for a cluster or for Sentinel
	Primary      string   // its name in Sentinel
	ReadReplicas bool
	Twemproxy    bool // also makes the locks poll

	NamePrefix string        // added by a name mapper
	KeyPrefix  string        // added by a go-redis hook
	Lease      time.Duration // of holds and of waiters in a fair lock's queue; 0: the defaults
	ReportLag  time.Duration // delays each write of the client key
}

// A request is a line of a worker's standard input. It acquires Lock, or unlocks Hold if
// there is no Lock.
type request struct {
	ID   int
	Lock lock
	Hold int           // the request whose hold's context is used; 0: none
	Wait time.Duration // 0: no limit
}

// A lock has one member, or several if it is a multi lock.
type lock []member

type member struct{ Kind, Name string }

// A reply is a line of a worker's standard output. It has either the result of a request
// or Read.
type reply struct {
	ID      int
	Outcome outcome
	Error   string
	Read    keyRead
}

// A keyRead means that a worker's detector has read the client key of another client.
type keyRead struct {
	Client string
	Calls  bool // the reply had calls; Redis omits those that carry no blocking owner
}

type outcome string

const (
	succeeded outcome = "succeeded"
	timedOut  outcome = "timed out"
	victim    outcome = "victim"
	failed    outcome = "failed"
	killed    outcome = "killed" // the worker ended before it replied
)

// A worker is the child's side of a [process].
type worker struct {
	config
	client *holdfast.Client
	holds  sync.Map // of hold, by request ID

	mu  sync.Mutex
	out *json.Encoder
}

type hold struct {
	holdfast.Hold
	ctx context.Context // carries this hold and the enclosing ones
}

// runWorker serves requests concurrently until standard input ends.
func runWorker(configJSON string) {
	w := &worker{out: json.NewEncoder(os.Stdout)}
	err := json.Unmarshal([]byte(configJSON), &w.config)
	if err != nil {
		panic(err)
	}
	opts := []holdfast.Option{
		holdfast.WithDeadlockDetection(), holdfast.WithClientID(w.ID), holdfast.WithClientInfo(w.ID),
		holdfast.WithLogger(slog.New(slog.DiscardHandler)),
	}
	if w.NamePrefix != "" {
		opts = append(opts, holdfast.WithNameMapper(w.key))
	}
	if w.Lease > 0 {
		opts = append(opts, holdfast.WithWatchdogTimeout(w.Lease))
	}
	rdb := w.connect()
	rdb.AddHook(redistest.Hook{Command: w.onCommand, Pipeline: w.onPipeline})
	if w.client, err = holdfast.New(rdb, opts...); err != nil {
		panic(err)
	}
	for in := json.NewDecoder(os.Stdin); ; {
		var r request
		if in.Decode(&r) != nil {
			return
		}
		go func() { w.send(newReply(r.ID, w.serve(r))) }() // ends with the process at the latest
	}
}

func (c config) key(name string) string { return c.NamePrefix + name }

func (c config) connect() redis.UniversalClient {
	if c.Twemproxy {
		return redistest.NewTwemproxyClient(c.Addrs[0])
	}
	return redis.NewUniversalClient(&redis.UniversalOptions{Addrs: c.Addrs, MasterName: c.Primary, RouteRandomly: c.ReadReplicas})
}

func (w *worker) serve(r request) error {
	outer := hold{ctx: context.Background()}
	if h, found := w.holds.Load(r.Hold); found {
		outer = h.(hold)
	}
	if r.Lock == nil {
		w.holds.Delete(r.Hold)
		return outer.Unlock(context.Background())
	}
	var opts []holdfast.AcquireOption
	if r.Wait > 0 {
		opts = append(opts, holdfast.WithWait(r.Wait))
	}
	h, err := w.open(r.Lock).Lock(outer.ctx, opts...)
	if err == nil {
		w.holds.Store(r.ID, hold{h, h.Context(outer.ctx)})
	}
	return err
}

func (w *worker) open(l lock) holdfast.Lock {
	if len(l) > 1 {
		var members []holdfast.Lock
		for _, m := range l {
			members = append(members, w.open(lock{m}))
		}
		return w.client.MultiLock(members...)
	}
	var opts []holdfast.LockOption
	if w.Twemproxy {
		opts = append(opts, holdfast.WithPolling(func() backoff.BackOff { return backoff.NewConstantBackOff(100 * time.Millisecond) }))
	}
	switch name := l[0].Name; l[0].Kind {
	case "plain":
		return w.client.RLock(name, opts...)
	case "fenced":
		return w.client.FencedLock(name, opts...)
	case "read":
		return w.client.ReadWriteLock(name, opts...).ReadLock()
	case "write":
		return w.client.ReadWriteLock(name, opts...).WriteLock()
	case "fair":
		if w.Lease > 0 {
			opts = append(opts, holdfast.WithWaiterLease(w.Lease))
		}
		return w.client.FairLock(name, opts...)
	}
	panic("unknown kind of lock: " + l[0].Kind)
}

func newReply(id int, err error) reply {
	r := reply{ID: id, Outcome: failed, Error: fmt.Sprint(err)}
	switch {
	case err == nil:
		r.Outcome = succeeded
	case errors.Is(err, holdfast.ErrDeadlock):
		r.Outcome = victim
	case errors.Is(err, holdfast.ErrNotAcquired):
		r.Outcome = timedOut
	}
	return r
}

func (w *worker) send(r reply) {
	w.mu.Lock()
	defer w.mu.Unlock()
	_ = w.out.Encode(r) // fails only if the test has ended
}

// A worker is also a go-redis hook, which implements KeyPrefix, ReportLag and Read.

func (w *worker) onCommand(ctx context.Context, cmd redis.Cmder, next redis.ProcessHook) error {
	if cmd.Name() == "evalsha" && clientOfKey(cmd) == w.ID { // reads are pipelined
		time.Sleep(w.ReportLag)
	}
	w.prefixKeys(cmd)
	return next(ctx, cmd)
}

func (w *worker) onPipeline(ctx context.Context, cmds []redis.Cmder, next redis.ProcessPipelineHook) error {
	for _, cmd := range cmds {
		w.prefixKeys(cmd)
	}
	err := next(ctx, cmds)
	for _, cmd := range cmds {
		if client := clientOfKey(cmd); client != "" && client != w.ID {
			values, _ := cmd.(*redis.Cmd).Slice()
			if len(values) > 0 {
				w.send(reply{Read: keyRead{Client: client, Calls: strings.Contains(fmt.Sprint(values), `"needs"`)}})
			}
		}
	}
	return err
}

func (w *worker) prefixKeys(cmd redis.Cmder) {
	keys := scriptKeys(cmd)
	for i, key := range keys {
		keys[i] = w.KeyPrefix + fmt.Sprint(key)
	}
}

// scriptKeys returns the part of cmd's arguments that are the keys of a script.
func scriptKeys(cmd redis.Cmder) []any {
	if !strings.HasPrefix(cmd.Name(), "eval") {
		return nil
	}
	return cmd.Args()[3:][:cmd.Args()[2].(int)]
}

// clientOfKey returns the ID of the client on whose key cmd runs a script, or "".
func clientOfKey(cmd redis.Cmder) (id string) {
	if keys := scriptKeys(cmd); len(keys) > 0 {
		_, id, _ = strings.Cut(fmt.Sprint(keys[0]), presence.KeyPrefix)
	}
	return id
}
