package otherdata

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/scripts"
)

func TestADelayedRestoreOfATTLSparesALaterHold(t *testing.T) {
	redistest.OnEachBackend(t, func(t *testing.T, rdb *redis.Client) {
		sender := scripts.Open(t, rdb, Scripts()...)
		scripts.Step(t, rdb, sender, "HSET orders 0198f000-0000-7000-8000-000000000001:42 1")
		scripts.Step(t, rdb, sender, "EXPIRE orders 3600")
		scripts.Step(t, rdb, sender, RestoreTTL("orders", time.Second))
		if got := rdb.PTTL(t.Context(), "orders").Val(); got < time.Minute {
			t.Errorf("got a TTL of %v, want the hold's", got)
		}
	})
}
