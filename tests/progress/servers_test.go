package progress

import (
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// startServers starts the servers and their clients. Multi and quorum locks order servers by
// address, so the seed must determine that order.
func (r *run) startServers(seed uint64) {
	for range max(r.kind.servers, 1) {
		r.servers = append(r.servers, redistest.Start(r.T))
	}
	slices.SortFunc(r.servers, func(a, b *redistest.Server) int { return strings.Compare(a.Addr(), b.Addr()) })
	if seed%2 == 1 {
		slices.Reverse(r.servers)
	}
	if r.minimalACL {
		fixture.SetUser(r.T, r.servers, r.aclRules())
	}
	r.fleet = make([][]*holdfast.Client, r.clients)
	for _, server := range r.servers {
		server.SetRoundTrip(r.roundTrip)
		for i := range r.fleet {
			r.fleet[i] = append(r.fleet[i], r.connect(server, i))
		}
	}
}

// aclRules returns the smallest documented ACL for the scenario's locks.
func (r *run) aclRules() []string {
	rules := fixture.DocumentedACL(r.T, fixture.ServerACL)
	if r.kind.fair {
		rules = append(rules, fixture.DocumentedACL(r.T, fixture.FairLockACL)...)
	}
	return rules
}

// connect creates a client. It loads its scripts and sends a first batch, for which it needs
// two extra round trips to test the hooks of its Redis client.
func (r *run) connect(server *redistest.Server, process int) *holdfast.Client {
	redisOptions := &redis.Options{Addr: server.Addr()}
	if r.minimalACL {
		redisOptions.Username, redisOptions.Password = "locker", "CHANGE-ME"
	}
	options := []holdfast.Option{holdfast.WithWatchdogTimeout(r.lease), holdfast.WithLogger(slog.New(slog.DiscardHandler))}
	if r.retryFor > 0 {
		options = append(options, holdfast.WithRetry(func() backoff.BackOff {
			return backoff.NewExponentialBackOff(backoff.WithInitialInterval(r.retryFor/10), backoff.WithMaxElapsedTime(r.retryFor))
		}))
	}
	rdb := r.disturb(redisOptions, process)
	r.Cleanup(func() { _ = rdb.Close() })
	c := fixture.NewClient(r.T, rdb, options...)
	var queries sync.WaitGroup
	for range 16 { // more than the client sends concurrently
		queries.Go(func() {
			_, err := c.RLock("shop:orders").IsLocked(r.Context())
			r.mustSucceed("IsLocked", err)
		})
	}
	queries.Wait()
	return c
}

// scheduleFaults arranges the stall, the outage and the changes of latency.
func (r *run) scheduleFaults() {
	for _, l := range r.latencies {
		r.at(l.at, func() { r.servers[l.server].SetRoundTrip(l.roundTrip) })
	}
	var restartArgs []string
	if r.minimalACL {
		restartArgs = append([]string{"--user", "locker"}, r.aclRules()...)
	}
	for _, server := range r.servers {
		if r.stall > 0 {
			r.at(r.stalled.from, func() { r.mustSucceed("Pause", server.Pause()) })
			r.at(r.stalled.to, func() { r.mustSucceed("Resume", server.Resume()) })
		}
		if r.outage.length() > 0 {
			r.at(r.outage.from, server.Kill)
			r.at(r.outage.to, func() {
				r.mustSucceed("Restart", server.Restart(restartArgs...))
				server.SetRoundTrip(r.roundTrip)
			})
		}
	}
}

// at calls f at the given time of the run, which does not end before f has returned.
func (r *run) at(t time.Duration, f func()) {
	r.pending.Go(func() {
		time.Sleep(t - r.now())
		f()
	})
}
