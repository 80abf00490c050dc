package interop

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A kind is a lock type that both libraries have.
type kind struct {
	name    string // as in the results table
	id      string // as in a spec and in requests to the agent
	members int    // the number of names that it locks
}

// kinds are the lock types that the cases run for.
var kinds = []kind{
	{name: "RLock", id: "lock", members: 1},
	{name: "FairLock", id: "fair", members: 1},
	{name: "ReadWriteLock", id: "write", members: 1}, // only readWriteCases use the read lock
	{name: "MultiLock", id: "multi", members: 3},
	{name: "RedLock", id: "red", members: 3},
}

// fencedKind is not in kinds, because Redisson implements it as an RLock with a token.
var fencedKind = kind{name: "FencedLock", id: "fenced", members: 1}

// isGroup reports whether the kind consists of several locks. Redisson's groups support
// neither queries nor forceUnlock.
func (k kind) isGroup() bool { return k.members > 1 }

// in reports whether a space-separated list of IDs contains the kind. An empty list
// contains all kinds.
func (k kind) in(ids string) bool {
	return ids == "" || slices.Contains(strings.Fields(ids), k.id)
}

// spec returns the lock with the given name. A group's members have no common hash tag.
func (k kind) spec(name string) spec {
	if !k.isGroup() {
		return spec{k.id, []string{name}}
	}
	s := spec{kind: k.id}
	for i := range k.members {
		s.names = append(s.names, fmt.Sprintf("%s:%d", name, i+1))
	}
	return s
}

// A fixture is the state of one case, for one deployment, kind and direction. In most
// cases the first client acquires first, and the second client is from the other side.
type fixture struct {
	*testing.T
	deployment    *deployment
	kind          kind
	first, second client
	name          string // a lock name that no other test uses
	spec          spec
	caseName      string
	sleepers      []*remoteActor // Java threads that are about to block; see awaitWaiter
}

// A testCase checks a guarantee that holds whichever side acquires first.
type testCase struct {
	name  string
	kinds string // the kinds that it applies to; see kind.in
	run   func(f *fixture)
}

var lockNumber atomic.Int64

// runCases runs the cases in parallel, for each deployment, kind and direction.
func runCases(t *testing.T, cases []testCase) {
	for _, d := range deployments {
		for _, k := range kinds {
			for _, c := range cases {
				if !k.in(c.kinds) {
					continue
				}
				for _, javaFirst := range []bool{false, true} {
					runCase(t, d, k, c, javaFirst)
				}
			}
		}
	}
}

func runCase(t *testing.T, d *deployment, k kind, c testCase, javaFirst bool) {
	first := "Go"
	if javaFirst {
		first = "Java"
	}
	t.Run(caseName(d, k, c.name, first), func(t *testing.T) {
		t.Parallel()
		defer func() { results.add(k.name, c.name, first+" first", d, !t.Failed()) }()
		f := newFixture(t, d, k, c.name)
		f.first, f.second = f.clients(javaFirst, settings{})
		c.run(f)
	})
}

func caseName(d *deployment, k kind, name, first string) string {
	return fmt.Sprintf("%s/%s/%s/%s first", d.name, k.name, name, first)
}

// newFixture returns a fixture without clients.
func newFixture(t *testing.T, d *deployment, k kind, caseName string) *fixture {
	f := &fixture{T: t, deployment: d, kind: k, caseName: caseName}
	f.name = fmt.Sprintf("%s %d", caseName, lockNumber.Add(1))
	f.spec = k.spec(f.name)
	return f
}

// clients returns a client of each side with the given settings.
func (f *fixture) clients(javaFirst bool, with settings) (first, second client) {
	f.Helper()
	goSide, javaSide := f.deployment.client(f.T, "Go", with), f.deployment.client(f.T, "Java", with)
	if javaFirst {
		return javaSide, goSide
	}
	return goSide, javaSide
}

// withSettings returns a client of the same side as p, with other settings.
func (f *fixture) withSettings(p client, with settings) client {
	return f.deployment.client(f.T, p.side(), with)
}

// client returns the client for a side and settings. All tests share it.
func (d *deployment) client(t *testing.T, side string, with settings) client {
	t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	key := fmt.Sprint(side, with)
	if d.clients[key] == nil {
		p, err := d.open(side, with)
		if err != nil {
			t.Fatal(err)
		}
		d.clients[key] = p
	}
	return d.clients[key]
}

func (d *deployment) open(side string, with settings) (client, error) {
	if side == "Java" {
		return openRemote(java, "Java", d, with)
	}
	return openGo(d.rdb(), with)
}

