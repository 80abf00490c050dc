package demo

import (
	"io"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

type lostHold struct{ noHold }

func (lostHold) Err() error { return holdfast.ErrLost }

// A stall between Lock and the work can outlast the lease. The next holder may then enter
// before or after this worker, and neither order is a violation.
func TestAWorkerThatLostItsHoldBeforeWorkingOverlapsNoOther(t *testing.T) {
	rdb := redis.NewClient(&redis.Options{Addr: redistest.StartMiniredis(t).Addr()})
	defer rdb.Close()
	w := &worker{out: io.Discard, occupancy: newOccupancySet(rdb, "demo:")}
	if _, err := w.enter(t.Context(), noHold{}, "next/1"); err != nil {
		t.Fatal(err)
	}
	if inside, err := w.enter(t.Context(), lostHold{}, "stalled/1"); err != nil || len(inside) > 0 {
		t.Errorf("overlapping sections: got %q and error %v, want none", inside, err)
	}
	if got := w.work(t.Context(), lostHold{}, 0); !got.IsZero() {
		t.Errorf("last valid time: got %v, want none", got)
	}
}
