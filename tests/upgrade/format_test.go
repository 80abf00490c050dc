package upgrade

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	shared "github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// currentFormat is the stored format that this version writes.
const currentFormat = 11

var recordAs = flag.String("record", "", "record the current format's snapshot, and name this `commit` in it")

// storedObjects is everything that a snapshot contains.
var storedObjects = []struct {
	name  string
	since int               // the first format that has it
	write func(r *recorder) // nil for what only formats since to until wrote
	until int
	check func(z *restored)
}{
	{name: "plain locks", since: 1, write: writePlainLocks, check: checkPlainLocks},
	{name: "a fair lock", since: 1, write: writeFairLock, check: checkFairLock},
	{name: "fenced locks", since: 2, write: writeFencedLocks, check: checkFencedLocks},
	{name: "readers and writers", since: 2, write: writeReadWriteLocks, check: checkReadWriteLocks},
	{name: "a waiting writer", since: 2, write: writeWaitingWriter, check: checkWaitingWriter},
	{name: "semaphores", since: 2, write: writeSemaphores, check: checkSemaphores},
	{name: "latches", since: 2, write: writeLatches, check: checkLatches},
	{name: "a transfer and a minimum hold", since: 2, write: writePlaceholders, check: checkPlaceholders},
	{name: "client keys", since: 2, write: writeClientKeys, check: checkClientKeys},
	{name: "advisory queues", since: 3, write: writeAdvisoryQueues, check: checkAdvisoryQueues},
	{name: "idle expiry", since: 3, write: writeIdleExpiry, check: checkIdleExpiry},
	{name: "a recovery marker", since: 3, write: writeRecoveryMarker, check: checkRecoveryMarker},
	{name: "direct handoff", since: 5, until: 7, check: checkDirectHandoff},
	{name: "values", since: 6, write: writeValues, check: checkValues},
	{name: "rate limiters", since: 7, write: writeRateLimiters, check: checkRateLimiters},
	{name: "epoch markers", since: 8, write: writeEpochMarkers, check: checkEpochMarkers},
	{name: "origins of rates", since: 9, write: writeRateOrigins, check: checkRateOrigins},
	{name: "twins", since: 9, write: writeTwins, check: checkTwins},
	{name: "a lock delay", since: 10, write: writeLockDelay, check: checkLockDelay},
	{name: "a period after a failover", since: 11, write: writeFailoverPeriod, check: checkFailoverPeriod},
}

// This version continues from the keys of every stored format. It also continues from its
// own keys, which shows that the next snapshot can be recorded.
func TestEveryStoredFormatOpens(t *testing.T) {
	t.Parallel()
	own := record(t)
	if *recordAs != "" {
		save(t, own)
	}
	for _, object := range storedObjects {
		check := func(version string, format int, s snapshot) {
			redistest.RunVirtual(t, version+"/"+object.name, func(t *testing.T) {
				object.check(restoreInVirtualTime(t, format, s))
			})
		}
		last := object.until
		if object.write != nil {
			last = currentFormat
			check("this version", currentFormat, own)
		}
		for format := object.since; format <= last; format++ {
			check(fmt.Sprint("format ", format), format, readSnapshot(t, format))
		}
	}
}

// record returns the keys that this version writes.
func record(t *testing.T) (s snapshot) {
	redistest.Virtual(t, func(t *testing.T) {
		z := &shared.Env{T: t, Server: redistest.Start(t)}
		r := &recorder{T: t, rdb: z.Dial(z.Server.Addr()), notes: map[string]string{}}
		r.newClient = func(opts ...holdfast.Option) *holdfast.Client {
			return z.DirectClient(append([]holdfast.Option{shared.WithoutClientInfo}, opts...)...)
		}
		r.client = r.newClient()
		for _, object := range storedObjects {
			if object.write != nil {
				object.write(r)
			}
		}
		time.Sleep(12 * time.Second) // until the client keys exist
		var err error
		s, err = takeSnapshot(t.Context(), r.rdb, r.notes)
		r.must(err)
	})
	return s
}

func snapshotFile(format int) string { return fmt.Sprintf("testdata/format%d.txt", format) }

// save writes the snapshot of the current format, which must not have one yet.
func save(t *testing.T, s snapshot) {
	file := snapshotFile(currentFormat)
	if _, err := os.Stat(file); err == nil {
		t.Fatalf("%s exists: increment currentFormat to record a new format", file)
	}
	text := fmt.Sprintf("# Stored format %d, as commit %s wrote it.\n%s", currentFormat, *recordAs, s)
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func readSnapshot(t *testing.T, format int) snapshot {
	t.Helper()
	text, err := os.ReadFile(snapshotFile(format))
	if err != nil {
		t.Fatal(err)
	}
	s, err := parseSnapshot(string(text))
	if err != nil {
		t.Fatalf("%s: %v", snapshotFile(format), err)
	}
	return s
}

// A shownLock is the part of the CLI's JSON output that the library does not report.
type shownLock struct {
	Name             string
	Holders, Waiting []struct {
		Count  int
		Owner  string
		Client struct{ Name string }
	}
}

// The CLI reports the hold counts, the order of fair waiters and the client keys of every
// stored format, which the library has no calls for.
func TestTheCLIReadsEveryStoredFormat(t *testing.T) {
	t.Parallel()
	cli := currentCLI.path(t)
	for format := 1; format <= currentFormat; format++ {
		redistest.RunRow(t, fmt.Sprint("format ", format), func(t *testing.T) {
			s := readSnapshot(t, format)
			server, clock := redistest.StartWithClock(t)
			clock.Freeze(s.at)
			rdb := server.Client(t)
			shared.WantError(t, "restore", s.restore(t.Context(), rdb), nil)
			// Without an advisory queue, as in format 2, the CLI looks for waiters only
			// if the lock's channel has a subscriber.
			sub := rdb.Subscribe(t.Context(), "redisson_lock__channel:{traced}")
			defer sub.Close()
			_, err := sub.Receive(t.Context())
			shared.WantError(t, "SUBSCRIBE", err, nil)

			queue := s.elements("redisson_lock_queue:{fair}")
			want := []string{"plain: 2", fmt.Sprint("fair: 2, awaited by ", queue[0], ", awaited by ", queue[1])}
			if format >= 2 {
				want = append(want, "fenced: 2", "read: 2 1", "write: 2 1", "traced: 1 billing, awaited by shop")
			}
			args := []string{"show", "--json", "--redis", server.Addr()}
			for _, line := range want {
				name, _, _ := strings.Cut(line, ":")
				args = append(args, name)
			}
			out, err := exec.Command(cli, args...).CombinedOutput()
			var locks []shownLock
			if err != nil || json.Unmarshal(out, &locks) != nil {
				t.Fatalf("%v: got %s (%v), want a list of locks", args, out, err)
			}
			var got []string
			for _, l := range locks {
				got = append(got, l.String())
			}
			if !slices.Equal(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

// String lists the hold counts and the waiters, with their clients' names.
func (l shownLock) String() string {
	text := l.Name + ":"
	for _, h := range l.Holders {
		text += strings.TrimRight(fmt.Sprint(" ", h.Count, " ", h.Client.Name), " ")
	}
	for _, w := range l.Waiting {
		text += ", awaited by " + w.Owner + w.Client.Name
	}
	return text
}
