package holdfast

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/script"
)

// checkConfirmation verifies that a master supports the client's WithRecoveryDelay and
// WithReplicaAcks, if any, and starts its marker. node is nil except on a cluster.
func (c *Client) checkConfirmation(ctx context.Context, node *redis.Client, report *checkReport) {
	confirmation, rdb := c.engine.Backend.SenderOptions.Confirmation, c.rdb
	if !confirmation.Enabled() {
		return
	}
	if node != nil {
		rdb = node
	}
	server := addressOf(rdb)
	recovering, err := c.engine.Backend.Confirmer.Check(node)
	replicas, counted := 0, false
	if n := confirmation.Acks; n > 0 {
		replicas, counted = connectedReplicas(ctx, rdb)
		if n < (replicas+1)/2 {
			report.addWarning(FindingServer, server, fmt.Errorf("with %d replicas, WithReplicaAcks must be at least %d, or two primaries can both get %d acknowledgements", replicas, (replicas+1)/2, n))
		}
	}
	var acks *script.AcksError
	switch {
	case errors.As(err, &acks) && counted && replicas < acks.Want:
		report.addUnacknowledged(server, fmt.Errorf("%s: the master has %d connected replicas, and WithReplicaAcks needs %d; "+
			"unless a replica is about to return, add one or lower WithReplicaAcks: %w", noLocks, replicas, acks.Want, err))
	case acks != nil:
		report.addUnacknowledged(server, fmt.Errorf("%s until enough replicas respond for WithReplicaAcks: %w", noLocks, err))
	case findingKindOf(err) == FindingRefused && !script.IsHookPanic(err):
		report.addFailure(FindingServer, server, err)
	case err != nil:
		report.addError(server, err)
	case recovering != nil:
		report.addWarning(FindingUnavailable, server, fmt.Errorf("no new lock is granted yet: %w", recovering))
	}
}

// connectedReplicas returns the number of a master's replicas, if INFO reports it.
func connectedReplicas(ctx context.Context, rdb redis.UniversalClient) (n int, ok bool) {
	n, err := strconv.Atoi(parseInfo(rdb.Info(ctx, "replication").Val())["connected_slaves"])
	return n, err == nil
}
