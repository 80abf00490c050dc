package errorrules

import (
	"cmp"
	"context"
	"encoding"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// setUpTime is how long the rows have before the fault begins.
const setUpTime = time.Second

// The times of a column, counted from the start of its fault.
const (
	brief        = 1500 * time.Millisecond // when a brief fault ends, or a call is interrupted
	replyTimeout = 3 * time.Second
	deadline     = 5 * time.Second
)

// A period is when a call returns. It shows whether the call was retried.
type period struct{ from, to time.Duration }

var (
	immediately   = period{0, time.Second}
	afterTheFault = period{brief, replyTimeout}
	interrupted   = at(brief)
)

func at(d time.Duration) period { return period{d, d + fixture.Slack} }

// A result is what a call must do under a fault.
type result struct {
	returns period
	matches []error // exactly these sentinels
	fails   bool
}

func succeeds(p period) result                { return result{returns: p} }
func fails(p period, matches ...error) result { return result{p, matches, true} }

var (
	unavailable = holdfast.ErrUnavailable
	closed      = holdfast.ErrClosed
	lost        = holdfast.ErrLost
	canceled    = context.Canceled
	timedOut    = context.DeadlineExceeded
	sentinels   = []error{unavailable, closed, canceled, timedOut, holdfast.ErrNotAcquired, lost}
)

// rules has the result of each style of call under one class of failure.
type rules map[style]result

var (
	// The fault is brief, so a call that retried would succeed.
	refused = rules{
		waits: fails(immediately), attempts: fails(immediately), queries: fails(immediately),
		checks: fails(immediately), observes: fails(immediately), continues: succeeds(afterTheFault),
	}
	passes = rules{
		waits: succeeds(afterTheFault), attempts: fails(immediately, unavailable), queries: succeeds(afterTheFault),
		checks: succeeds(afterTheFault), observes: succeeds(afterTheFault), continues: succeeds(afterTheFault),
		releasesQuorum: fails(immediately, unavailable),
	}
)

// lastsUntil returns the rules for a temporary failure that outlasts the deadline. Lead and
// Observe report the end of their context by returning nil.
func lastsUntil(deadline time.Duration) rules {
	return rules{
		waits: fails(at(deadline), unavailable, timedOut), attempts: fails(immediately, unavailable),
		queries: fails(at(replyTimeout), unavailable), checks: fails(period{0, deadline}, unavailable),
		observes: succeeds(at(deadline)), continues: succeeds(at(deadline)),
		releasesQuorum: fails(immediately, unavailable),
	}
}

// of returns the result of a style.
func (r rules) of(s style) result {
	if want, ok := r[s]; ok {
		return want
	}
	return r.of(baseOf[s])
}

// except returns r with some results replaced.
func (r rules) except(changes rules) rules {
	merged := maps.Clone(r)
	maps.Copy(merged, changes)
	return merged
}

// A column is one failure.
type column struct {
	name     string
	begin    func(w *world)
	rules    rules
	words    []string      // in the error of every call that fails
	deadline time.Duration // if it differs from the default
	cluster  bool
}

func columns() []column {
	replies := func(reply string) func(*world) { return func(w *world) { w.reply(reply) } }
	repliesBriefly := func(reply string) func(*world) {
		return func(w *world) {
			w.reply(reply)
			time.AfterFunc(brief, func() { w.injected.Store(nil) })
		}
	}
	const loading = "LOADING Redis is loading the dataset in memory"
	lasts, withinTheTimeout := lastsUntil(deadline), period{0, replyTimeout + fixture.Slack}
	return []column{
		{name: "NOPERM", rules: refused, words: []string{"NOPERM"},
			begin: repliesBriefly("NOPERM this user has no permissions to run the 'evalsha' command")},
		{name: "WRONGTYPE", words: []string{"WRONGTYPE"},
			// A key of another type has replaced the lock.
			rules: refused.except(rules{extends: fails(immediately, lost), givesAway: fails(immediately, lost)}),
			begin: repliesBriefly("WRONGTYPE Operation against a key holding the wrong kind of value")},
		{name: "OOM", rules: refused, words: []string{"OOM"},
			begin: repliesBriefly("OOM command not allowed when used memory > 'maxmemory'.")},
		{name: "WRONGPASS", words: []string{"WRONGPASS"}, begin: (*world).rotatePassword,
			// An observer whose subscription was refused reads every 5 s.
			rules: refused.except(rules{continues: succeeds(period{brief, 5*time.Second - setUpTime + fixture.Slack})})},
		{name: "MOVED to a single-node client", rules: refused, words: []string{"MOVED", "redis.NewClusterClient"},
			begin: repliesBriefly("MOVED 7629 127.0.0.1:1"), cluster: true},
		{name: "LOADING passes", rules: passes, words: []string{"LOADING"}, begin: repliesBriefly(loading)},
		{name: "READONLY passes", rules: passes, words: []string{"READONLY"},
			begin: repliesBriefly("READONLY You can't write against a read only replica.")},
		{name: "LOADING lasts", rules: lasts, words: []string{"LOADING"}, begin: replies(loading)},
		{name: "connection refused", rules: lasts, words: []string{"connection refused"},
			begin: func(w *world) { w.Proxy.Close() }},
		// A waiter may trust its last busy reply for 8 s.
		{name: "no reply", begin: func(w *world) { w.Proxy.BlackHole(true) }, deadline: 8 * time.Second,
			rules: lastsUntil(8 * time.Second).except(rules{
				attempts: fails(withinTheTimeout, unavailable), releasesQuorum: fails(withinTheTimeout, unavailable),
				checks: fails(at(8*time.Second), unavailable, timedOut),
			})},
		{name: "unrecognized error", words: []string{string(fixture.UnknownError)},
			begin: replies(string(fixture.UnknownError)), deadline: 13 * time.Second,
			rules: lastsUntil(13 * time.Second).except(rules{
				waits: fails(period{10 * time.Second, 12 * time.Second}, unavailable), forces: fails(immediately, unavailable),
			})},
		{name: "canceled before the call", begin: func(w *world) { w.cancel() }, rules: rules{
			waits: fails(immediately, canceled), attempts: fails(immediately, canceled),
			queries: fails(immediately, canceled), checks: fails(immediately, canceled),
			observes: succeeds(immediately), continues: succeeds(immediately),
			completes: succeeds(immediately), releases: succeeds(immediately),
		}},
		{name: "canceled during an outage",
			begin: func(w *world) { w.reply(loading); time.AfterFunc(brief, w.cancel) },
			rules: lasts.except(rules{
				waits: fails(interrupted, canceled), queries: fails(interrupted, canceled), checks: fails(interrupted, canceled),
				observes: succeeds(interrupted), continues: succeeds(interrupted),
				completes: lasts[queries], releases: lasts[queries],
			})},
		// Close ends each hold and cancels its contexts, but Unlock still releases its lock.
		{name: "closed before the call", begin: (*world).closeClients, rules: rules{
			waits: fails(immediately, closed), attempts: fails(immediately, closed),
			queries: fails(immediately, closed), checks: fails(immediately, closed),
			observes: fails(immediately, closed), continues: fails(immediately, closed),
			reenters: fails(immediately, closed, canceled), releases: succeeds(immediately),
		}},
		{name: "closed during an outage",
			begin: func(w *world) { w.reply(loading); time.AfterFunc(brief, w.closeClients) },
			rules: lasts.except(rules{
				waits: fails(interrupted, closed), queries: fails(interrupted, closed), checks: fails(interrupted, closed),
				observes: fails(interrupted, closed), continues: fails(interrupted, closed),
				// ErrUnavailable means that the change may have taken effect.
				changes:   fails(interrupted, closed, unavailable),
				completes: fails(at(brief+replyTimeout), closed, unavailable), givesAway: lasts[queries],
			})},
	}
}

// A world is the server and the clients that all calls of one column share.
type world struct {
	*fixture.Env
	faulty, direct [3]*holdfast.Client
	injected       atomic.Pointer[fixture.ErrorReply] // the reply to every script, or nil
	password       atomic.Value
	cancel         func() // cancels the context of the calls, as an errgroup does
}

func newWorld(t *testing.T, server *redistest.Server) *world {
	w := &world{Env: &fixture.Env{T: t, Server: server, Proxy: faultproxy.New(t, server.Addr(), 1)}}
	w.Exec("ACL", "SETUSER", "faulty", "on", ">old", "~*", "&*", "+@all")
	w.password.Store("old")
	noInfo := holdfast.WithClientInfo("")
	for i := range w.faulty {
		rdb := w.Dial(w.Proxy.Addr(), func(o *redis.Options) {
			o.CredentialsProvider = func() (string, string) { return "faulty", w.password.Load().(string) }
			o.ReadTimeout = 10 * time.Second // otherwise it could end Check before the deadline does
			o.DialerRetries = 1              // go-redis would retry each dial for 0.4 s
		})
		rdb.AddHook(redistest.Around(w.intercept))
		w.faulty[i], w.direct[i] = w.NewClient(rdb, noInfo, holdfast.WithRetry(pollingPolicy)), w.DirectClient(noInfo)
	}
	return w
}

// intercept gives cmds the injected reply, if they include a script or RESTORE.
func (w *world) intercept(send func() error, cmds ...redis.Cmder) error {
	reply := w.injected.Load()
	if reply == nil || !slices.ContainsFunc(cmds, func(cmd redis.Cmder) bool {
		return strings.HasPrefix(cmd.Name(), "eval") || cmd.Name() == "restore"
	}) {
		return send()
	}
	time.Sleep(30 * time.Millisecond) // a quorum lock's backoff is a multiple of the round trip
	for _, cmd := range cmds {
		// The client learns from this call that go-redis has written the command.
		if last, ok := cmd.Args()[len(cmd.Args())-1].(encoding.BinaryMarshaler); ok {
			_, _ = last.MarshalBinary()
		}
		cmd.SetErr(*reply)
	}
	return *reply
}

// pollingPolicy has no random part, so that the calls return at predictable times.
func pollingPolicy() backoff.BackOff { return backoff.NewConstantBackOff(800 * time.Millisecond) }

func (w *world) reply(text string) { w.injected.Store((*fixture.ErrorReply)(&text)) }

// rotatePassword closes the clients' connections, and leaves their password stale briefly.
func (w *world) rotatePassword() {
	w.Exec("ACL", "SETUSER", "faulty", "resetpass", ">new")
	w.Proxy.KillAll()
	time.AfterFunc(brief, func() { w.password.Store("new") })
}

func (w *world) closeClients() {
	var closing sync.WaitGroup
	for _, c := range w.faulty {
		closing.Go(func() { _ = c.Close() })
	}
	closing.Wait()
}

func TestEveryCallFollowsTheErrorRules(t *testing.T) {
	t.Parallel()
	for _, col := range columns() {
		redistest.RunVirtual(t, col.name, func(t *testing.T) {
			var server *redistest.Server
			if col.cluster {
				server = redistest.StartClusterNode(t)
			} else {
				server = redistest.Start(t)
			}
			w, rows := newWorld(t, server), allRows()
			start := time.Now().Add(setUpTime)
			ctx, cancel := context.WithDeadline(t.Context(), start.Add(cmp.Or(col.deadline, deadline)))
			defer cancel()
			ctx, cancelWithCause := context.WithCancelCause(ctx)
			defer cancelWithCause(nil)
			w.cancel = func() { cancelWithCause(failureOfAnotherTask()) }
			begun := make(chan struct{})
			var calls sync.WaitGroup
			for _, r := range rows {
				calls.Go(func() {
					call := r.setUp(&cell{t, ctx, r.name, w.faulty, w.direct})
					<-begun
					err := call()
					if problem := col.compare(r, err, time.Since(start)); problem != "" {
						t.Errorf("%s: after %v: got %q, want %s", r.name, time.Since(start), fmt.Sprint(err), problem)
					}
				})
			}
			time.Sleep(time.Until(start))
			col.begin(w)
			close(begun)
			calls.Wait()
			w.injected.Store(nil) // otherwise Close would wait for the rollbacks
			w.Proxy.BlackHole(false)
		})
	}
}

// compare returns what the call of r should have done instead, or "" if it is right.
func (col column) compare(r row, err error, took time.Duration) string {
	want := col.rules.of(r.style)
	switch {
	case took < want.returns.from || took > want.returns.to:
		return fmt.Sprintf("it to return after %v to %v", want.returns.from, want.returns.to)
	case !want.fails && err != nil:
		return "nil"
	case !want.fails:
		return ""
	case err == nil:
		return "an error"
	}
	for _, sentinel := range sentinels {
		if errors.Is(err, sentinel) != slices.Contains(want.matches, sentinel) {
			return fmt.Sprintf("it to match exactly %q, but %q differs", want.matches, sentinel)
		}
	}
	for _, word := range col.words {
		if !strings.Contains(err.Error(), word) && !errors.Is(err, lost) {
			return fmt.Sprintf("it to contain %q", word)
		}
	}
	return ""
}
