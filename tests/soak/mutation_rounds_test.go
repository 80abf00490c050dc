package main

import (
	"slices"
	"testing"

	"github.com/holdfast-go/holdfast/internal/mutations"
)

// The two lists are joined by name, so a mutation without a round would never run.
func TestEveryMutationHasOneRound(t *testing.T) {
	var got, want []string
	for _, m := range mutationRounds {
		got = append(got, m.name)
	}
	for _, m := range mutations.Soak {
		want = append(want, m.Name)
	}
	if !slices.Equal(got, want) {
		t.Errorf("mutations with a round: got %q, want %q", got, want)
	}
}
