package ratelimiter

import (
	"testing"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// Redis would otherwise take the request of a client's copy for a duplicate, and not
// count its permits.
func TestAGrantIDComesFromTheSystemsRandomNumbers(t *testing.T) {
	redistest.WantSystemRandom(t, newID)
}
