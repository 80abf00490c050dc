package main

import (
	"context"
	"regexp"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// A peer is a lock library under comparison, used as its README recommends.
type peer struct {
	name   string
	module string // of its Go module, to tell the version
	renews bool   // it renews the lease of a held lock by itself

	// requests are the commands that the library sends to acquire and to release.
	// Commands inside of a script are not counted, so none of these may also be
	// called by a script of the library.
	requests []string

	// open makes a client whose locks have that lease. Several addresses, separated by
	// commas, are the nodes of a cluster.
	open func(addr string, lease time.Duration) (locker, error)

	// openTuned has settings that favor the library in the contend and do workloads. It
	// is nil if open needs none.
	openTuned func(addr string, lease time.Duration) (locker, error)

	// pairs measures a peer that is no library for Go, and takes part in pairs alone; nil: open is there.
	pairs func(ctx context.Context, b *bench, callers int) (perSecond float64, err error)
	limit bool // it is none that anybody could use

	// reference marks a variant of holdfast. It never counts as the best peer, and has a
	// column only if it was measured.
	reference bool

	// openQuorum makes one for several independent servers; nil: not measured there.
	openQuorum func(addrs []string, lease time.Duration) (locker, error)
}

// tuned opens a client for the contend and do workloads.
func (p peer) tuned(addr string) (locker, error) {
	if p.openTuned != nil {
		return p.openTuned(addr, lease)
	}
	return p.open(addr, lease)
}

// A locker is one client of a library, with its connections and whatever it runs in
// the background. All callers of a process share one.
type locker interface {
	Named(name string) mutex
	Close() error
}

// A mutex is one caller's way to one lock. It is not shared between callers.
type mutex interface {
	Lock(ctx context.Context) error // waits until it is acquired or ctx ends
	Unlock(ctx context.Context) error
	Held() bool // as far as the library knows
}

// subject is what the ratios compare with the best of the others.
const subject = "holdfast"

var peers = []peer{holdfastPeer, fairPeer, baselinePeer, redislockPeer, redsyncPeer, rueidislockPeer, redissonPeer, wirePeer}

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

// newRedis is the client of every library that stands on go-redis: its defaults, so
// the same pool for all (ten connections a CPU).
func newRedis(addr string) redis.UniversalClient {
	return redis.NewUniversalClient(&redis.UniversalOptions{Addrs: strings.Split(addr, ",")})
}
