package failover

import (
	"testing"

	"github.com/redis/go-redis/v9/logging"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/leakcheck"
)

func TestMain(m *testing.M) {
	redistest.SetDefaultParallelism(16)
	logging.Disable() // go-redis logs every failed dial
	leakcheck.Main(m)
}
