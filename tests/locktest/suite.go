package locktest

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A Kind is a lock type under test. Only Name and New are required.
type Kind struct {
	Name string

	// New creates the lock from one client per server. opts apply to each member.
	New func(clients []*holdfast.Client, names []string, opts ...holdfast.LockOption) holdfast.Lock
	// NewConflicting creates a lock that conflicts with a shared kind: a write lock for a
	// read lock. A scenario's first lock of a name comes from New, and the later ones from
	// NewConflicting. It is nil for an exclusive kind.
	NewConflicting func(clients []*holdfast.Client, names []string, opts ...holdfast.LockOption) holdfast.Lock

	// Names returns the members' names on each server. The default is only name.
	Names func(name string) []string
	// Title returns the expected result of the lock's Name method. The default is derived
	// from Group and Names.
	Title func(name string) string

	Servers int    // the number of servers; 0 means 1
	Group   string // "multi" or "red" for a lock with members, otherwise empty
	Channel string // the prefix of the release channel, unless it is a plain lock's

	ExpiryLease   time.Duration // the lease in scenarios about expiry; at least minLease
	WatchdogLease time.Duration // a longer lease for the other scenarios in virtual time

	HasQuorum           bool // the lock is or contains a quorum lock
	HasFairQueue        bool // waiters join a fair queue, and leave it in the background
	NoMinHoldOrGiveAway bool // WithMinHold and GiveAway are not supported
}

// shortestLease returns the shortest lease with which the kind can be acquired. A lock
// with members needs more replies, and therefore more time.
func (k Kind) shortestLease() time.Duration {
	if k.Group == "" {
		return 100 * time.Millisecond
	}
	return 500 * time.Millisecond
}

// isQuorum reports whether the kind is a quorum lock. Its contenders can split the
// members so that none of them gets a free lock, and its waiters are not queued.
func (k Kind) isQuorum() bool { return k.Group == "red" }

func (k Kind) names(name string) []string {
	if k.Names == nil {
		return []string{name}
	}
	return k.Names(name)
}

// title returns the expected result of the lock's Name method.
func (k Kind) title(name string) string {
	if k.Title != nil {
		return k.Title(name)
	}
	if k.Group == "" {
		return name
	}
	names := k.names(name)
	for len(names) < k.Servers {
		names = append(names, names[0])
	}
	return k.Group + "(" + strings.Join(names, ", ") + ")"
}

// A Backend is a deployment of Redis on which the suite runs. Start starts its servers
// for one test, and returns a function that connects a new Redis client to them.
type Backend struct {
	Name  string
	Start func(t *testing.T) (dial func() redis.UniversalClient)

	// Virtual runs each scenario in virtual time, with its own servers.
	Virtual bool

	// Deploy starts servers that can fail over, for the failover scenario. Optional.
	Deploy func(t *testing.T) Deployment

	// Connect derives the Redis client for holdfast from a dialed one, which the suite
	// also uses to inspect keys. It may add a hook or log in as another user. Optional.
	Connect func(rdb redis.UniversalClient) redis.UniversalClient

	// Prepare is called with each new client. Optional.
	Prepare func(t *testing.T, c *holdfast.Client, rdb redis.UniversalClient)

	NamePrefix string // added by the name mapper
	KeyPrefix  string // added to keys, but not to channels, by the hook of Connect
	Sharded    bool   // there is a sharding proxy
	NoPubSub   bool   // SUBSCRIBE is not supported
	NoQueue    bool   // the commands of the advisory queue are forbidden
}

// Run runs every scenario for one kind on one backend.
func Run(t *testing.T, kind Kind, backend Backend) { run(t, kind, backend, scenarios) }

func run(t *testing.T, kind Kind, backend Backend, scenarios []scenario) {
	start := func(t *testing.T) (dials []func() redis.UniversalClient) {
		for range max(kind.Servers, 1) {
			dials = append(dials, backend.Start(t))
		}
		return dials
	}
	if backend.Virtual {
		for _, s := range scenarios {
			redistest.RunVirtual(t, s.name, func(t *testing.T) { s.test(newFixture(t, kind, backend, start(t))) })
		}
		return
	}
	dials := start(t)
	for _, s := range scenarios {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			s.test(newFixture(t, kind, backend, dials))
		})
	}
	if backend.Deploy == nil {
		return
	}
	t.Run("a hold and a waiter survive a failover", func(t *testing.T) {
		redistest.Long(t)
		t.Parallel()
		// Separate servers, because the failover would disturb the other scenarios.
		d := backend.Deploy(t)
		survivesFailover(newFixture(t, kind, backend, []func() redis.UniversalClient{d.Dial}), d.Failover)
	})
}

// A scenario is one subtest. Its name states the guarantee that it checks.
type scenario struct {
	name string
	test func(f *fixture)
}

var scenarios = slices.Concat(exclusion, batching, holding, waiting, validation, features, values, hostFaults("holds", openLock))
