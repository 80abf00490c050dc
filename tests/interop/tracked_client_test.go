package interop

import (
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A trackedClient is a go-redis client that knows which commands are in flight.
//
// If a reply is slow, holdfast sends a duplicate and returns with the first reply. The
// other command still runs, and would undo a reset that the test makes in the meantime.
type trackedClient struct {
	redis.UniversalClient
	inFlight sync.Map // of channels that are closed when their command returns
}

// newTrackedClient returns a client that is closed when the test ends.
func newTrackedClient(t *testing.T, d *deployment) *trackedClient {
	t.Helper()
	c := &trackedClient{UniversalClient: d.rdb()}
	t.Cleanup(func() { _ = c.Close() })
	c.AddHook(redistest.Around(c.track))
	if cluster, ok := c.UniversalClient.(*redis.ClusterClient); ok {
		cluster.OnNewNode(func(node *redis.Client) { node.AddHook(redistest.Around(c.track)) })
	}
	// A cluster client's first command loads the slots, which is too slow to do in parallel.
	if err := c.Exists(t.Context(), "any").Err(); err != nil {
		t.Fatal(err)
	}
	return c
}

// settle waits for the commands that are in flight. The client's timeouts bound the wait.
func (c *trackedClient) settle() {
	for returned := range c.inFlight.Range {
		<-returned.(chan struct{})
	}
}

func (c *trackedClient) track(send func() error, _ ...redis.Cmder) error {
	returned := make(chan struct{})
	c.inFlight.Store(returned, nil)
	defer c.inFlight.Delete(returned)
	defer close(returned)
	return send()
}
