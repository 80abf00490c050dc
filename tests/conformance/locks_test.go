package conformance

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tests/locktest"
)

// slotted are of two names in one slot.
var slotted = locktest.Kind{
	Name: "multi in one slot", Group: "multi", New: fixture.MultiOf, ExpiryLease: time.Second,
	Names: func(name string) []string { return []string{name, "{" + name + "}"} },
}

// elected are of a name on each of three servers and of a quorum lock over these.
var elected = locktest.Kind{
	Name: "multi of plain locks and a quorum lock", Group: "multi", HasQuorum: true, Servers: 3,
	ExpiryLease: 4 * time.Second, WatchdogLease: 10 * time.Second,
	New: func(c []*holdfast.Client, names []string, opts ...holdfast.LockOption) holdfast.Lock {
		red := c[0].RedLock(c[0].RLock(names[1], opts...), c[1].RLock(names[1], opts...), c[2].RLock(names[1], opts...))
		return c[0].MultiLock(red, c[2].RLock(names[0], opts...), c[1].RLock(names[0], opts...), c[0].RLock(names[0], opts...))
	},
	Names: func(name string) []string { return []string{name, name + "-red"} },
	Title: func(name string) string {
		return fmt.Sprintf("multi(red(%[1]s-red, %[1]s-red, %[1]s-red), %[1]s, %[1]s, %[1]s)", name)
	},
}

var backends = []locktest.Backend{fixture.MiniredisBackend, fixture.RedisBackend, fixture.ClusterBackend, fixture.SentinelBackend}

// The one suite of promises, for each kind on every backend that it can be on.
func TestRLockPromises(t *testing.T) { promises(t, fixture.PlainKind, backends) }

func TestFairLockPromises(t *testing.T)   { promises(t, fixture.FairKind, backends) }
func TestFencedLockPromises(t *testing.T) { promises(t, fixture.FencedKind, backends) }
func TestWriteLockPromises(t *testing.T)  { promises(t, fixture.WriteKind, backends) }
func TestReadLockPromises(t *testing.T)   { promises(t, fixture.ReadKind, backends) }
func TestMultiLockPromises(t *testing.T)  { promises(t, fixture.MultiKind, backends) }
func TestMultiLockOfASlotPromises(t *testing.T) {
	promises(t, slotted, []locktest.Backend{fixture.MiniredisBackend, fixture.ClusterBackend})
}
func TestMultiLockOfKindsPromises(t *testing.T) {
	redistest.Long(t)
	promises(t, fixture.MixedMultiKind, []locktest.Backend{fixture.MiniredisBackend, fixture.RedisBackend, fixture.ClusterBackend})
}
func TestMultiLockOfServersPromises(t *testing.T) {
	redistest.Long(t)
	promises(t, fixture.TwoServerMultiKind, []locktest.Backend{fixture.MiniredisBackend, fixture.RedisBackend})
}

func TestMultiLockWithAQuorumLockPromises(t *testing.T) {
	redistest.Long(t)
	promises(t, elected, []locktest.Backend{fixture.RedisBackend})
}
func TestRedLockPromises(t *testing.T) {
	promises(t, fixture.QuorumKind, []locktest.Backend{fixture.MiniredisBackend, fixture.RedisBackend})
}

// promises runs the conformance suite. With -short, the plain lock runs on every
// backend. The others run on a single server, or on miniredis if the machine cannot
// run that in virtual time.
func promises(t *testing.T, kind locktest.Kind, backends []locktest.Backend) {
	t.Parallel()
	for _, backend := range backends {
		t.Run(backend.Name, func(t *testing.T) {
			fallback := backend.Name == fixture.MiniredisBackend.Name && !redistest.CanStartVirtual()
			if kind.Name != fixture.PlainKind.Name && backend.Name != fixture.RedisBackend.Name && !fallback {
				redistest.Long(t)
			}
			t.Parallel()
			locktest.Run(t, kind, backend)
		})
	}
}

// What comes late ends holds, and never has one trusted beside another owner's.
func TestLateAnswersNeverLetTwoOwnersIn(t *testing.T) {
	t.Parallel()
	for _, kind := range []locktest.Kind{fixture.PlainKind, fixture.FairKind, fixture.FencedKind, fixture.MultiKind} {
		for _, backend := range []locktest.Backend{fixture.MiniredisBackend, fixture.RedisBackend} {
			redistest.RunVirtual(t, kind.Name+" on "+backend.Name, func(t *testing.T) {
				if backend.Name == fixture.MiniredisBackend.Name {
					redistest.Long(t)
				}
				locktest.RunWithDelays(t, kind, backend)
			})
		}
	}
}

func TestSharedPromises(t *testing.T) {
	t.Parallel()
	for _, backend := range append(slices.Clone(backends), fixture.KeyPrefixBackend, fixture.ProxyBackend) {
		t.Run(backend.Name, func(t *testing.T) {
			if !backend.Virtual {
				redistest.Long(t)
			}
			t.Parallel()
			locktest.RunShared(t, backend)
		})
	}
}
