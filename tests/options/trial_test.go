package options

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The types, named as in the manual.
const (
	plain     = "RLock"
	fair      = "FairLock"
	fenced    = "FencedLock"
	read      = "ReadLock"
	write     = "WriteLock"
	multi     = "MultiLock"
	quorum    = "RedLock"
	semaphore = "Semaphore"
	permits   = "PermitSemaphore"
	latch     = "CountDownLatch"
	limiter   = "RateLimiter"

	// nestedQuorum is a multi lock of a quorum lock. It must behave like the quorum lock.
	nestedQuorum = "MultiLock of RedLock"
)

var allTypes = []string{plain, fair, fenced, read, write, multi, quorum, semaphore, permits, latch, limiter}

// A user is a program that uses one type with a set of options.
type user struct {
	kind, member string // member is the type of a multi lock's members
	clients      []*holdfast.Client
	lockOpts     []holdfast.LockOption
	callOpts     []holdfast.AcquireOption
	extraRate    int  // what it adds to a limiter's rate of 1
	noPermits    bool // it does not set a semaphore's permits
}

func (u *user) lock(kind, name string) holdfast.Lock {
	switch c, opts := u.clients[0], u.lockOpts; kind {
	case fair:
		return c.FairLock(name, opts...)
	case fenced:
		return c.FencedLock(name, opts...)
	case read:
		return c.ReadWriteLock(name, opts...).ReadLock()
	case write:
		return c.ReadWriteLock(name, opts...).WriteLock()
	case multi:
		return c.MultiLock(u.lock(u.member, name), u.lock(u.member, name+"b"))
	case quorum:
		return c.RedLock(c.RLock(name, opts...), u.clients[1].RLock(name+"b", opts...), u.clients[2].RLock(name+"c", opts...))
	case nestedQuorum:
		return c.MultiLock(u.lock(quorum, name))
	default:
		return c.RLock(name, opts...)
	}
}

// do runs work under "orders". The type must have holds.
func (u *user) do(ctx context.Context, work func(context.Context) error) error {
	switch c, one := u.clients[0], holdfast.WithInitialPermits(1); u.kind {
	case semaphore:
		return c.Semaphore("orders", one).Do(ctx, 1, work, u.callOpts...)
	case permits:
		return c.PermitSemaphore("orders", one).Do(ctx, 1, work, u.callOpts...)
	}
	return u.lock(u.kind, "orders").Do(ctx, work, u.callOpts...)
}

// acquire makes name busy. It returns no hold for a latch or a rate limiter.
func (u *user) acquire(ctx context.Context, name string) (holdfast.Hold, error) {
	c, opts := u.clients[0], u.lockOpts
	if (u.kind == semaphore || u.kind == permits) && !u.noPermits {
		opts = append(slices.Clip(opts), holdfast.WithInitialPermits(1))
	}
	switch u.kind {
	case semaphore:
		return c.Semaphore(name, opts...).Acquire(ctx, 1, u.callOpts...)
	case permits:
		return c.PermitSemaphore(name, opts...).Acquire(ctx, 1, u.callOpts...)
	case latch:
		_, err := c.CountDownLatch(name, opts...).TrySetCount(ctx, 1)
		return nil, err
	case limiter:
		return nil, c.RateLimiter(name, 1+u.extraRate, time.Minute, opts...).Acquire(ctx, 1)
	}
	return u.lock(u.kind, name).Lock(ctx, u.callOpts...)
}

// wait waits for "orders", and cancels the call after limit. With a deadline instead, a rate
// limiter would not wait.
func (u *user) wait(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(limit, cancel).Stop()
	if u.kind == latch {
		return u.clients[0].CountDownLatch("orders", u.lockOpts...).Wait(ctx)
	}
	_, err := u.acquire(ctx, "orders")
	return err
}

func (u *user) close() {
	for _, c := range u.clients {
		_ = c.Close()
	}
}

// A trial is one run of a probe, with new clients on an empty server.
type trial struct {
	*fixture.Env
	*user
	rival    *user // see otherUser
	recorder fixture.Recorder
	log      fixture.Log
	outage   atomic.Bool // fails the user's commands

	mu       sync.Mutex
	commands []string // those of the user
}

