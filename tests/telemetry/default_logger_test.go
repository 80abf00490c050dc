package telemetry

import (
	"log"
	"log/slog"
	"testing"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A program may call slog.SetDefault after it has created its client. Warnings about
// holds and about pub/sub must go to the current logger, with its attributes and group.
func TestAClientFollowsChangesOfTheDefaultLogger(t *testing.T) {
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		newClient := func() *holdfast.Client {
			c, err := holdfast.New(z.Dial(z.Server.Addr()), holdfast.WithWatchdogTimeout(fixture.ShortLease))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = c.Close() })
			return c
		}
		waiter := newClient()
		holders := map[string]*holdfast.Client{"one": newClient(), "another": newClient()} // each loses one hold
		before, output, flags := slog.Default(), log.Writer(), log.Flags()
		defer func() {
			slog.SetDefault(before)
			log.SetOutput(output)
			log.SetFlags(flags)
		}()
		for program, client := range holders {
			redistest.Eventually(t, fixture.Timeout, "the channel has no subscribers", func() bool { return z.Subscribers() == 0 })
			var current fixture.Log
			slog.SetDefault(current.Logger().With("program", program).WithGroup("library"))
			h := z.MustLock(client.RLock("orders"))
			w := z.StartSubscribedWaiter(waiter.RLock("orders"))
			z.Exec("CLIENT", "KILL", "TYPE", "pubsub")
			z.Exec("DEL", "orders")
			z.Await(fixture.ShortLease, "the hold is lost", h.Done())
			z.AwaitAndUnlock(fixture.Timeout, w)
			for _, message := range []string{"holdfast: hold lost", "holdfast: pub/sub connection lost; reconnecting"} {
				redistest.Eventually(t, fixture.Timeout, message, func() bool { return len(current.Lines(t, message)) > 0 })
				line := current.Lines(t, message)[0]
				if _, grouped := line["library"].(map[string]any); !grouped || line["program"] != program || line["level"] != "WARN" {
					t.Errorf("got %v, want a warning with the current logger's attribute and group", line)
				}
			}
		}
	})
}