// holdCounts returns the hash at key as a sorted list of "owner=count".
func (f *fixture) holdCounts(key string) string {
	f.Helper()
	fields, err := f.deployment.admin.HGetAll(f.Context(), key).Result()
	if err != nil {
		f.Fatal(err)
	}
	var parts []string
	for owner, count := range fields {
		if owner != "mode" { // a read/write lock's mode is not an owner
			parts = append(parts, owner+"="+count)
		}
	}
	slices.Sort(parts)
	return strings.Join(parts, " ")
}

func (f *fixture) wantHoldCounts(key, want string) {
	f.Helper()
	if got := f.holdCounts(key); got != want {
		f.Errorf("hash %q: got %q, want %q", key, got, want)
	}
}

// awaitAllMembers waits until all members are held, because a RedLock returns as soon as
// it has a majority. A member whose previous lease had not yet expired joins at the first
// renewal, after 10 seconds.
func (f *fixture) awaitAllMembers(names []string) {
	f.Helper()
	redistest.Eventually(f, 12*time.Second, "all members are held", func() bool {
		return !slices.ContainsFunc(names, func(name string) bool { return f.holdCounts(name) == "" })
	})
}

// wantNoKeys checks that Redis has none of the lock's keys. For a group, it waits until
// that is true, and does not check again. A RedLock's calls return with a majority, so
// its last member may be acquired and released even after the unlock has returned.
func (f *fixture) wantNoKeys() {
	f.Helper()
	if f.kind.isGroup() {
		redistest.Eventually(f, 5*time.Second, "the group has no keys", func() bool { return len(f.existingKeys()) == 0 })
	} else if left := f.existingKeys(); len(left) > 0 {
		f.Errorf("got keys %q, want none", left)
	}
}

// existingKeys returns those of the lock's keys that are in Redis.
func (f *fixture) existingKeys() (keys []string) {
	f.Helper()
	for _, name := range f.spec.names {
		if f.kind.id == "write" {
			keys = append(keys, f.leaseKeys(name)...)
		}
		for _, key := range []string{name, prefixedName("redisson_lock_queue", name), prefixedName("redisson_lock_timeout", name), valueKey(name)} {
			n, err := f.deployment.admin.Exists(f.Context(), key).Result()
			if err != nil {
				f.Fatal(err)
			}
			if n > 0 {
				keys = append(keys, key)
			}
		}
	}
	return keys
}

// prefixedName returns the name of a lock's additional key or channel. It follows
// docs/internals/wire-format.md instead of calling the library, whose function is under
// test.
func prefixedName(prefix, name string) string {
	if strings.Contains(name, "{") {
		return prefix + ":" + name
	}
	return prefix + ":{" + name + "}"
}

// valueKey returns the key that stores the value of a lock's holder. Like prefixedName, it
// does not call the library.
func valueKey(name string) string {
	if !strings.Contains(name, "{") {
		name += ":{" + name + "}"
	}
	return name + ":holdfast_value"
}

// awaitWaiter returns once a waiter has subscribed or joined the fair queue, and has had
// time to block.
func (f *fixture) awaitWaiter(s spec) {
	f.Helper()
	redistest.Eventually(f, 10*time.Second, fmt.Sprintf("a client waits for %v", s), func() bool {
		if s.kind == "fair" {
			return f.queueLength(s.names[0]) > 0
		}
		return slices.ContainsFunc(s.names, func(name string) bool {
			return f.deployment.subscribers(f, name, releaseChannel(s.kind, name)) > 0
		})
	})
	if s.kind == "read" || s.kind == "write" {
		// Redisson drops a writer's release message if its waiter is not yet blocked.
		redistest.Eventually(f, 10*time.Second, "the Java waiters are blocked", func() bool {
			return !slices.ContainsFunc(f.sleepers, func(r *remoteActor) bool { return !r.asleep() })
		})
	}
	f.sleepers = nil
	time.Sleep(40 * time.Millisecond) // for the attempt that follows the subscription
}

// releaseChannel returns the channel on which a lock's releases are published. A fair
// lock has one for each waiter instead.
func releaseChannel(kind, name string) string {
	if kind == "read" || kind == "write" {
		return prefixedName("redisson_rwlock", name)
	}
	return prefixedName("redisson_lock__channel", name)
}

// queueLength returns the length of a fair lock's queue.
func (f *fixture) queueLength(name string) int64 {
	n, err := f.deployment.admin.LLen(f.Context(), prefixedName("redisson_lock_queue", name)).Result()
	if err != nil {
		f.Fatal(err)
	}
	return n
}

// await returns the result of a call that begin started. The limit only guards against a
// hang: it is widened to at least 20 s, which is less than the default lease but more
// than the interval of holdfast's fallback poll.
func (f *fixture) await(pending <-chan result, limit time.Duration) result {
	f.Helper()
	limit = redistest.Limit(limit)
	select {
	case got := <-pending:
		return got
	case <-time.After(limit):
		f.Fatalf("timed out after %v waiting for a call on %q", limit, f.spec)
		return result{}
	}
}
