package waiting

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The gate keeps changing hands, because each call holds it for one round that times out.
func TestQueuedQuorumCallsNoticeAnOutageThatSparesTheirGate(t *testing.T) {
	forEachType(t, quorumTypes, func(z *fixture.Env, kind string) {
		occupy(z, kind)
		p := &process{}
		noRetry := holdfast.WithRetry(pauses(0, 0))
		p.clients[0] = z.DirectClient(noRetry)
		for i := 1; i < len(p.clients); i++ {
			p.clients[i] = z.NewClient(z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.DB = i }), noRetry)
		}
		calls := startCalls(z, 20, p.open(kind))
		time.Sleep(200 * time.Millisecond)
		z.Proxy.BlackHole(true)
		defer z.Proxy.BlackHole(false)
		_, err := p.clients[0].RLock("orders").ForceUnlock(z.Ctx())
		z.WantError("ForceUnlock", err, nil)
		start := time.Now()
		for _, w := range calls {
			wantFailure(z, w, holdfast.ErrUnavailable, start, 0, 7500*time.Millisecond) // two rounds and the probes
		}
	})
}
