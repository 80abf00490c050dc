package deadlock

import (
	"flag"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/leakcheck"
)

var (
	seed     = flag.Uint64("seed", 1, "the seed of the random workloads and faults")
	duration = flag.Duration("duration", 0, "the minimum duration of a seeded test (default 30s without -short)")
)

func TestMain(m *testing.M) {
	logging.Disable() // go-redis logs every failed dial
	if config := os.Getenv(workerVariable); config != "" {
		runWorker(config)
		return
	}
	redistest.SetDefaultParallelism(16) // the tests mostly wait for the detector
	if *duration == 0 && !testing.Short() {
		*duration = 30 * time.Second
	}
	leakcheck.Main(m)
}

// A random is one of the seed's independent streams of choices.
type random struct{ *rand.Rand }

func newRandom(stream int) random { return random{rand.New(rand.NewPCG(*seed, uint64(stream)))} }

func (r random) oneIn(n int) bool { return r.IntN(n) == 0 }

// seconds returns a duration between low and high seconds.
func (r random) seconds(low, high float64) time.Duration {
	return time.Duration((low + r.Float64()*(high-low)) * float64(time.Second))
}

// coverageTimeout is how long a seeded test continues beyond -duration if it has not yet
// exercised the detector. After that it fails.
const coverageTimeout = 2 * time.Minute
