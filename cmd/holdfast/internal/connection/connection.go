// Package connection turns the --redis and --cluster flags into a go-redis client. It
// parses and redacts URLs, detects clusters, and logs in through Sentinel.
package connection

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
)

// Timeout bounds the checks of a server before a command starts its work.
const Timeout = 4500 * time.Millisecond

// A Server is a Redis deployment that has responded.
type Server struct {
	URL     string // for Dial; it may contain a password
	Cluster bool   // for Dial
	Label   string // for messages; it contains no password
}

// Probe connects to the Redis at url and detects whether it is a cluster. If cluster is
// set, it skips the detection. It returns when ctx is done or after Timeout at the latest.
func Probe(ctx context.Context, url string, cluster bool) (*Server, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	return within(ctx, Redact(url), func() (*Server, error) { return findServer(ctx, url, cluster) })
}

// findServer looks whether there is a server behind the URL, and of what kind.
func findServer(ctx context.Context, url string, cluster bool) (*Server, error) {
	s, err := probeServer(ctx, url, cluster)
	if err != nil && isSentinel(url) {
		return retrySentinelLogin(ctx, url, err)
	}
	return s, err
}

// probeServer is one attempt of findServer.
func probeServer(ctx context.Context, url string, cluster bool) (*Server, error) {
	s := &Server{URL: url, Cluster: cluster || isCluster(url), Label: Redact(url)}
	rdb, err := Dial(s.URL, s.Cluster)
	if err != nil {
		return nil, err
	}
	defer rdb.Close()
	if s.Cluster {
		err = rdb.Ping(ctx).Err()
	} else {
		s.Cluster, err = askCluster(ctx, rdb)
	}
	if err != nil {
		return nil, UnreachableError(s.Label, suspectTLS(s.URL, err))
	}
	if s.Cluster {
		s.Label += " (cluster)"
	}
	return s, nil
}

// askCluster tells whether the server is part of a cluster. A user who may not ask is
// taken to be on none; --cluster is for that case.
func askCluster(ctx context.Context, rdb redis.UniversalClient) (bool, error) {
	if err := rdb.Ping(ctx).Err(); err != nil {
		return false, err
	}
	text, err := rdb.Info(ctx).Result()
	var said redis.Error
	if err != nil && !errors.As(err, &said) {
		return false, err
	}
	if strings.Contains(text, "sentinel_masters:") {
		return false, errors.New("this is a Sentinel: add ?master_name= and the name of its master to the URL")
	}
	return strings.Contains(text, "cluster_enabled:1"), nil
}

// suspectTLS adds what a first question may have failed for if only one side speaks TLS. Redis
// says nothing of it: it closes the connection, or waits for the rest of what it takes for
// a command.
func suspectTLS(url string, err error) error {
	encrypted := strings.HasPrefix(withScheme(url), "rediss:")
	var network net.Error
	var inTheClear tls.RecordHeaderError
	silent := errors.Is(err, context.DeadlineExceeded) || errors.As(err, &network) && network.Timeout()
	switch {
	case encrypted && (silent || errors.As(err, &inTheClear)):
		return fmt.Errorf("%w; maybe it does not speak TLS: then the URL begins with redis://", err)
	case !encrypted && (errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)):
		return fmt.Errorf("%w; maybe it wants TLS: then the URL begins with rediss://", err)
	}
	return err
}

func UnreachableError(label string, err error) error {
	return fmt.Errorf("cannot use the Redis at %s: %w", label, err)
}

// within runs a task that may not heed ctx, as go-redis does not while a socket hangs.
func within[T any](ctx context.Context, label string, task func() (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	start, done := time.Now(), make(chan result, 1)
	go func() { // ends with the Redis client's own timeouts
		value, err := task()
		done <- result{value, err}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
		var none T
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return none, UnreachableError(label, fmt.Errorf("no answer in %v", time.Since(start).Round(100*time.Millisecond)))
		}
		return none, ctx.Err()
	}
}

// dial makes a client for the URL; it sends nothing yet.
func Dial(raw string, cluster bool) (redis.UniversalClient, error) {
	cluster = cluster || isCluster(raw)
	parsed, err := parseURL(raw)
	if err != nil {
		return nil, fmt.Errorf("%q is no Redis URL: %w", Redact(raw), err)
	}
	if cluster {
		if hasParameter(parsed, "db") { // go-redis's cluster client cannot select one
			return nil, fmt.Errorf("cannot use %s: only database 0 is supported on a cluster", Redact(raw))
		}
		options, err := redis.ParseClusterURL(parsed)
		if err != nil {
			return nil, fmt.Errorf("%q is no Redis URL: %w", Redact(raw), err)
		}
		options.DialTimeout, options.DialerRetries = orDefault(options.DialTimeout), 1
		return redis.NewClusterClient(options), nil
	}
	if isSentinel(parsed) {
		options, err := redis.ParseFailoverURL(parsed)
		if err != nil {
			return nil, fmt.Errorf("%q is no Redis URL: %w", Redact(raw), err)
		}
		if options.RouteByLatency || options.RouteRandomly { // NewFailoverClient would panic
			return nil, fmt.Errorf("cannot use %s: route_by_latency and route_randomly send commands to replicas", Redact(raw))
		}
		options.DialTimeout = orDefault(options.DialTimeout)
		return redis.NewFailoverClient(options), nil
	}
	options, err := redis.ParseURL(parsed)
	if err != nil {
		return nil, fmt.Errorf("%q is no Redis URL: %w", Redact(raw), err)
	}
	options.DialTimeout, options.DialerRetries = orDefault(options.DialTimeout), 1
	return redis.NewClient(options), nil
}

func orDefault(dialTimeout time.Duration) time.Duration {
	if dialTimeout == 0 {
		return 2 * time.Second
	}
	return dialTimeout
}

// silence keeps go-redis from writing to standard error, across the screen.
func DisableRedisLog() { redis.SetLogger(quiet{}) }

type quiet struct{}

func (quiet) Printf(context.Context, string, ...any) {}
