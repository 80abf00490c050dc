package holds

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tracing"
)

// unusualNames lists lock names with special characters. Any bytes are valid on a single
// server. On a cluster, a name must put the lock and its channel in the same slot.
var unusualNames = []struct {
	name    string
	cluster bool // whether the name is also valid on a cluster
}{
	{"\n", true}, {"\x00\xff\xfe", true}, {`"; redis.call('FLUSHALL') --`, true}, {"*3\r\n$3\r\nDEL", true},
	{"KEYS[1]", true}, {"%s%d", true}, {strings.Repeat("n", 4096), true}, {"{orders}:1", true}, {" ", true},
	{"a{b}c", true}, {"{a}{b}", true}, {"名前", true},
	{"{}", false}, {"{}x", false}, {"a{", false}, {"a}b", false}, {"}", false}, {"a{b", false}, {"a{}b{c}", false},
}

// Names are never interpreted as Lua, RESP or a format string, and a release wakes the
// waiters of such a name. A cluster rejects names whose braces would put the lock's keys
// in different slots. Empty names and those over 4,096 bytes are always rejected.
func TestAnyBytesAreAValidNameUnlessTheySplitAClusterSlot(t *testing.T) {
	t.Parallel()
	z := fixture.New(t)
	cluster := redistest.StartCluster(t, 3, 0)
	clusterClient := z.NewClient(cluster.Client(t))
	for _, row := range unusualNames {
		wantUsableName(z, z.Client, row.name)
		if row.cluster {
			wantUsableName(z, clusterClient, row.name)
			continue
		}
		wantInvalidName(z, clusterClient, row.name)
	}
	for _, c := range []*holdfast.Client{z.Client, clusterClient} {
		wantInvalidName(z, c, "")
		wantInvalidName(z, c, strings.Repeat("n", 4097))
	}
	if n := len(z.Server.LockKeys(z, "*")); n != 0 {
		z.Errorf("got %v remaining keys, want 0", n)
	}

	r := fixture.NewRecorder()
	recorded := r.Options()
	waiter, clusterWaiter := z.DirectClient(recorded...), z.NewClient(cluster.Client(t), recorded...)
	for _, row := range unusualNames {
		if t.Failed() {
			return // each missed wake-up takes 5 s
		}
		wantWokenByRelease(z, r, z.Client.RLock(row.name), waiter.RLock(row.name))
		if row.cluster {
			wantWokenByRelease(z, r, clusterClient.RLock(row.name), clusterWaiter.RLock(row.name))
		}
	}
}

// wantUsableName checks that a lock with this name can be acquired, passed to a waiter of
// the same client, and released.
func wantUsableName(z *fixture.Env, c *holdfast.Client, name string) {
	z.Helper()
	l := c.RLock(name)
	h, err := l.Lock(z.Ctx())
	if err != nil {
		z.Errorf("Lock of %q: %v", name, err)
		return
	}
	w := fixture.StartWaiter(z.Ctx(), l)
	_, err = l.TryLock(z.Ctx(), 0, 0)
	z.WantError("TryLock", err, holdfast.ErrNotAcquired)
	z.MustUnlock(h)
	z.AwaitAndUnlock(time.Second, w)
	if locked, err := l.IsLocked(z.Ctx()); locked || err != nil || l.Name() != name {
		z.Errorf("IsLocked of %q after Unlock: got %v, %v and the name %q, want false and the same name", name, locked, err, l.Name())
	}
}

// wantWokenByRelease checks that the release of a lock wakes a waiter of another client,
// which must report to r.
func wantWokenByRelease(z *fixture.Env, r fixture.Recorder, holder, waiter holdfast.Lock) {
	z.Helper()
	h := z.MustLock(holder)
	w := fixture.StartWaiter(z.Ctx(), waiter)
	r.AwaitEvent(z, tracing.EventWakeUp) // the subscription is confirmed
	released := time.Now()
	z.MustUnlock(h)
	z.AwaitAndUnlock(fixture.Timeout, w)
	r.WantWokenByMessage(z, fmt.Sprintf("the waiter for %q", waiter.Name()), released)
}

// wantInvalidName checks that operations on a lock with this name fail with
// ErrInvalidName.
func wantInvalidName(z *fixture.Env, c *holdfast.Client, name string) {
	z.Helper()
	_, err := c.RLock(name).TryLock(z.Ctx(), 0, 0)
	_, queryErr := c.RLock(name).IsLocked(z.Ctx())
	_, forceErr := c.RLock(name).ForceUnlock(z.Ctx())
	for _, err := range []error{err, queryErr, forceErr} {
		if !errors.Is(err, holdfast.ErrInvalidName) {
			z.Errorf("%q: got %v, want ErrInvalidName", name, err)
		}
	}
}
