package quorum_test

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A quorum lock inside a held multi lock is reentered directly, so both holds have the
// same owners. Each hold has a keeper, which reacquires missing members. A server that
// loses its key gets it back with a count of 2, whichever keeper runs first, and both
// holds stay valid.
func TestAReenteredNestedQuorumRestoresALostMemberWithBothHolds(t *testing.T) {
	fixture.WithKind(t, "multi of red", func(s *fixture.ThreeServers) {
		outer := s.Acquire(s.Lock)
		time.Sleep(3 * time.Second) // keepers run every 10 s; this staggers the two
		red := fixture.LockOfKind["red"]([3]*holdfast.Client{s.Links[0].Client, s.Links[1].Client, s.Links[2].Client})
		inner, err := red.Lock(outer.Context(context.Background()))
		if err != nil {
			s.Fatal(err)
		}
		for _, pause := range []time.Duration{0, 5 * time.Second} {
			for i, server := range s.Servers {
				time.Sleep(pause)
				server.Del("orders")
				time.Sleep(31 * time.Second) // time for a renewal and for both keepers
				owners, err := server.HKeys("orders")
				if err != nil || len(owners) != 1 || server.HGet("orders", owners[0]) != "2" {
					s.Errorf("owners on server %d: got %v, %v, want one with a count of 2", i, owners, err)
				}
				if outer.Err() != nil || inner.Err() != nil {
					s.Fatalf("outer and inner hold: got errors %v and %v, want both valid", outer.Err(), inner.Err())
				}
			}
		}
		s.Unlock(inner)
		s.Unlock(outer)
	})
}
