package errorrules

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A lateContext expires without closing its Done channel. A sleeping caller sees the same
// if its timer fires together with the deadline.
type lateContext struct {
	context.Context
	deadline time.Time
}

func (c lateContext) Err() error {
	if time.Now().Before(c.deadline) {
		return nil
	}
	return context.DeadlineExceeded
}

func TestExtendReportsTheCauseIfItsDeadlineCoincidesWithARetry(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		w := newWorld(t, redistest.Start(t))
		h := w.MustLock(w.faulty[0].RLock("orders"))
		w.reply("LOADING Redis is loading the dataset in memory")
		err := h.Extend(lateContext{context.Background(), time.Now().Add(500 * time.Millisecond)}, time.Minute)
		fixture.WantOutcome(t, "Extend", err, fixture.Outcome{Unavailable: true, DeadlineExceeded: true})
	})
}

// A cluster client's first call has to find out how releases are published.
func TestAQueryRetriesTheFirstProbeOfACluster(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := &fixture.Env{T: t, Server: redistest.StartClusterNode(t)}
		rdb := redistest.NewClusterClient(&redis.ClusterOptions{Addrs: []string{z.Server.Addr()}})
		t.Cleanup(func() { _ = rdb.Close() })
		var probes atomic.Int64
		rdb.AddHook(fixture.CommandHook(func(_ context.Context, cmd redis.Cmder) error {
			if cmd.Name() == "pubsub" && probes.Add(1) == 1 {
				return fixture.ErrorReply("CLUSTERDOWN The cluster is down")
			}
			return nil
		}))
		_, err := z.NewClient(rdb).RLock("orders").IsLocked(z.Ctx())
		z.WantError("IsLocked", err, nil)
	})
}
