package fairlock

import (
	"os"
	"testing"

	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

func TestMain(m *testing.M) {
	if os.Getenv(fairProcessArgs) != "" {
		runFairProcess()
		return
	}
	fixture.Main(m)
}
