package multilock_test

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// Most calls wait for more than 300 ms. Ten accounts allow 50 transfers a second.
func TestMultiLocksKeepTheirThroughputAtAPeak(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLoadFixture(t, 1, ms)
		defer f.stop()
		var loops []*loop
		for range 2 {
			p := f.newProcess()
			accounts, names := p.members(10, plainMember)
			for range 24 {
				loops = append(loops, f.repeat(0, func(ctx context.Context) error {
					i := rand.Perm(len(accounts))
					return p[0].MultiLock(accounts[i[0]], accounts[i[1]]).Do(ctx, f.work(100*ms, names[i[0]], names[i[1]]))
				}))
			}
		}
		time.Sleep(time.Second)
		got := f.measure(5*time.Second, loops)
		if got.perSecond < 33 {
			t.Errorf("got %.0f transfers a second, want at least 33", got.perSecond)
		}
	})
}
