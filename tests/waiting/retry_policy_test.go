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

// threeAttempts is an application's own policy type. It allows two pauses and then stops.
type threeAttempts struct{ calls int }

func newThreeAttempts() *threeAttempts { return &threeAttempts{} }

func (p *threeAttempts) Reset() { p.calls = 0 }

func (p *threeAttempts) NextBackOff() time.Duration {
	if p.calls++; p.calls > 2 {
		return -1
	}
	return time.Millisecond
}

// Two polling calls on a held lock each get a new policy. Each call uses up its own
// policy, and then returns ErrNotAcquired.
func TestPolicyOfCreatesACustomPolicyForEachCall(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		c := fixture.NewClient(t, redistest.StartMiniredis(t).Client(t))
		if _, err := c.RLock("orders").Lock(t.Context()); err != nil {
			t.Fatal(err)
		}
		var made []*threeAttempts
		policy := holdfast.PolicyOf(func() *threeAttempts {
			made = append(made, newThreeAttempts())
			return made[len(made)-1]
		})
		for range 2 {
			_, err := c.RLock("orders", holdfast.WithPolling(policy)).Lock(t.Context())
			if !errors.Is(err, holdfast.ErrNotAcquired) {
				t.Errorf("got %v, want ErrNotAcquired once the policy stops", err)
			}
		}
		if len(made) != 2 || made[0].calls != 3 || made[1].calls != 3 {
			t.Errorf("got %d policies, want 2 that had 3 calls of NextBackOff each", len(made))
		}
	})
}

// PolicyOf must not hide a nil function or a nil result from the validation of WithRetry
// and WithPolling.
func TestPolicyOfANilFunctionOrNilPointerIsRejected(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		rdb := redistest.StartMiniredis(t).Client(t)
		for name, policy := range map[string]func() *threeAttempts{
			"no function":   nil,
			"a nil pointer": func() *threeAttempts { return nil },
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
