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

// sameSlotMultiKind is a multi lock of two names in one cluster slot.
var sameSlotMultiKind = locktest.Kind{
	Name: "multi in one slot", Group: "multi", New: fixture.MultiOf, ExpiryLease: time.Second,
	Names: func(name string) []string { return []string{name, "{" + name + "}"} },
}

// multiWithQuorumKind is a multi lock of a plain lock on each of three servers, and a
// quorum lock over the same servers.
var multiWithQuorumKind = locktest.Kind{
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

// Each of these tests runs the suite of package locktest for one lock type, on the
// backends that the type supports.
func TestRLockConformance(t *testing.T) { runSuite(t, fixture.PlainKind, backends) }

func TestFairLockConformance(t *testing.T)   { runSuite(t, fixture.FairKind, backends) }
func TestFencedLockConformance(t *testing.T) { runSuite(t, fixture.FencedKind, backends) }
func TestWriteLockConformance(t *testing.T)  { runSuite(t, fixture.WriteKind, backends) }
func TestReadLockConformance(t *testing.T)   { runSuite(t, fixture.ReadKind, backends) }
func TestMultiLockConformance(t *testing.T)  { runSuite(t, fixture.MultiKind, backends) }
func TestSameSlotMultiLockConformance(t *testing.T) {
	runSuite(t, sameSlotMultiKind, []locktest.Backend{fixture.MiniredisBackend, fixture.ClusterBackend})
}

func TestMixedMultiLockConformance(t *testing.T) {
	redistest.Long(t)
	runSuite(t, fixture.MixedMultiKind, []locktest.Backend{fixture.MiniredisBackend, fixture.RedisBackend, fixture.ClusterBackend})
}

func TestTwoServerMultiLockConformance(t *testing.T) {
	redistest.Long(t)
	runSuite(t, fixture.TwoServerMultiKind, []locktest.Backend{fixture.MiniredisBackend, fixture.RedisBackend})
}

func TestMultiLockWithAQuorumLockConformance(t *testing.T) {
	redistest.Long(t)
	runSuite(t, multiWithQuorumKind, []locktest.Backend{fixture.RedisBackend})
}

func TestRedLockConformance(t *testing.T) {
	runSuite(t, fixture.QuorumKind, []locktest.Backend{fixture.MiniredisBackend, fixture.RedisBackend})
}

// runSuite runs the conformance suite on each backend. With -short, only the plain lock
// runs on all of them. The others run on a single server, or on miniredis if the machine
// cannot run a server in virtual time.
func runSuite(t *testing.T, kind locktest.Kind, backends []locktest.Backend) {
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

// Commands and replies are delayed, sometimes for longer than a lease. Holds may be lost,
// but two owners never trust the lock at the same time.
func TestDelaysNeverYieldTwoHolders(t *testing.T) {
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

// This runs the scenarios of shared read locks, semaphores, latches, rate limiters and
// the advisory queue, also behind a key-prefix hook and a sharding proxy.
func TestSharedConformance(t *testing.T) {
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
