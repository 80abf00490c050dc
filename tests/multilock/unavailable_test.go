package multilock_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// Some servers refuse the lock, the others are silent. As long as these could make the difference, that is ErrUnavailable.
func TestServersThatRefuseAndServersThatAreSilent(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		p := newParliament(t, 3)
		multi := p.clients[0].MultiLock(p.members[0], p.members[2])
		p.dark(true, 2)
		for refusing, row := range []struct {
			lock        holdfast.Lock
			unavailable bool
		}{
			0: {multi, true},
			1: {multi, false},
			2: {p.lock, false},
		} {
			if refusing > 0 {
				p.servers[refusing-1].Do(within(t), "SET", "orders", "theirs") // WRONGTYPE
			}
			var calls sync.WaitGroup
			for deed, call := range map[string]func(ctx context.Context) error{
				"TryLock":     func(ctx context.Context) error { _, err := row.lock.TryLock(ctx, 0, 0); return err },
				"ForceUnlock": func(ctx context.Context) error { _, err := row.lock.ForceUnlock(ctx); return err },
				"IsLocked":    func(ctx context.Context) error { _, err := row.lock.IsLocked(ctx); return err },
			} {
				if deed == "TryLock" && refusing == 1 {
					continue // it asks one after the other, and the silent one may be the first
				}
				calls.Go(func() {
					err := call(within(t))
					if err == nil || errors.Is(err, holdfast.ErrUnavailable) != row.unavailable || strings.Contains(err.Error(), "WRONGTYPE") == row.unavailable {
						t.Errorf("%s of %s, %d refuse: got %v, which is ErrUnavailable: %v, want %v",
							deed, row.lock.Name(), refusing, err, errors.Is(err, holdfast.ErrUnavailable), row.unavailable)
					}
				})
			}
			calls.Wait()
		}
		p.servers[1].Do(within(t), "DEL", "orders")
		p.dark(true, 1)
		_, err := p.lock.TryLock(within(t), 0, 0)
		says(t, "TryLock, one refuses", err, "WRONGTYPE")
		want(t, "TryLock, one refuses", err, holdfast.ErrUnavailable)
	})
}
