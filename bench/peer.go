package main

import (
	"context"
	"net"
	"regexp"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// A peer is a library under comparison, used as its README recommends.
type peer struct {
	name   string
	module string // the path of its Go module, for reporting the version
	renews bool   // it renews leases automatically

	// requests are the commands that the library sends to acquire and to release. Redis's
	// statistics include the commands that scripts call, so the library's scripts must
	// not call any of these.
	requests []string

	// open creates a client whose locks have that lease. Several addresses, separated by
	// commas, are the nodes of a cluster. It is nil unless the peer is a Go lock library.
	open func(addr string, lease time.Duration) (locker, error)

	// openTuned has settings that favor the library in the contend, overload and do
	// workloads. It is nil if open needs none.
	openTuned func(addr string, lease time.Duration) (locker, error)

	// pairs runs the pairs workload for a peer that is not a Go library.
	pairs      func(ctx context.Context, b *bench, callers int) (perSecond float64, err error)
	upperBound bool // it is an upper bound and not a library, so it is never the best peer

	// reference marks a variant of holdfast. It never counts as the best peer, and has a
	// column only if it was measured.
	reference bool

	// openQuorum creates a client for several independent servers. It is nil if the peer
	// does not take part in the quorum, composite and zones workloads.
	openQuorum func(addrs []string, lease time.Duration) (locker, error)

	// openLimiter creates a client for that load. It is nil unless the peer is a Go
	// library with a rate limiter.
	openLimiter func(addr string, load limiterLoad) (limiterClient, error)
}

// tuned opens a client for the contend, overload and do workloads.
func (p peer) tuned(addr string) (locker, error) {
	if p.openTuned != nil {
		return p.openTuned(addr, lease)
	}
	return p.open(addr, lease)
}

// openForManyNames opens a client for the standby and stall workloads. Tuning keeps
// rueidislock from getting stuck, but would make redislock poll faster.
func (p peer) openForManyNames(addr string, lease time.Duration) (locker, error) {
	if p.name == rueidislockPeer.name {
		return p.openTuned(addr, lease)
	}
	return p.open(addr, lease)
}

// A locker is one client of a library, with its connections and background work. It is
// safe for concurrent use.
type locker interface {
	Named(name string) mutex
	Close() error
}

// A mutex is one caller's handle of one lock. Callers do not share it.
type mutex interface {
	Lock(ctx context.Context) error // waits until it is acquired or ctx is done
	Unlock(ctx context.Context) error
	Held() bool // according to the library's local state
}

// A timedMutex has its own parameter for the longest wait.
type timedMutex interface {
	// TryLock returns holdfast.ErrNotAcquired if the wait times out.
	TryLock(ctx context.Context, wait, lease time.Duration) error
}

// subject is the peer that the ratios compare with the others.
const subject = "holdfast"

var peers = []peer{
	holdfastPeer, fairPeer, nestedPeer, baselinePeer,
	redislockPeer, redsyncPeer, rueidislockPeer, redisRatePeer, redissonPeer, wirePeer,
}

func peersMatching(pattern *regexp.Regexp) []peer {
	var chosen []peer
	for _, p := range peers {
		if pattern.MatchString(p.name) {
			chosen = append(chosen, p)
		}
	}
	return chosen
}

func peerNamed(name string) (peer, bool) {
	for _, p := range peers {
		if p.name == name {
			return p, true
		}
	}
	return peer{}, false
}

// via separates the address by which a client knows a server from the one that it dials.
const via = " via "

// newRedis returns a go-redis client with the default options, so that all libraries that
// use one have the same pool of ten connections per CPU.
func newRedis(addr string) redis.UniversalClient {
	if server, route, ok := strings.Cut(addr, via); ok {
		dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, route)
		}
		return redis.NewClient(&redis.Options{Addr: server, Dialer: dial})
	}
	return redis.NewUniversalClient(&redis.UniversalOptions{Addrs: strings.Split(addr, ",")})
}
