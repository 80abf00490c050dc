package permissions

import (
	"slices"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tests/locktest"
)

// Without any one of the rules, an observer fails or sees a release late. The exceptions
// are the optional rules, and the pattern for names with braces.
func TestTheDocumentedACLForObserversIsSufficientAndMinimal(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		l := z.Client.RLock("shop:orders", holdfast.WithValue("value"))
		works := func(rules []string) bool {
			h := z.MustLock(l)
			defer z.MustUnlock(h)
			fixture.SetUser(z.T, []*redistest.Server{z.Server}, rules)
			rdb := dialServer(z.Server)()
			defer rdb.Close()
			c := z.NewClient(rdb)
			defer c.Close()
			o := locktest.Observe(z.T, c.RLock("shop:orders"))
			time.Sleep(locktest.Promptly)
			z.MustUnlock(h)
			time.Sleep(locktest.Promptly)
			return len(o.Holders) == 2 && (<-o.Holders).Value == "value"
		}
		rules := fixture.DocumentedACLOf(z.T, "observer", 1)
		if !works(rules) {
			z.Fatal("with the documented ACL: got an error or a late state, want neither")
		}
		for i, rule := range rules {
			required := (rule[0] == '+' || rule[0] == '~' || rule == "&redisson_lock__channel:{shop:*") && !slices.Contains(optionalRules, rule)
			if required && works(slices.Delete(slices.Clone(rules), i, i+1)) {
				z.Errorf("without %s: got success, want a failure, because the rule is documented as required", rule)
			}
		}
	})
}

// clusterObserverACL returns the observer's ACL with the documented changes for write locks and
// for a cluster.
func clusterObserverACL(t *testing.T) []string {
	return append(fixture.DocumentedACLOf(t, "observer", 1),
		"&redisson_rwlock:{shop:*", "&redisson_rwlock:shop:*", "-subscribe", "-unsubscribe",
		"+ssubscribe", "+sunsubscribe", "+cluster|slots", "+pubsub|shardnumsub", "+asking")
}

func TestTheDocumentedACLForObserversIsSufficientForAWriteLockOnACluster(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		redistest.NeedRedis(t, 7, 0, "no sharded channels")
		z, node := &fixture.Env{T: t}, redistest.StartClusterNode(t)
		fixture.SetUser(t, []*redistest.Server{node}, clusterObserverACL(t))
		rdb := dialCluster(node.Addr())()
		t.Cleanup(func() { _ = rdb.Close() })
		o := locktest.Observe(t, z.NewClient(rdb).ReadWriteLock("shop:orders").WriteLock())
		o.Want(locktest.Promptly, nil, "")
		time.Sleep(locktest.Promptly)

		h := z.MustLock(z.NewClient(node.Client(t)).ReadWriteLock("shop:orders", holdfast.WithValue("value")).WriteLock())
		o.Want(locktest.Promptly, h, "value")
		z.MustUnlock(h)
		o.Want(locktest.Promptly, nil, "")
	})
}

// This user may access the lock's key and channels, but not the value's key.
func TestAnACLWithoutTheValuesKeyRefusesOnlyValues(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		fixture.SetUser(z.T, []*redistest.Server{z.Server},
			[]string{"on", ">CHANGE-ME", "+@all", "~orders", "resetchannels", "&redisson_lock__channel:{orders}", "~redisson_lock_*"})
		rdb := dialServer(z.Server)()
		z.Cleanup(func() { _ = rdb.Close() })
		c := z.NewClient(rdb)
		for _, kind := range fixture.SingleKinds {
			l := kind.Lock(c, "orders")
			z.MustUnlock(z.MustLock(l))
			z.MustLock(l)
			if freed, err := l.ForceUnlock(z.Ctx()); !freed || err != nil {
				z.Errorf("ForceUnlock of %s: got %v, %v, want true", kind.Name, freed, err)
			}
			_, err := kind.Lock(c, "orders", holdfast.WithValue("value")).Lock(z.Ctx())
			z.WantAdvice("Lock with a value", err, "key")
			z.WantNoKeys("orders*")
		}
	})
}

// The key can be found but not written, so the failure comes after the lock was acquired.
func TestAnAcquireThatCannotStoreItsValueIsRolledBack(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		redistest.NeedRedis(z.T, 7, 0, "no read-only key patterns")
		z.Exec("ACL", "SETUSER", "default", "resetkeys", "~orders", "%R~*")
		_, err := z.Client.RLock("orders", holdfast.WithValue("value")).TryLock(z.Ctx(), 0, 0)
		z.WantRefusal("TryLock", err, "cannot store the value")
		z.AwaitFree(time.Second)
	})
}
