package replication

import (
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// skipRecoveryDelay starts the markers on servers, and backdates them so that the delay
// has passed. newClient must return a client with the options under test.
func skipRecoveryDelay(z *fixture.Env, newClient func() *holdfast.Client, servers ...*redistest.Server) {
	z.Helper()
	redistest.Eventually(z, fixture.Timeout, "Check succeeds", func() bool { return newClient().Check(z.Ctx()) == nil })
	backdateMarkers(z, servers...)
}

// backdateMarkers sets the start time in every recovery marker to the distant past.
func backdateMarkers(z *fixture.Env, servers ...*redistest.Server) {
	z.Helper()
	for _, server := range servers {
		markers, _ := server.Do(z.Ctx(), "KEYS", "*"+fixture.MarkerKey+"*").StringSlice()
		for _, marker := range markers {
			fields, _ := server.Do(z.Ctx(), "HGETALL", marker).StringSlice()
			for i := 0; i+1 < len(fields); i += 2 {
				if id, _, ok := strings.Cut(fields[i+1], ":"); ok {
					z.ExecOn(server, "HSET", marker, fields[i], id+":1")
				}
			}
		}
	}
}

// awaitRecovery starts the marker and sleeps through the delay.
func awaitRecovery(z *fixture.Env) {
	z.Helper()
	z.WantError("Check", z.Client.Check(z.Ctx()), nil)
	time.Sleep(fixture.RecoveryDelay + time.Second)
}

// wantUnavailable fails the test unless err matches ErrUnavailable and contains words.
func wantUnavailable(z *fixture.Env, action string, err error, words ...string) {
	z.Helper()
	z.WantError(action, err, holdfast.ErrUnavailable)
	z.WantRefusal(action, err, words...)
}

// wantRefused fails the test unless an acquire without a wait limit fails with a
// permanent refusal that contains words.
func wantRefused(z *fixture.Env, acquire fixture.AcquireFunc, words ...string) {
	z.Helper()
	_, err := acquire(z.Ctx())
	if z.WantRefusal("Lock", err, words...); errors.Is(err, holdfast.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded) {
		z.Errorf("Lock: got %v, want a permanent refusal", err)
	}
}

// withPrefix keeps the locks of concurrent subtests apart.
func withPrefix(prefix string) holdfast.Option {
	return holdfast.WithNameMapper(func(name string) string { return prefix + ":" + name })
}

// makeReadOnly turns server into a replica of itself. It then refuses writes, never
// synchronizes, and contacts no other server.
func makeReadOnly(z *fixture.Env, server *redistest.Server) {
	z.Helper()
	host, port, _ := net.SplitHostPort(server.Addr())
	z.ExecOn(server, "REPLICAOF", host, port)
}
