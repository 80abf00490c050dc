package script

import (
	"context"
	"errors"
	"math"
	"net"
	"time"
)

// This file keeps an outage from causing a storm of connections. A dial of go-redis's pool
// cannot be canceled. It continues for 25 s by default, long after its search has given up, and
// all those dials succeed when the server returns.
//
// Spacing out the dials would delay the recovery, because a new dial notices it first. So each
// call still dials, but outside the pool, where the end of its search cancels the dial. With
// TLS, the dialer of go-redis 9.22 ignores that, but the dial then ends after one DialTimeout.
//
// That only delays a call that has sent nothing, so exclusion does not depend on it. If the
// server is merely slow, it costs the test one more handshake.

const (
	// maxOutageTests is how many tests may be waiting for the pool before others avoid it. Their
	// connections also serve callers that give up before any handshake can finish.
	maxOutageTests = 4
	// outageAfter is how long the server must have replied to nothing.
	outageAfter = 300 * time.Millisecond
)

// testConnection is Sender.checkConnection for a search, which ends with ctx.
func (p *workerPool) testConnection(ctx context.Context, key string, pipelines bool) checkedConn {
	p.mu.Lock()
	outage := p.inOutage()
	p.mu.Unlock()
	if outage {
		if err := p.sender.awaitServer(ctx, key); err != nil {
			return failedConn(err)
		}
	}
	p.tests.Add(1)
	defer p.tests.Add(-1)
	return p.sender.checkConnection(key, pipelines)
}

// inOutage reports whether several tests are waiting for a server that replies to nothing. Every
// call then needs a verified connection. p.mu must be held.
func (p *workerPool) inOutage() bool {
	return p.tests.Load() >= maxOutageTests && !p.silentSince.IsZero() &&
		time.Since(p.silentSince) >= max(outageAfter, p.latency.allowance())
}

// dialsHang reports whether a test would add a dial to several that have not finished. It would
// not if the pool is full, or if a frozen server accepts connections. awaitServer would then
// exceed the pool's size, with handshakes that closing the Redis client does not end.
func (s *Sender) dialsHang(key string) bool {
	stats, size := s.poolStats(key), math.MaxInt // a test begins with the main pool
	if node, _ := s.Topology.nodeOf(key); node != nil {
		size = node.Options().PoolSize
	} else if _, n, known := PipelineLimits(s.Topology.rdb); known {
		size = n
	}
	return stats.IdleConns == 0 && stats.PendingRequests >= maxOutageTests && int(stats.TotalConns+stats.PendingRequests) < size
}

// awaitServer waits until the server of key accepts or refuses a connection, if the pool's dials
// hang. It returns an error if ctx is done first, or if the dials or the handshake get no reply.
// Other errors are left to the pool, which has its own rules for retries.
//
// It uses a pub/sub connection, because go-redis dials only those with the caller's context.
func (s *Sender) awaitServer(ctx context.Context, key string) (err error) {
	defer Recover(&err)
	if !s.dialsHang(key) || s.Topology.leaksConns {
		return nil
	}
	subscribe := s.Topology.rdb.Subscribe
	if node, _ := s.Topology.nodeOf(key); node != nil {
		subscribe = node.Subscribe
	}
	sub := subscribe(ctx)
	defer sub.Close()
	for start := time.Now(); ; {
		var dial *net.OpError
		switch err := sub.Ping(ctx); {
		case ctx.Err() != nil:
			return errUnwanted
		case ConnectionLost(err):
			return err
		case !errors.As(err, &dial) || !dial.Timeout():
			return nil
		case time.Since(start) >= abandonAfter:
			return err
		}
		time.Sleep(pingStagger) // the dialer may time out immediately
	}
}
