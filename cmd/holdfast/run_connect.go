package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/connection"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/lockstatus"
)

// serverURLs returns the validated URL of the server, or those in the --quorum file.
func (r *runner) serverURLs() ([]string, error) {
	if r.quorum == "" {
		url, err := r.URLOrDefault()
		if err != nil {
			return nil, err
		}
		return []string{url}, r.checkURL(url)
	}
	if r.URL != "" {
		r.warn("--redis is ignored with --quorum")
	}
	urls, err := readServerList(r.quorum)
	if err != nil {
		return nil, err
	} else if len(urls) == 0 {
		return nil, fmt.Errorf("%s lists no servers", r.quorum)
	} else if duplicate := connection.FirstDuplicate(urls); duplicate != "" {
		return nil, fmt.Errorf("%s lists the same server twice: %s", r.quorum, connection.Redact(duplicate))
	}
	for _, url := range urls {
		if err := r.checkURL(url); err != nil {
			return nil, fmt.Errorf("%w (%s must have one URL per line)", err, r.quorum)
		}
	}
	return urls, nil
}

var commentPattern = regexp.MustCompile(`(^|\s)#.*`)

// readServerList returns the non-empty lines of a --quorum file, without comments.
func readServerList(name string) (all []string, err error) {
	f, err := os.Open(name)
	if err != nil && strings.Contains(name, "@") { // it may be a URL without a scheme
		return nil, fmt.Errorf("--quorum takes a file: open %s: %w", quotedWord(name), errors.Unwrap(err))
	} else if err != nil {
		return nil, err
	}
	defer f.Close()
	scanner := bufio.NewScanner(f)
	number := 1
	for ; scanner.Scan(); number++ {
		line := commentPattern.ReplaceAllString(strings.TrimPrefix(scanner.Text(), "\ufeff"), "")
		if strings.Contains(line, "\x00") {
			return nil, fmt.Errorf("%s is not UTF-8 text", name)
		}
		if line = strings.TrimSpace(line); line != "" {
			all = append(all, line)
		}
	}
	if errors.Is(scanner.Err(), bufio.ErrTooLong) {
		return nil, fmt.Errorf("line %d of %s is too long (64 KiB or more); the file must have one URL per line", number, name)
	}
	return all, scanner.Err()
}

const (
	// minReplyTime is how long a server may take to reply, however short --wait is.
	minReplyTime = 500 * time.Millisecond
	// minorityTimeout is how long connecting waits for the other servers of a quorum
	// once a majority has finished.
	minorityTimeout = 250 * time.Millisecond
)

// attemptContext limits a step to wait, which is what is left of --wait. The step may
// take longer while Redis keeps replying. Replies of sentinels do not count.
func (r *runner) attemptContext(ctx context.Context, wait time.Duration) (context.Context, context.CancelFunc) {
	if r.wait <= 0 {
		return context.WithCancel(ctx)
	}
	return r.activity.WithTimeout(ctx, wait, max(minReplyTime, r.probeTime))
}

// awaitRedis repeats start while Redis is temporarily unavailable, and returns what is
// left of --wait. Without --wait there is one attempt, so that a mistyped address does
// not block forever.
func (r *runner) awaitRedis(ctx context.Context, start func(context.Context) error) (time.Duration, error) {
	const minPause, maxPause = 50 * time.Millisecond, time.Second
	deadline := time.Now().Add(r.wait)
	first, cancelFirst := r.attemptContext(ctx, r.wait)
	defer cancelFirst()
	err := start(first)
	if r.wait <= 0 {
		return r.wait, err
	}
	waiting, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	for pause := minPause; err != nil && connection.IsTemporary(err); pause = min(2*pause, maxPause) {
		select {
		case <-time.After(pause):
			// An attempt that the deadline cuts short would hide the real cause.
			if next := start(waiting); next == nil || time.Now().Before(deadline) {
				err = next
			}
		case <-waiting.Done():
			if ctx.Err() != nil {
				return 0, ctx.Err()
			}
			return 0, cli.Exit(cli.ExitUnavailable, fmt.Errorf("%w (waited %v)", err, r.wait))
		}
	}
	return max(time.Until(deadline), 0), err
}

// connectAll connects to the servers concurrently and sets r.conns and r.server. It returns
// each server's error, which is context.Canceled if the others did not wait for it.
//
// Once a majority has connected, the others get minorityTimeout. A slower server still takes
// part in the lock. It is assumed to be no cluster unless its URL or --cluster says so, and to
// need $REDISCLI_AUTH if another server does.
//
// The others get connection.Timeout instead, or half of the remaining --wait, if a server
// turned out to be a cluster or a Sentinel URL's password to be the master's. --cluster or
// "&password=" in the URLs avoids that. The same applies if $REDISCLI_AUTH is set and the
// majority did not need it.
func (r *runner) connectAll(ctx context.Context, urls []string) []error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	began := time.Now()
	deadline, limited := ctx.Deadline()
	if !limited { // the first attempt has no fixed deadline
		deadline, limited = began.Add(max(r.wait, minReplyTime)), r.wait > 0
	}
	unusedPassword := slices.ContainsFunc(urls, func(url string) bool { return connection.WithEnvPassword(url) != url })
	r.conns = make([]*redisConn, len(urls))
	errs, done := make([]error, len(urls)), make(chan int)
	for i, url := range urls {
		go func() { // ends with ctx
			r.conns[i], errs[i] = r.connectTo(ctx, url)
			if errs[i] == nil && r.quorum != "" {
				r.conns[i].clusterID = r.conns[i].probed.ClusterID(ctx)
			}
			done <- i
		}()
	}
	connected, failed, decided, timeout := 0, 0, false, minorityTimeout
	for range urls {
		if i := <-done; errs[i] != nil {
			failed++
			r.conns[i] = &redisConn{options: r.options}
		} else {
			connected++
			r.server, r.probeTime = cmp.Or(r.server, r.conns[i]), time.Since(began)
			unusedPassword = unusedPassword && !r.conns[i].probed.UsesEnvPassword
			if r.conns[i].probed.NeedsProbe { // the others are probably unusable without theirs
				timeout = connection.Timeout
			}
		}
		if !decided && (connected == r.majority() || r.preventsQuorum(failed)) {
			decided = true
			if unusedPassword && connected == r.majority() { // the others may ask for it
				timeout = connection.Timeout
			}
			if limited {
				timeout = min(timeout, time.Until(deadline)/2) // leaves time for the lock
			}
			defer time.AfterFunc(timeout, cancel).Stop()
		}
	}
	return errs
}

