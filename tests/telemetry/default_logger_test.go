package telemetry

import (
	"log"
	"log/slog"
	"testing"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A program sets up its logging after it has made its client, in a package variable say: what no caller is told is in that
// log, from whichever part of the library it comes.
func TestTheDefaultLoggerIsTheOneOfTheMoment(t *testing.T) {
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		made := func() *holdfast.Client {
			c, err := holdfast.New(z.Dial(z.Server.Addr()), holdfast.WithWatchdogTimeout(fixture.ShortLease))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = c.Close() })
			return c
		}
		waits := made()
		holds := map[string]*holdfast.Client{"one": made(), "another": made()} // of which each loses one
		before, output, flags := slog.Default(), log.Writer(), log.Flags()
		defer func() {
			slog.SetDefault(before)
			log.SetOutput(output)
			log.SetFlags(flags)
		}()
		for program, client := range holds {
			redistest.Eventually(t, fixture.Timeout, "nobody is subscribed", func() bool { return z.Subscribers() == 0 })
			var own fixture.Log
			slog.SetDefault(own.Logger().With("program", program).WithGroup("library"))
			h := z.MustLock(client.RLock("orders"))
			w := z.StartSubscribedWaiter(waits.RLock("orders"))
			z.Exec("CLIENT", "KILL", "TYPE", "pubsub")
			z.Exec("DEL", "orders")
			z.Await(fixture.ShortLease, "the hold is lost", h.Done())
			z.AwaitAndUnlock(fixture.Timeout, w)
			for _, message := range []string{"holdfast: hold lost", "holdfast: pub/sub connection lost; reconnecting"} {
				redistest.Eventually(t, fixture.Timeout, message, func() bool { return len(own.Lines(t, message)) > 0 })
				line := own.Lines(t, message)[0]
				if _, grouped := line["library"].(map[string]any); !grouped || line["program"] != program || line["level"] != "WARN" {
					t.Errorf("got %v, want a warning with what the program's logger adds", line)
				}
			}
		}
	})
}
