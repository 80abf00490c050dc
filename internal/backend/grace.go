package backend

import (
	"cmp"
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

// AwaitGrace reports whether a single attempt that failed with err should be repeated, because
// it met a grace period, which has now ended. A job that tries only once would otherwise be
// skipped because of a failover that is already over. It returns false immediately if the
// deadline of ctx is too early.
func (b *Backend) AwaitGrace(ctx context.Context, err error) bool {
	grace := script.GraceOf(err)
	return grace != nil && outlasts(ctx, grace.Until) && b.Sleep(ctx, max(time.Until(grace.Until), 0), b.Closed)
}

// logGrace logs that the server of key has begun a grace period.
func (b *Backend) logGrace(key string, until time.Time) {
	args := []any{"until", until}
	if server := cmp.Or(b.Topology.ServerOf(key), b.Server.Address()); server != "" {
		args = append(args, "server", server)
	}
	b.Warn("Redis may have lost locks in a restart, failover or flush; new locks wait for the failover grace period", args...)
}