// openClients replaces the clients with one for each URL. A minority of a quorum may be
// down or slow, and takes part in the lock as soon as it replies.
func (r *runner) openClients(ctx context.Context, urls []string, program string) error {
	r.closeClients()
	var down, refusing int
	var outage, refusal error // the last of each
	for _, err := range r.connectAll(ctx, urls) {
		switch {
		case err == nil:
		case errors.Is(ctx.Err(), context.Canceled):
			return ctx.Err()
		case r.quorum == "" || cli.IsUsageError(err):
			return adviseOnServerList(err, connection.QuorumHint)
		case errors.Is(err, context.Canceled): // the others decided the outcome
		case connection.IsTemporary(err):
			down, outage = down+1, err
		default:
			refusing, refusal = refusing+1, adviseOnServerList(err, "write each independent server on its own line of "+r.quorum)
		}
	}
	// A server that is down cannot ask for a password. It probably needs what the others do.
	needsPassword := slices.ContainsFunc(r.conns, func(conn *redisConn) bool { return conn.probed.UsesEnvPassword })
	for i, conn := range r.conns {
		if url := urls[i]; conn.rdb == nil {
			if needsPassword {
				url = connection.WithEnvPassword(url)
			}
			conn.rdb, _ = connection.Dial(url, r.Cluster) // serverURLs has validated it
		}
		conn.activity.Watch(conn.rdb)
		r.activity.Watch(conn.rdb)
		client, err := conn.newClient(append(r.failover.clientOptions(r.lease), holdfast.WithClientInfo(lockstatus.RunClientPrefix+program))...)
		if err != nil {
			return cli.UsageError(err)
		}
		r.clients = append(r.clients, client)
	}
	if !r.preventsQuorum(down + refusing) {
		if errors.Is(refusal, connection.ErrNotCluster) {
			r.warn("%v", refusal)
		}
		return r.checkIndependence(urls)
	}
	cause := outage
	if r.preventsQuorum(refusing) { // waiting would not help
		cause = refusal
	}
	return cli.Exit(cli.ExitUnavailable,
		fmt.Errorf("no quorum: %d of %d servers are unavailable: %w", down+refusing, len(urls), cause))
}

// checkIndependence reports lines of the --quorum file that lead to the same keys. Only one
// of them can grant the lock, and the others find it busy. That is an error if it certainly
// prevents a majority, and otherwise a warning.
func (r *runner) checkIndependence(urls []string) error {
	sameCluster := 0
	for i, conn := range r.conns {
		first := slices.IndexFunc(r.conns[:i], func(other *redisConn) bool {
			return conn.clusterID != "" && conn.clusterID == other.clusterID ||
				conn.probed.Database != "" && conn.probed.Database == other.probed.Database
		})
		if first < 0 {
			continue
		}
		relation := "seem to be the same server"
		if conn.clusterID != "" {
			relation = "are nodes of the same cluster"
			sameCluster++
		}
		err := fmt.Errorf("in %s, %s and %s %s; a quorum needs independent servers",
			r.quorum, connection.Redact(urls[first]), connection.Redact(urls[i]), relation)
		if r.preventsQuorum(sameCluster) {
			return cli.UsageError(fmt.Errorf("%w, so use --redis for a single cluster", err))
		}
		r.warn("%v", err)
	}
	return nil
}

func (r *runner) majority() int { return len(r.conns)/2 + 1 }

// preventsQuorum reports whether no majority remains without n of the servers.
func (r *runner) preventsQuorum(n int) bool { return len(r.conns)-n < r.majority() }

// closeClients closes the clients concurrently. Each waits for its unconfirmed releases.
// A server that has never replied is not awaited: it has completed no handshake, so it
// has received no acquire.
func (r *runner) closeClients() {
	defer func() { r.clients, r.conns, r.server = nil, nil, nil }()
	done := make(chan *redisConn, len(r.conns))
	for i, conn := range r.conns {
		var client *holdfast.Client
		if i < len(r.clients) { // openClients may have been interrupted
			client = r.clients[i]
		}
		go func() { // ends with the timeout of Close
			_ = client.Close()
			if conn.rdb != nil {
				_ = conn.rdb.Close()
			}
			done <- conn
		}()
	}
	open := slices.Clone(r.conns)
	for slices.ContainsFunc(open, func(conn *redisConn) bool { return conn.activity.Replied() }) {
		i := slices.Index(open, <-done)
		open = slices.Delete(open, i, i+1)
	}
}
