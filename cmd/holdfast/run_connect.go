package main

import (
	"bufio"
	"context"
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
			return nil, err
		}
	}
	return urls, nil
}

var commentPattern = regexp.MustCompile(`(^|\s)#.*`)

// readServerList returns the non-empty lines of a --quorum file, without comments.
func readServerList(name string) (all []string, err error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	scanner := bufio.NewScanner(f)
	for scanner.Scan() {
		line := commentPattern.ReplaceAllString(strings.TrimPrefix(scanner.Text(), "\ufeff"), "")
		if strings.Contains(line, "\x00") {
			return nil, fmt.Errorf("%s is not UTF-8 text", name)
		}
		if line = strings.TrimSpace(line); line != "" {
			all = append(all, line)
		}
	}
	return all, scanner.Err()
}

// awaitRedis repeats start while Redis is temporarily unavailable, and returns what is
// left of --wait. Without --wait there is one attempt, so that a mistyped address does
// not block forever.
func (r *runner) awaitRedis(ctx context.Context, start func(context.Context) error) (time.Duration, error) {
	const minPause, maxPause = 50 * time.Millisecond, time.Second
	deadline := time.Now().Add(r.wait)
	err := start(ctx)
	if err == nil || r.wait <= 0 {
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

// openClients replaces the clients with one for each URL. A minority of a quorum may be
// down.
func (r *runner) openClients(ctx context.Context, urls []string, program string) error {
	r.closeClients()
	var down, refusing int
	var outage, refusal error // the latest of each
	for _, url := range urls {
		conn, err := r.connectTo(ctx, url)
		switch {
		case err == nil:
			r.server = conn
		case r.quorum == "" || ctx.Err() != nil || cli.IsUsageError(err):
			return err
		case connection.IsTemporary(err):
			down, outage = down+1, err
		default:
			refusing, refusal = refusing+1, err
		}
		if conn == nil {
			conn = &redisConn{options: r.options}
		}
		r.conns = append(r.conns, conn)
	}
	// A server that is down cannot ask for a password. It probably needs what the others do.
	needsPassword := slices.ContainsFunc(r.conns, func(conn *redisConn) bool { return conn.usesEnvPassword })
	for i, conn := range r.conns {
		if url := urls[i]; conn.rdb == nil {
			if needsPassword {
				url = connection.WithEnvPassword(url)
			}
			conn.rdb, _ = connection.Dial(url, r.Cluster) // serverURLs has validated it
		}
		client, err := conn.newClient(append(r.failover.clientOptions(r.lease), holdfast.WithClientInfo(lockstatus.RunClientPrefix+program))...)
		if err != nil {
			return cli.UsageError(err)
		}
		r.clients = append(r.clients, client)
	}
	if !r.preventsQuorum(down + refusing) {
		return nil
	}
	cause := outage
	if r.preventsQuorum(refusing) { // waiting would not help
		cause = refusal
	}
	return cli.Exit(cli.ExitUnavailable,
		fmt.Errorf("no quorum: only %d of %d servers are reachable: %w", len(urls)-down-refusing, len(urls), cause))
}

// preventsQuorum reports whether no majority remains without n of the servers.
func (r *runner) preventsQuorum(n int) bool { return len(r.conns)-n <= len(r.conns)/2 }

func (r *runner) closeClients() {
	for _, client := range r.clients {
		_ = client.Close()
	}
	for _, conn := range r.conns {
		if conn.rdb != nil { // openClients may have been interrupted
			_ = conn.rdb.Close()
		}
	}
	r.clients, r.conns, r.server = nil, nil, nil
}
