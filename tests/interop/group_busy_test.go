package interop

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A Go multi lock keeps acquiring while two Java threads compete for each of its members.
// With fair members, there is no instant at which all are free.
func TestAMultiLockAcquiresWhileJavaKeepsItsMembersBusy(t *testing.T) {
	for _, d := range deployments {
		for _, c := range []struct {
			member, multi string
			members       int
			core          bool
		}{
			{"fair", "fairMulti", 2, true},
			{"fair", "fairMulti", 3, false},
			{"lock", "multi", 2, false},
			{"lock", "multi", 3, false},
		} {
			t.Run(fmt.Sprintf("%s/%d %s", d.name, c.members, c.member), func(t *testing.T) {
				if !c.core {
					skipInCore(t)
				}
				t.Parallel()
				f := newFixture(t, d, kind{id: c.multi, members: c.members}, "busy members")
				goSide, javaSide := f.clients(false, settings{})
				load := newMemberLoad(f)
				for _, name := range slices.Repeat(f.spec.names, 2) {
					load.start(javaSide, spec{c.member, []string{name}})
				}
				load.awaitTurns(1)
				load.start(goSide, f.spec)
				load.awaitTurns(4)
				load.stop()
				f.wantNoKeys()
			})
		}
	}
}

// Go callers keep the first member of a Go multi lock busy, so it starts to keep that
// member while it waits for the second. Java threads acquire the two in the opposite
// order, which forms a cycle. Nested calls of lock() never give up, so they only proceed
// if the Go multi lock backs off.
//
// The nested locks are fair, because Redisson does not queue for a plain lock. A Java
// thread could lose the race for the first member indefinitely while it holds the second,
// which would block every other caller of that member even without a cycle.
func TestAMultiLockBacksOffFromJavaInTheOppositeOrder(t *testing.T) {
	skipInCore(t)
	for _, d := range deployments {
		for _, c := range []struct{ style, member, multi string }{
			{"multi lock", "lock", "multi"},
			{"multi lock", "fair", "fairMulti"},
			{"nested locks", "fair", "fairMulti"},
		} {
			t.Run(d.name+"/"+c.style+"/"+c.member, func(t *testing.T) {
				t.Parallel()
				f := newFixture(t, d, kind{id: c.multi, members: 2}, "opposite order")
				// A cluster orders members by slot first, so they share a hash tag.
				f.spec = f.kind.spec("{" + f.name + "}")
				goSide, javaSide := f.clients(false, settings{})
				first, second := spec{c.member, f.spec.names[:1]}, spec{c.member, f.spec.names[1:]}
				opposite := []spec{second, first}
				if c.style == "multi lock" {
					opposite = []spec{{c.multi, []string{f.spec.names[1], f.spec.names[0]}}}
				}
				load := newMemberLoad(f)
				for range 2 {
					load.start(goSide, first)
					load.start(javaSide, opposite...)
				}
				load.awaitTurns(1)
				load.start(goSide, f.spec)
				load.awaitTurns(4)
				load.stop()
				f.wantNoKeys()
			})
		}
	}
}

// A memberLoad is a set of callers that take turns on the members of the fixture's lock.
// It fails the test if two of them work under the same member concurrently.
type memberLoad struct {
	f       *fixture
	inside  sync.Map // has the names of the members under which a caller works
	callers []*loadCaller
	stopped atomic.Bool
	running sync.WaitGroup
}

type loadCaller struct {
	name  string
	turns atomic.Int64
}

func newMemberLoad(f *fixture) *memberLoad {
	l := &memberLoad{f: f}
	f.Cleanup(l.stop)
	return l
}

// start adds a caller that nests the locks in the given order, without a pause between
// its turns.
func (l *memberLoad) start(p client, locks ...spec) {
	owner, c := p.actor(), &loadCaller{name: fmt.Sprint(p.side(), " ", locks)}
	l.callers = append(l.callers, c)
	l.running.Go(func() {
		for !l.stopped.Load() {
			if err := l.turn(owner, locks, nil); err != nil {
				l.f.Errorf("%s: %v", c.name, err)
				return
			}
			c.turns.Add(1)
		}
	})
}

// turn acquires the locks, works under their members and those in held, and releases
// them.
func (l *memberLoad) turn(owner actor, locks []spec, held []string) error {
	if len(locks) == 0 {
		l.work(held)
		return nil
	}
	if got := owner.do(call{op: "lock", lock: locks[0]}); !got.ok {
		return fmt.Errorf("lock %v: got false, %v, want the lock", locks[0], got.err)
	}
	err := l.turn(owner, locks[1:], slices.Concat(held, locks[0].names))
	return errors.Join(err, owner.do(call{op: "unlock", lock: locks[0]}).err)
}

func (l *memberLoad) work(names []string) {
	for _, name := range names {
		if _, taken := l.inside.Swap(name, true); taken {
			l.f.Errorf("%q: got two holders, want one", name)
		}
		defer l.inside.Delete(name)
	}
	time.Sleep(10*time.Millisecond + rand.N(20*time.Millisecond))
}

// awaitTurns returns once every caller has had n more turns.
func (l *memberLoad) awaitTurns(n int) {
	l.f.Helper()
	for _, c := range l.callers {
		c.turns.Store(0)
	}
	for _, c := range l.callers {
		redistest.AwaitCount(l.f, "turns of "+c.name, n, func() int { return int(c.turns.Load()) })
	}
}

// stop waits until each caller has finished its turn. callLimit bounds that.
func (l *memberLoad) stop() {
	l.stopped.Store(true)
	l.running.Wait()
}
