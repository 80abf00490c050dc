package progress

import (
	"math"
	"math/rand/v2"
	"time"
)

// dice draw the random values of a scenario.
type dice struct{ *rand.Rand }

func newDice(seed, stream uint64) dice { return dice{rand.New(rand.NewPCG(seed, stream))} }

func (d dice) oneIn(n int) bool { return d.IntN(n) == 0 }

// between draws from a log-uniform distribution.
func (d dice) between(low, high float64) float64 { return low * math.Pow(high/low, d.Float64()) }

func (d dice) duration(low, high time.Duration) time.Duration {
	return time.Duration(d.between(float64(low), float64(high))).Round(time.Microsecond)
}

// about draws a duration within 20% of mean.
func (d dice) about(mean time.Duration) time.Duration {
	return time.Duration(float64(mean) * (0.8 + 0.4*d.Float64()))
}

// pause draws the time between two arrivals of a Poisson process.
func (d dice) pause(mean time.Duration) time.Duration {
	return time.Duration(d.ExpFloat64() * float64(mean))
}
