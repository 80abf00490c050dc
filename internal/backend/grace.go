package backend

import (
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
