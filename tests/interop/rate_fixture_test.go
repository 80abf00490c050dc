package interop

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A rateFixture has a client of each side and a unique name for a rate limiter.
type rateFixture struct {
	*syncFixture
	admin   redis.UniversalClient
	rdb     *trackedClient // the connections of all Go clients
	version string         // of Redisson
	worker  string         // the Java thread that runs the test's own calls
}

// A rateCase is a test of a rate limiter. Unless it measures time, its interval is an
// hour, and it calls expire instead of waiting.
type rateCase struct {
	name string
	run  func(*rateFixture)
}

// runRateCases runs the cases in parallel, with the given Java client.
func runRateCases(t *testing.T, d *deployment, javaSide client, version string, cases []rateCase) {
	rdb := newTrackedClient(t, d)
	for _, c := range cases {
		name := d.name + "/" + c.name
		if version != redissonVersion {
			name = version + "/" + name
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			name := fmt.Sprintf("rate-%d-limiter", lockNumber.Add(1))
			f := &rateFixture{
				syncFixture: &syncFixture{T: t, deployment: d, java: javaSide.(*remoteClient), name: name},
				admin:       d.admin, rdb: rdb, version: version, worker: name,
			}
			f.goSide = f.newClient()
			c.run(f)
		})
	}
}

// newClient returns a new Go client, which is closed when the test ends.
func (f *rateFixture) newClient(opts ...holdfast.Option) *holdfast.Client {
	f.Helper()
	c, err := holdfast.New(f.rdb.UniversalClient, append(opts, holdfast.WithLogger(slog.New(slog.DiscardHandler)))...)
	f.must("New", err)
	f.Cleanup(func() { _ = c.Close() })
	return c
}

// hasRedisson reports whether the Java side runs at least the given version.
func (f *rateFixture) hasRedisson(major, minor int) bool {
	f.Helper()
	got := make([]int, 2)
	_, err := fmt.Sscanf(f.version, "%d.%d", &got[0], &got[1])
	f.must("parse Redisson's version", err)
	return slices.Compare(got, []int{major, minor}) >= 0
}

// limiter returns the Go side's limiter. It allows rate permits per hour.
func (f *rateFixture) limiter(rate int, opts ...holdfast.LockOption) *holdfast.RateLimiter {
	return f.goSide.RateLimiter(f.name, rate, time.Hour, opts...)
}

// hourly returns the arguments with which Java allows rate permits per hour.
func hourly(rate int) request { return request{Permits: rate, Millis: time.Hour.Milliseconds()} }

// send starts an operation of the limiter on a Java thread.
func (f *rateFixture) send(worker, op string, with request) <-chan reply {
	with.Op, with.Kind, with.Client, with.Names, with.Worker = op, "rate", f.java.name, []string{f.name}, worker
	return f.java.agent.send(with)
}

// wantJava runs an operation in Java and checks its value.
func (f *rateFixture) wantJava(op string, with request, want any) {
	f.Helper()
	if got := f.await(f.send(f.worker, op, with)); got != fmt.Sprint(want) {
		f.Errorf("Java's %s(%d): got %s, want %v", op, with.Permits, got, want)
	}
}

// wantJavaError checks that an operation throws an exception with the given text.
func (f *rateFixture) wantJavaError(op string, with request, want string) {
	f.Helper()
	got := redistest.Await(f, 0, "Java's "+op, f.send(f.worker, op, with))
	if got.Error == "" || !strings.Contains(got.Message, want) {
		f.Errorf("Java's %s(%d): got %s, %q, want an error with %q", op, with.Permits, got.Value, got.Message, want)
	}
}

// javaTries checks the result of Java's single attempt to acquire n permits.
func (f *rateFixture) javaTries(n int, want bool) {
	f.Helper()
	f.wantJava("tryAcquire", request{Permits: n}, want)
}

// goTries checks the result of Go's single attempt to acquire n permits.
func (f *rateFixture) goTries(l *holdfast.RateLimiter, n int, want bool) {
	f.Helper()
	err := l.TryAcquire(f.Context(), n, 0)
	f.rdb.settle()
	if want && err != nil || !want && !errors.Is(err, holdfast.ErrNotAcquired) {
		f.Errorf("TryAcquire(%d): got %v, want a grant: %v", n, err, want)
	}
}

