package main

import (
	"context"
	"errors"
	"io"
	"log"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

func TestACancellationStopsTheMigrationOnlyBetweenSteps(t *testing.T) {
	log.SetOutput(io.Discard)
	redistest.Virtual(t, func(t *testing.T) {
		rdb := redistest.Start(t).Client(t)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(150*time.Millisecond, cancel) // during the second step
		if err := migrate(ctx, rdb); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want Canceled", err)
		}
		if n, err := rdb.SCard(t.Context(), "example:migration:steps").Result(); n != 2 || err != nil {
			t.Errorf("got %d completed steps (%v), want 2", n, err)
		}
	})
}
