package quorum_test

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

const ms = time.Millisecond

// A loadFixture is a groups.Load, to which the files of this package add methods.
type loadFixture struct{ *groups.Load }

func newLoadFixture(t *testing.T, servers int, roundTrip time.Duration) *loadFixture {
	return &loadFixture{groups.NewLoad(t, servers, roundTrip)}
}
