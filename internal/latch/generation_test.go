package latch

import (
	"testing"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// Copies of a latch's client would otherwise start the same generations, so a waiter
// could miss that the latch has opened in between.
func TestAGenerationComesFromTheSystemsRandomNumbers(t *testing.T) {
	redistest.WantSystemRandom(t, func() int64 { return newGeneration("ready") })
}
