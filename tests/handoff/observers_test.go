package handoff

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/locktest"
)

// observe starts an observer in c, and waits until it has subscribed.
func (z *scene) observe(c *holdfast.Client) *locktest.Observer {
	z.Helper()
	o := locktest.Observe(z.T, z.kind.open(c))
	o.Want(moment, z.holder, "")
	time.Sleep(moment)
	return o
}

func TestObserversDoNotPreventAGrant(t *testing.T) {
	forGrantedKinds(t, func(z *scene) {
		p := z.newPeer()
		w := z.join(z.Context(), p)
		z.observe(z.DirectClient())
		o := z.observe(p.client)
		z.release()
		o.Want(moment, z.wantAccepted(moment, p, w), "")
	})
}

// A member of a multi lock waits on the shared channel, in a client that also observes.
func TestAWaiterAmongObserversPreventsAGrant(t *testing.T) {
	forGrantedKinds(t, func(z *scene) {
		p, c := z.newPeer(), z.DirectClient()
		z.join(z.Context(), p)
		z.observe(c)
		z.StartAcquire(c.MultiLock(z.kind.open(c), c.RLock("stock")).Lock)
		time.Sleep(moment)
		z.release()
		time.Sleep(moment)
		if message := p.lastGrant.Load(); message != "" {
			z.Errorf("got the grant %q, want none", message)
		}
	})
}

func TestAWaiterWithAValueGetsNoGrant(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newScene(t, plain)
		l := z.DirectClient().RLock("orders", holdfast.WithValue("value"))
		w := z.followLock(z.Context(), l)
		if entry := z.lastEntry(); entry[1][0] == '0' {
			z.Errorf("got the entry %q, want one that names no owner", entry)
		}
		z.release()
		h := z.await(moment, w)
		locktest.WantHolder(t, l, h, "value")

		// Its own release makes a grant, and the recipient does not inherit the value.
		z.holder = h
		z.addPlaceholders()
		p := z.newPeer()
		w = z.join(z.Context(), p)
		z.release()
		locktest.WantHolder(t, l, z.wantAccepted(moment, p, w), "")
		z.WantNoKeys(keys.Value("orders"))
	})
}
