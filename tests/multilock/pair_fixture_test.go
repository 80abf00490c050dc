package multilock_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// A pairFixture is two servers for a multi lock, the second behind a fault proxy. The
// members on the first server are acquired first.
type pairFixture struct {
	first, second *redistest.Server
	proxy         *faultproxy.Proxy
	a, b          *holdfast.Client // of the first server, and of the second through the proxy
	otherA        *holdfast.Client // a contender on the first server
	otherB        *holdfast.Client // a contender on the second, without the proxy
}

func newPairFixture(t *testing.T, opts ...holdfast.Option) *pairFixture {
	f := &pairFixture{second: redistest.Start(t)}
	// Members are ordered by address. Both are replaced in each iteration, because it could
	// take thousands of servers to get below a proxy's low address.
	for f.first == nil || f.proxy.Addr() < f.first.Addr() {
		f.first, f.proxy = redistest.Start(t), faultproxy.New(t, f.second.Addr(), 1)
	}
	f.a, f.b = groups.NewClient(t, f.first.Addr(), opts...), groups.NewClient(t, f.proxy.Addr(), opts...)
	f.otherA, f.otherB = groups.NewClient(t, f.first.Addr(), opts...), groups.NewClient(t, f.second.Addr(), opts...)
	for _, c := range []*holdfast.Client{f.a, f.b} { // load the scripts
		if _, err := c.RLock("warm-up").IsLocked(groups.TestContext(t)); err != nil {
			t.Fatal(err)
		}
	}
	return f
}

// both returns a multi lock of "a" on the first server and "b" on the second. It passes
// the members in the reverse of the order of acquisition.
func (f *pairFixture) both() holdfast.Lock { return f.a.MultiLock(f.b.RLock("b"), f.a.RLock("a")) }

// faultAcquires applies d to every send of an acquire, whether of one lock or several.
func faultAcquires(proxy *faultproxy.Proxy, d faultproxy.Decision) {
	proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
		if slices.ContainsFunc(c.Args, func(arg string) bool { return strings.HasPrefix(arg, "rlock.acquire") }) {
			return d
		}
		return faultproxy.Pass
	})
}