// runTrial returns the result of probe for a user with the given options. See row.option.
func runTrial(z *fixture.Env, kind, member string, probe func(*trial) bool, options ...any) bool {
	z.Exec("FLUSHALL")
	t := &trial{Env: z, user: &user{kind: kind, member: member}, recorder: fixture.NewRecorder()}
	var clientOpts []holdfast.Option
	for _, option := range options {
		switch option := option.(type) {
		case holdfast.Option:
			clientOpts = append(clientOpts, option)
		case func(*trial) holdfast.Option:
			clientOpts = append(clientOpts, option(t))
		case holdfast.LockOption:
			t.lockOpts = append(t.lockOpts, option)
		case holdfast.AcquireOption:
			t.callOpts = append(t.callOpts, option)
		}
	}
	servers := 1
	if kind == quorum || kind == nestedQuorum {
		servers = 3 // simulated with three names
	}
	for range servers {
		rdb := z.Dial(z.Server.Addr())
		defer rdb.Close()
		rdb.AddHook(redistest.Around(t.intercept))
		t.clients = append(t.clients, z.NewClient(rdb, clientOpts...))
	}
	defer func() {
		if t.close(); t.rival != nil {
			t.rival.close()
		}
	}()
	return probe(t)
}

// intercept records commands, and fails them during an outage. It also fails WAIT, which
// does not work in virtual time.
func (t *trial) intercept(send func() error, cmds ...redis.Cmder) error {
	t.mu.Lock()
	for _, cmd := range cmds {
		if cmd.Name() != "eval" && cmd.Name() != "script" { // these carry the whole program
			t.commands = append(t.commands, fmt.Sprintln(cmd.Args()...))
		}
	}
	t.mu.Unlock()
	if !t.outage.Load() && !slices.ContainsFunc(cmds, func(c redis.Cmder) bool { return c.Name() == "wait" }) {
		return send()
	}
	err := fixture.ErrorReply("LOADING Redis is loading the dataset in memory")
	for _, cmd := range cmds {
		cmd.SetErr(err)
	}
	return err
}

// sent returns how many of the user's commands match.
func (t *trial) sent(match func(command string) bool) (n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, cmd := range t.commands {
		if match(cmd) {
			n++
		}
	}
	return n
}

// otherUser returns a user without options that competes for the same locks.
func (t *trial) otherUser() *user {
	if t.rival == nil {
		t.rival = &user{kind: t.kind, member: t.member, clients: t.Clients(len(t.clients))}
		if t.kind == read {
			t.rival.kind = write
		}
	}
	return t.rival
}

// hold makes u acquire "orders" or fails the test.
func (t *trial) hold(u *user) holdfast.Hold {
	t.Helper()
	h, err := u.acquire(t.Ctx(), "orders")
	if err != nil {
		t.Fatalf("acquire: got %v, want no error", err)
	}
	time.Sleep(instant) // lets the last member of a quorum join
	return h
}

// holdAndUnlock acquires "orders", and unlocks it if the type has holds.
func (t *trial) holdAndUnlock() {
	if h := t.hold(t.user); h != nil {
		t.MustUnlock(h)
	}
}

// whileWaiting returns the result of observe after the user has waited for a busy lock for d.
func (t *trial) whileWaiting(d time.Duration, observe func() bool) bool {
	t.hold(t.otherUser())
	var waiter sync.WaitGroup
	defer waiter.Wait()
	waiter.Go(func() { t.WantError("the wait", t.wait(t.Context(), d+instant), context.Canceled) })
	time.Sleep(d)
	return observe()
}

// list returns the reply to a command that lists names.
func (t *trial) list(command ...any) []string {
	names, err := t.Server.Do(t.Ctx(), command...).StringSlice()
	t.WantError(fmt.Sprint(command[0]), err, nil)
	return names
}

// isStored reports whether the value of any key contains text.
func (t *trial) isStored(text string) bool {
	return slices.ContainsFunc(t.list("KEYS", "*"), func(key string) bool {
		return strings.Contains(fmt.Sprint(t.Server.Do(t.Ctx(), "DUMP", key).Val()), text)
	})
}
