package waiting

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// threeTries is a policy of somebody's own: two pauses, then the end.
type threeTries struct{ paused int }

func newThreeTries() *threeTries { return &threeTries{} }

func (p *threeTries) Reset() { p.paused = 0 }

func (p *threeTries) NextBackOff() time.Duration {
	if p.paused++; p.paused > 2 {
		return -1
	}
	return time.Millisecond
}

func TestAPolicyOfSomebodysOwn(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		c := fixture.NewClient(t, redistest.StartMiniredis(t).Client(t))
		if _, err := c.RLock("orders").Lock(t.Context()); err != nil {
			t.Fatal(err)
		}
		var made []*threeTries
		policy := holdfast.PolicyOf(func() *threeTries {
			made = append(made, newThreeTries())
			return made[len(made)-1]
		})
		for range 2 {
			_, err := c.RLock("orders", holdfast.WithPolling(policy)).Lock(t.Context())
			if !errors.Is(err, holdfast.ErrNotAcquired) {
				t.Errorf("got %v, want ErrNotAcquired once the policy stops", err)
			}
		}
		if len(made) != 2 || made[0].paused != 3 || made[1].paused != 3 {
			t.Errorf("got %d policies, want 2 that were each asked for 3 pauses", len(made))
		}
	})
}

// What makes no policy is refused like a function that returns nil.
func TestNoPolicy(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		rdb := redistest.StartMiniredis(t).Client(t)
		for name, policy := range map[string]func() *threeTries{
			"no function":   nil,
			"a nil pointer": func() *threeTries { return nil },
		} {
			_, err := holdfast.New(rdb, holdfast.WithRetry(holdfast.PolicyOf(policy)))
			if err == nil || !strings.Contains(err.Error(), "WithRetry") {
				t.Errorf("%s: got %v, want an error that names WithRetry", name, err)
			}
			_, err = fixture.NewClient(t, rdb).RLock("orders", holdfast.WithPolling(holdfast.PolicyOf(policy))).Lock(t.Context())
			if err == nil || !strings.Contains(err.Error(), "WithPolling") {
				t.Errorf("%s: got %v, want an error that names WithPolling", name, err)
			}
		}
	})
}
