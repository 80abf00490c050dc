package redistest

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
)

// IsEpochMarker reports whether key is the marker of the failover grace period, which outlives
// the locks on its server.
func IsEpochMarker(key string) bool {
	return strings.Contains(key, "holdfast_recovery") && strings.HasSuffix(key, ":epoch")
}

// LockKeys returns the keys of a server that match the glob pattern, except epoch markers.
func LockKeys(ctx context.Context, server redis.Cmdable, pattern string) ([]string, error) {
	keys, err := server.Keys(ctx, pattern).Result()
	return slices.DeleteFunc(keys, IsEpochMarker), err
}

// LockKeys calls [LockKeys] with the server's own connection, and fails the test after an error.
func (s *Server) LockKeys(t testing.TB, pattern string) []string {
	t.Helper()
	keys, err := LockKeys(context.Background(), s.admin, pattern)
	if err != nil {
		t.Fatalf("KEYS %s: %v", pattern, err)
	}
	return keys
}
