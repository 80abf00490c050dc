package inspect

import (
	"context"
	"errors"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/script"
)

// A PartialError accompanies an incomplete result: part of a cluster is unavailable, and
// its keys are missing from the result.
type PartialError struct{ err error }

func (e PartialError) Error() string {
	return "part of the cluster is unavailable: " + e.err.Error()
}
func (e PartialError) Unwrap() error { return e.err }

// asPartial wraps err in a PartialError if it may affect only one node of a cluster. A
// refusal by Redis and the end of ctx are returned unchanged.
func (r *Reader) asPartial(ctx context.Context, err error) error {
	var partial PartialError
	_, cluster := r.rdb.(*redis.ClusterClient)
	if err == nil || !cluster || ctx.Err() != nil || script.ClassOf(err) == script.Refused || errors.As(err, &partial) {
		return err
	}
	return PartialError{err}
}

// IgnorePartial returns nil for a PartialError and err otherwise, for callers that can
// use an incomplete result.
func IgnorePartial(err error) error {
	var partial PartialError
	if errors.As(err, &partial) {
		return nil
	}
	return err
}
