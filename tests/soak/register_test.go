package main

import (
	"fmt"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A hold that enters the register gets the holds that it conflicts with, and evicts them.
// Readers conflict neither with each other nor with the write hold under which they read.
// A hold that has left conflicts with nothing.
func TestTheRegisterReturnsAndRemovesConflictingHolds(t *testing.T) {
	server, err := redistest.Launch()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	r := register{redis.NewClient(&redis.Options{Addr: server.Addr()})}
	defer r.rdb.Close()
	for _, step := range []struct {
		hold       string
		reads      bool
		underWrite string
		want       string
	}{
		{"r1", true, "", "[]"}, {"r2", true, "", "[]"}, {"w1", false, "", "[r1 r2]"}, {"r3", true,
			"w1", "[]"}, {"r4", true, "", "[w1]"}, {"w2", false, "", "[r3 r4]"}, {"w3", false, "", "[w2]"},
	} {
		conflicts, err := r.enter("a", step.hold, step.reads, step.underWrite)
		if got := fmt.Sprint(conflicts); err != nil || got != step.want {
			t.Errorf("conflicts of %s: got %s and the error %v, want %s", step.hold, got, err, step.want)
		}
	}
	if err := r.leave("a", "w3"); err != nil {
		t.Fatal(err)
	}
	if conflicts, err := r.enter("a", "w4", false, ""); err != nil || len(conflicts) > 0 {
		t.Errorf("conflicts in an empty register: got %v and the error %v, want none", conflicts, err)
	}
}
