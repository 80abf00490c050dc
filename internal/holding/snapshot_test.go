package holding_test

import (
	"errors"
	"regexp"
	"testing"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/locking"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/engines"
	"github.com/holdfast-go/holdfast/rlock"
)

// Two engines with the same configuration are what a snapshot leaves if it is restored
// twice. With the same owner, Redis would take the second acquire for a duplicate.
func TestTwoCopiesOfAClientExcludeEachOther(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		for i, want := range []error{nil, locking.ErrNotAcquired} {
			e := engines.New(t, "copy", backend.Config{Redis: server.Client(t)})
			l := rlock.New(e, "orders", "orders", locking.LockOptions{})
			if _, err := l.Lock(t.Context(), engines.Try(0, 0)); !errors.Is(err, want) {
				t.Errorf("copy %d: got %v, want %v", i+1, err, want)
			}
		}
	})
}

// Package otherdata recognizes such a number, and it fits Redisson's thread ID.
func TestAnOwnersNumberHas16Digits(t *testing.T) {
	t.Parallel()
	e := engines.New(t, "shop", backend.Config{Redis: redistest.StartMiniredis(t).Client(t)})
	form := regexp.MustCompile(`^shop:[1-9]\d{15}$`)
	for range 1000 {
		if id := e.Client.NewID(); !form.MatchString(id) {
			t.Fatalf("got %s, want a match for %s", id, form)
		}
	}
}

func TestAnOwnerComesFromTheSystemsRandomNumbers(t *testing.T) {
	redistest.WantSystemRandom(t, new(holding.Client).NewID)
}