// wantAvailable checks that both sides report the same number of free permits. Go goes
// first, because only Java's query prunes the log.
func (f *rateFixture) wantAvailable(l *holdfast.RateLimiter, want int) {
	f.Helper()
	if got, err := l.Available(f.Context()); got != max(want, 0) || err != nil {
		f.Errorf("Available: got %d, %v, want %d", got, err, max(want, 0))
	}
	f.wantJava("available", request{}, want)
}

// wantRate checks that both sides report the same configuration.
func (f *rateFixture) wantRate(l *holdfast.RateLimiter, rateType string, rate int, interval time.Duration) {
	f.Helper()
	if r, i, err := l.Rate(f.Context()); r != rate || i != interval || err != nil {
		f.Errorf("Rate: got %d, %v, %v, want %d, %v", r, i, err, rate, interval)
	}
	// In a cluster, Redisson may read from a replica that lags behind.
	want := fmt.Sprintf(`"%s %d/%d"`, rateType, rate, interval.Milliseconds())
	redistest.Eventually(f, 0, "Java's getConfig returns "+want, func() bool {
		return f.await(f.send(f.worker, "config", request{})) == want
	})
}

// key returns the name of an additional key. Like prefixedName, it does not call the
// library.
func (f *rateFixture) key(suffix string) string {
	if strings.Contains(f.name, "{") {
		return f.name + ":" + suffix
	}
	return "{" + f.name + "}:" + suffix
}

// sharedKeys returns the configuration's, the counter's and the log's key.
func (f *rateFixture) sharedKeys() []string {
	return []string{f.name, f.key("value"), f.key("permits")}
}

// wantKeys checks the limiter's keys, except for receipts and the origin.
func (f *rateFixture) wantKeys(want ...string) {
	f.Helper()
	got, err := f.deployment.serverOf(f.name).Do(f.Context(), "KEYS", "*"+f.name+"*").StringSlice()
	f.must("KEYS", err)
	got = slices.DeleteFunc(got, func(key string) bool {
		return strings.HasPrefix(key, "holdfast_done:") || key == f.key("holdfast_origin")
	})
	slices.Sort(got)
	if want = slices.Sorted(slices.Values(want)); !slices.Equal(got, want) {
		f.Errorf("keys: got %q, want %q", got, want)
	}
}

// wantHash checks the stored configuration.
func (f *rateFixture) wantHash(want string) {
	f.Helper()
	fields, err := f.admin.HGetAll(f.Context(), f.name).Result()
	f.must("HGETALL", err)
	if got := fmt.Sprint(fields); got != "map["+want+"]" {
		f.Errorf("configuration: got %s, want map[%s]", got, want)
	}
}

// wantTTLs checks that each key has most of the given TTL left, or no TTL if want is 0.
func (f *rateFixture) wantTTLs(want time.Duration, keys ...string) {
	f.Helper()
	for _, key := range keys {
		got, err := f.admin.PTTL(f.Context(), key).Result()
		f.must("PTTL", err)
		if want == 0 && got != -1 || want > 0 && (got > want || got < want*3/4) {
			f.Errorf("TTL of %q: got %v, want %v", key, got, want)
		}
	}
}

// setTTLs gives the keys a TTL, as if the rest of their keep-alive had passed.
func (f *rateFixture) setTTLs(ttl time.Duration, keys ...string) {
	f.Helper()
	for _, key := range keys {
		f.must("PEXPIRE", f.admin.PExpire(f.Context(), key, ttl).Err())
	}
}

// state returns the counter and the log, read atomically. The oldest entry is first.
func (f *rateFixture) state() (counter string, log []redis.Z) {
	f.Helper()
	tx := f.admin.TxPipeline()
	value, entries := tx.Get(f.Context(), f.key("value")), tx.ZRangeWithScores(f.Context(), f.key("permits"), 0, -1)
	if _, err := tx.Exec(f.Context()); !errors.Is(err, redis.Nil) {
		f.must("read the counter and the log", err)
	}
	return value.Val(), entries.Val()
}

