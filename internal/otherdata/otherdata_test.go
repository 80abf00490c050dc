package otherdata

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/scripts"
	"github.com/holdfast-go/holdfast/internal/script"
)

func TestADelayedRestoreOfATTLSparesALaterHold(t *testing.T) {
	redistest.OnEachBackend(t, func(t *testing.T, rdb *redis.Client) {
		sender := scripts.Open(t, rdb, Scripts()...)
		scripts.Step(t, rdb, sender, "HSET orders 0198f000-0000-7000-8000-000000000001:42 1")
		for _, hold := range []any{"EXPIRE orders 3600", script.Op{Script: pin, Keys: []string{"orders"}}} {
			scripts.Step(t, rdb, sender, hold)
			scripts.Step(t, rdb, sender, RestoreTTL("orders", time.Second))
			if got := rdb.PTTL(t.Context(), "orders").Val(); got < time.Minute {
				t.Errorf("got a TTL of %v, want the hold's", got)
			}
		}
	})
}
