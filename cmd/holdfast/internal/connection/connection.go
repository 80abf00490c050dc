// Package connection turns the --redis and --cluster flags into a go-redis client. It
// parses and redacts URLs, detects clusters, and logs in, also through Sentinel.
package connection

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/script"
)

// Timeout bounds the checks of a server before a command starts its work.
const Timeout = 4500 * time.Millisecond

// A Server is a Redis deployment that has responded.
type Server struct {
	URL     string // for Dial; it may contain a password
	Cluster bool   // for Dial
	Label   string // for messages; it contains no password

	UsesEnvPassword bool // the password in URL is from $REDISCLI_AUTH
	NeedsProbe      bool // only the probe revealed a cluster, or corrected the URL

	// Database is the run ID and the database number, if the server reports the former.
	// Cloned servers and proxies may share it. It is empty for a cluster.
	Database string

	addrs []string // if set, they replace the hosts in URL; see probeEach
}

// Probe connects to the Redis at url and detects whether it is a cluster. If cluster is
// set, it skips the detection. It returns when ctx is done or after Timeout at the latest.
func Probe(ctx context.Context, url string, cluster bool) (*Server, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	if addrs := addressesOf(url); len(addrs) > 1 {
		return probeEach(ctx, url, cluster, addrs)
	}
	return probe(ctx, Server{URL: url, Cluster: cluster})
}

// probe logs in to target, and returns when ctx is done at the latest.
func probe(ctx context.Context, target Server) (*Server, error) {
	return RunUntilDone(ctx, Redact(target.URL), func() (*Server, error) {
		s, err := logIn(ctx, target)
		// A master's name or a socket's path can end in a comma, so the comma is dropped
		// only if there is no such master or socket.
		missing := errors.Is(err, errUnknownMaster) || errors.Is(err, fs.ErrNotExist)
		if missing && commaAfterName.MatchString(withScheme(target.URL)) {
			target.URL, target.NeedsProbe = trimCommas(target.URL), true
			return logIn(ctx, target)
		}
		return s, err
	})
}

var commaAfterName = regexp.MustCompile(`(^unix://[^?]*|[?&]master_name=[^&]*),$`)

// findServer probes the URL. For a Sentinel URL it also tries other ways to log in.
func findServer(ctx context.Context, target Server) (*Server, error) {
	s, err := probeServer(ctx, target)
	if err != nil && isSentinel(target.URL) {
		return retrySentinelLogin(ctx, target, err)
	}
	return s, err
}

// probeServer makes one attempt to connect and to detect a cluster.
func probeServer(ctx context.Context, s Server) (*Server, error) {
	s.Cluster, s.Label = s.Cluster || isCluster(s.URL), Redact(s.URL)
	rdb, err := s.dialWatched(ctx)
	if err != nil {
		return nil, err
	}
	defer rdb.Close()
	if cluster, ok := rdb.(*redis.ClusterClient); ok {
		err = pingAnyMaster(ctx, cluster)
	} else {
		err = s.readInfo(ctx, rdb.(*redis.Client))
	}
	if err != nil {
		if isCluster(s.URL) && strings.Contains(err.Error(), "cluster support disabled") {
			reason := ErrNotCluster
			if !hasSeveralHosts(s.URL) {
				reason = errors.New("the URL has a parameter that only a cluster accepts")
			}
			err = fmt.Errorf("%w; %w", err, reason)
		}
		return nil, UnreachableError(s.Label, addTLSHint(s.URL, explainUnknownMaster(s.URL, err)))
	}
	if s.Cluster {
		s.Label += " (cluster)"
	}
	return &s, nil
}

// ErrNotCluster means that a URL lists several independent servers.
var ErrNotCluster = errors.New("several hosts must be nodes of one cluster")

// dialWatched is Dial for a client whose replies count for the Activity of ctx, if any.
func (s *Server) dialWatched(ctx context.Context) (redis.UniversalClient, error) {
	rdb, err := s.Dial()
	if activity, ok := ctx.Value(activityKey{}).(*Activity); ok && err == nil {
		activity.Watch(rdb)
	}
	return rdb, err
}

var runIDField = regexp.MustCompile(`(?m)^run_id:(\w+)`)

// readInfo detects whether the server is a cluster node. If Redis refuses INFO, it
// assumes a single server; --cluster exists for that case. A list of one host ("a:7000,")
// may be either, and is a cluster if the server has a slot map.
func (s *Server) readInfo(ctx context.Context, rdb *redis.Client) error {
	if err := rdb.Ping(ctx).Err(); err != nil {
		return err
	}
	text, err := rdb.Info(ctx).Result()
	var refusal redis.Error
	switch id := runIDField.FindStringSubmatch(text); {
	case err != nil && !errors.As(err, &refusal):
		return err
	case strings.Contains(text, "sentinel_masters:"):
		return errors.New("the server is a Sentinel; add ?master_name=NAME to the URL")
	case strings.Contains(text, "cluster_enabled:1"),
		hasHostComma(s.URL) && rdb.Do(ctx, "CLUSTER", "SLOTS").Err() == nil:
		s.Cluster, s.NeedsProbe = true, true
	case id != nil:
		s.Database = fmt.Sprint(id[1], "/", rdb.Options().DB)
	}
	return nil
}

