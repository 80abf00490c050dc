package tests

import (
	"bytes"
	"encoding/json"
	"io"
	"log"
	"log/slog"
	"sync"
	"testing"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A journal is a program's log, of which a test reads the lines.
type journal struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (j *journal) Write(p []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.text.Write(p)
}

func (j *journal) logger() *slog.Logger { return slog.New(slog.NewJSONHandler(j, nil)) }

// lines are those with that message.
func (j *journal) lines(t testing.TB, message string) (lines []map[string]any) {
	t.Helper()
	j.mu.Lock()
	defer j.mu.Unlock()
	for in := json.NewDecoder(bytes.NewReader(j.text.Bytes())); ; {
		var line map[string]any
		if err := in.Decode(&line); err == io.EOF {
			return lines
		} else if err != nil {
			t.Fatal(err)
		}
		if line["msg"] == message {
			lines = append(lines, line)
		}
	}
}

// A program sets up its logging after it has made its client, in a package variable say: what no caller is told is in that
// log, from whichever part of the library it comes.
func TestTheDefaultLoggerIsTheOneOfTheMoment(t *testing.T) {
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		made := func() *holdfast.Client {
			c, err := holdfast.New(z.dial(z.server.Addr()), holdfast.WithWatchdogTimeout(shortLease))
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
			redistest.Eventually(t, patience, "nobody is subscribed", func() bool { return z.subscribers() == 0 })
			var own journal
			slog.SetDefault(own.logger().With("program", program).WithGroup("library"))
			h := z.mustLock(client.RLock("orders"))
			w := z.waits(waits.RLock("orders"))
			z.redis("CLIENT", "KILL", "TYPE", "pubsub")
			z.redis("DEL", "orders")
			z.waitFor(shortLease, "the hold is lost", h.Done())
			z.gets(patience, w)
			for _, message := range []string{"holdfast: hold lost", "holdfast: pub/sub connection lost; reconnecting"} {
				redistest.Eventually(t, patience, message, func() bool { return len(own.lines(t, message)) > 0 })
				line := own.lines(t, message)[0]
				if _, grouped := line["library"].(map[string]any); !grouped || line["program"] != program || line["level"] != "WARN" {
					t.Errorf("got %v, want a warning with what the program's logger adds", line)
				}
			}
		}
	})
}
