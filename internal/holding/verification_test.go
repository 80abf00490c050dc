package holding_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/engines"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/rlock"
)

// Redis has lost all holds. Renewals end those of the sample while their verification is
// in flight. Its replies are still evidence that older holds may be lost.
func TestASampleThatWasLostMeanwhileStillVerifiesAllHolds(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newFixture(t, time.Minute)
		e := engines.New(t, "holder", backend.Config{Redis: f.proxyClient, WatchdogTimeout: time.Minute})
		var holds []locking.Hold
		for i := range 1 + holding.VerifySampleSize {
			key := fmt.Sprint("order:", i)
			holds = append(holds, f.must(rlock.New(e, key, key).Lock(f.ctx())))
			time.Sleep(time.Millisecond)
		}
		oldest, sample := holds[0], holds[1:]
		holding.VerifyHolds(oldest)
		f.wantError("FLUSHALL", f.server.Do(f.ctx(), "FLUSHALL").Err(), nil)

		f.proxy.Decide(func(faultproxy.Command) faultproxy.Decision {
			return faultproxy.DelayReply(10 * time.Millisecond)
		})
		time.AfterFunc(5*time.Millisecond, func() {
			for _, h := range sample {
				holding.FailRenewal(h)
			}
		})
		holding.VerifyHolds(oldest)
		f.wantError("the hold outside the sample", oldest.Err(), locking.ErrLost)
	})
}