// ClusterID returns the address of one master, which is the same for all nodes of a
// cluster, or "" if that is unknown. It reads only the slot map, as every client does.
func (s *Server) ClusterID(ctx context.Context) string {
	if !s.Cluster {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	rdb, err := s.dialWatched(ctx)
	if err != nil {
		return ""
	}
	defer rdb.Close()
	node, err := RunUntilDone(ctx, s.Label, func() (*redis.Client, error) {
		return rdb.(*redis.ClusterClient).MasterForKey(ctx, "any key")
	})
	if err != nil {
		return ""
	}
	return node.Options().Addr
}

// addTLSHint adds advice if err suggests that only one side uses TLS. Redis sends no
// error in that case: it closes the connection, or it takes the handshake for the start
// of a command and waits for the rest.
func addTLSHint(url string, err error) error {
	encrypted := strings.HasPrefix(withScheme(url), "rediss:")
	var network net.Error
	var notTLS tls.RecordHeaderError
	timedOut := errors.Is(err, context.DeadlineExceeded) || errors.As(err, &network) && network.Timeout()
	switch {
	case encrypted && (timedOut || errors.As(err, &notTLS)):
		return fmt.Errorf("%w; if the server does not support TLS, use redis://", err)
	case !encrypted && (errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)):
		return fmt.Errorf("%w; if the server requires TLS, use rediss://", err)
	}
	return err
}

// UnreachableError reports that the server with this label cannot be used.
func UnreachableError(label string, err error) error {
	return fmt.Errorf("cannot use Redis at %s: %w", label, err)
}

var errNoReply = errors.New("no reply")

// IsTemporary reports whether an error of Probe or of a command may go away by itself, as
// when the server is down or loading. A rejected login or certificate does not.
func IsTemporary(err error) bool {
	return !authFailure.MatchString(err.Error()) &&
		(errors.Is(err, errNoReply) || errors.Is(err, errUnknownMaster) ||
			script.ClassOf(err) == script.NotExecuted || script.ConnectionLost(err))
}

// RunUntilDone runs task, but returns as soon as ctx is done. The task may ignore ctx, as
// go-redis does while a socket is blocked.
func RunUntilDone[T any](ctx context.Context, label string, task func() (T, error)) (T, error) {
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
			return none, UnreachableError(label, fmt.Errorf("%w within %v", errNoReply, time.Since(start).Round(100*time.Millisecond)))
		}
		return none, ctx.Err()
	}
}

// Dial returns a client for a server, Sentinel or cluster URL. It does not connect. The
// client is a cluster client if cluster is set or the URL implies one. Errors do not
// contain the password.
func Dial(raw string, cluster bool) (redis.UniversalClient, error) {
	return (&Server{URL: raw, Cluster: cluster}).Dial()
}

// Dial is like the function Dial, but omits the addresses that failed the probe. Its
// clients do not send CLIENT SETINFO, which an application's ACL denies on each connection.
func (s *Server) Dial() (redis.UniversalClient, error) {
	raw, cluster := s.URL, s.Cluster || isCluster(s.URL)
	parsed, err := parseURL(raw)
	if err != nil {
		return nil, fmt.Errorf("invalid Redis URL %q: %w", Redact(raw), err)
	}
	if cluster {
		if hasParameter(parsed, "db") { // go-redis's cluster client cannot select one
			return nil, fmt.Errorf("cannot use %s: only database 0 is supported on a cluster", Redact(raw))
		}
		options, err := redis.ParseClusterURL(parsed)
		if err != nil {
			return nil, parameterError(raw, err)
		}
		options.DialTimeout, options.DialerRetries = dialTimeoutOrDefault(options.DialTimeout), 1
		if s.addrs != nil {
			options.Addrs = s.addrs
		}
		// go-redis needs COMMAND to choose what a replica may serve, and the CLI acts on
		// what it reads, so it must not read stale data anyway.
		options.ReadOnly, options.RouteByLatency, options.RouteRandomly = false, false, false
		options.DisableIdentity = true
		rdb := redis.NewClusterClient(options)
		rdb.AddHook(withoutCommandTable{})
		rdb.OnNewNode(func(node *redis.Client) { node.AddHook(emptyShardFilter{}) })
		return rdb, nil
	}
	if isSentinel(parsed) {
		options, err := redis.ParseFailoverURL(parsed)
		if err != nil {
			return nil, parameterError(raw, err)
		}
		if options.RouteByLatency || options.RouteRandomly { // NewFailoverClient would panic
			return nil, fmt.Errorf("cannot use %s: route_by_latency and route_randomly send commands to replicas",
				Redact(raw))
		}
		options.DialTimeout = dialTimeoutOrDefault(options.DialTimeout)
		if s.addrs != nil {
			options.SentinelAddrs = s.addrs
		}
		options.DisableIdentity = true
		return redis.NewFailoverClient(options), nil
	}
	options, err := redis.ParseURL(parsed)
	if err != nil {
		return nil, parameterError(raw, err)
	}
	options.DialTimeout, options.DialerRetries = dialTimeoutOrDefault(options.DialTimeout), 1
	options.DisableIdentity = true
	return redis.NewClient(options), nil
}

func dialTimeoutOrDefault(dialTimeout time.Duration) time.Duration {
	if dialTimeout == 0 {
		return 2 * time.Second
	}
	return dialTimeout
}

// DisableRedisLog stops go-redis from logging to stderr, which would corrupt the screen.
func DisableRedisLog() { redis.SetLogger(discardLogger{}) }

type discardLogger struct{}

func (discardLogger) Printf(context.Context, string, ...any) {}