// weights returns the counter and the weights in the log, in ascending order of weight.
// The order of the log is arbitrary within a millisecond.
func (f *rateFixture) weights() string {
	f.Helper()
	counter, log := f.state()
	var weights []int
	for _, entry := range log {
		_, weight, err := decodeMember(entry.Member.(string))
		f.must("decode the log", err)
		weights = append(weights, weight)
	}
	slices.Sort(weights)
	return fmt.Sprint(counter, " ", weights)
}

// wantWeights checks the counter and the log, given as in "5 [2 3]".
func (f *rateFixture) wantWeights(want string) {
	f.Helper()
	if got := f.weights(); got != want {
		f.Errorf("counter and log: got %s, want %s", got, want)
	}
}

// expire makes the oldest entry of the given weight an hour older, and so expired.
func (f *rateFixture) expire(weight int) {
	f.Helper()
	_, log := f.state()
	for _, entry := range log {
		member := entry.Member.(string)
		if _, w, _ := decodeMember(member); w == weight && time.Since(time.UnixMilli(int64(entry.Score))) < time.Hour {
			// The extra millisecond allows for Java's clock, which is rounded down.
			f.must("ZINCRBY", f.admin.ZIncrBy(f.Context(), f.key("permits"), -float64(time.Hour.Milliseconds()+1), member).Err())
			return
		}
	}
	f.Fatalf("counter and log: got %s, want a live entry of weight %d", f.weights(), weight)
}

// decodeMember returns the ID and the weight of a log entry.
func decodeMember(member string) (id string, weight int, err error) {
	if len(member) != 21 || member[0] != 16 {
		return "", 0, fmt.Errorf("member: got %q, want the length 16, an ID and four bytes", member)
	}
	return member[1:17], int(binary.LittleEndian.Uint32([]byte(member[17:]))), nil
}

// A timedCommand is a command that MONITOR has reported.
type timedCommand struct {
	at   int64 // server time in Unix microseconds, not before the command began
	args []string
}

// record starts recording the commands that mention the limiter. The returned function
// ends the recording. Unlike redistest's Monitor, it keeps the server's timestamps.
func (f *rateFixture) record() (stop func() []timedCommand) {
	f.Helper()
	server := f.deployment.serverOf(f.name)
	conn, err := net.DialTimeout("tcp", server.Addr(), redistest.HangTimeout)
	f.must("connect", err)
	f.Cleanup(func() { _ = conn.Close() })
	_, err = conn.Write([]byte("MONITOR\r\n"))
	f.must("MONITOR", err)
	stream := bufio.NewReader(conn)
	_, err = stream.ReadString('\n')
	f.must("MONITOR", err)

	var lines []string
	marker, ended := "end of "+f.name, make(chan error, 1)
	go func() { // returns at the marker, or when the connection is closed
		for {
			line, err := stream.ReadString('\n')
			if err != nil || strings.Contains(line, marker) {
				ended <- err
				return
			}
			if strings.Contains(line, f.name) {
				lines = append(lines, line)
			}
		}
	}()
	return func() (commands []timedCommand) {
		f.Helper()
		f.must("ECHO", server.Do(f.Context(), "ECHO", marker).Err())
		f.must("MONITOR", redistest.Await(f, 0, "the end of the recording", ended))
		for _, line := range lines {
			c, err := parseTimedCommand(line)
			f.must("parse "+line, err)
			commands = append(commands, c)
		}
		return commands
	}
}

// parseTimedCommand parses a line such as `+1690000000.123456 [0 lua] "get" "orders"`.
func parseTimedCommand(line string) (c timedCommand, err error) {
	stamp, rest, _ := strings.Cut(line, " ")
	if c.at, err = strconv.ParseInt(strings.Replace(stamp, ".", "", 1), 10, 64); err != nil {
		return c, err
	}
	for _, word := range quoted.FindAllString(rest, -1) {
		arg, err := strconv.Unquote(word)
		if err != nil {
			return c, err
		}
		c.args = append(c.args, arg)
	}
	c.args[0] = strings.ToUpper(c.args[0])
	return c, nil
}
