package quorum_test

import (
	"testing"

	"github.com/redis/go-redis/v9/logging"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/leakcheck"
)

func TestMain(m *testing.M) {
	redistest.SetDefaultParallelism(4)
	logging.Disable() // go-redis logs every failed dial, and these tests cause many
	leakcheck.Main(m)
}
