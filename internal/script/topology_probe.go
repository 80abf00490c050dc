package script

import (
	"cmp"
	"crypto/rand"
	_ "embed"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

//go:embed probe.lua
var probeSource string

const (
	// randomKeys is the sample size. A server that gets half of all keys is missed with
	// a probability of 2^-64, and one that gets a tenth with 0.1 %.
	randomKeys = 64

	// taggedKeys is the sample size for the keys of a single lock.
	taggedKeys = 16

	markerTTL = 3 * time.Second
)

// What a probe can find out about a proxy.
var (
	// errSharded means that keys of different locks must not share a script call.
	errSharded = errors.New("a proxy distributes keys over several servers")

	// errNoHello is treated like errSharded: Redis never rejects HELLO.
	errNoHello = errors.New("the server rejects HELLO, so it may be a sharding proxy")

	// ErrUnroutable means that two scripts of one lock may run on different servers.
	// Its class is Refused.
	ErrUnroutable error = replyError("the proxy neither routes scripts by their first key nor supports hash tags, " +
		"so it cannot keep a lock that has several keys")
)

var errMarkerLost = errors.New("the proxy probe's marker key expired or was lost")

// FindProxy probes the endpoint with keys that start like the given one. If it finds a
// proxy, it returns ErrUnroutable or another error that says how. Otherwise it returns
// nil, also if the probe fails. Only the Redis client's own timeouts bound it.
//
// Unlike the probe, which must see a proxy close the connection, it lets go-redis retry.
// Otherwise one dead connection in the pool could fail a call that does not wait.
func (t *Topology) FindProxy(key string) error {
	if t.cluster == nil {
		if _, err := t.probe(t.rdb, keySpace{like: key}, nil); t.learn(err) {
			return err
		}
	}
	return nil
}

// probeAndLearn runs a probe and records what it shows about the endpoint. If the ACL
// refuses the random keys, it narrows space and probes again.
func (t *Topology) probeAndLearn(to processor, space *keySpace, keys []string) (permitted []string, err error) {
	if permitted, err = t.probe(to, *space, keys); space.narrow(err) {
		permitted, err = t.probe(to, *space, keys)
	}
	t.learn(err)
	return permitted, err
}

// learn records what an error shows about the endpoint. That is permanent.
func (t *Topology) learn(err error) (isProxy bool) {
	switch {
	case errors.Is(err, ErrUnroutable):
		t.unroutable.Store(true)
		fallthrough
	case errors.Is(err, errSharded), errors.Is(err, errNoHello):
		t.proxied.Store(true)
		return true
	case redis.HasErrorPrefix(err, "CROSSSLOT"):
		t.bySlot.Store(true)
	}
	return false
}

// probe tests whether all keys reach one server. It returns nil in that case, along
// with the given keys that the ACL permits.
//
// HELLO and INFO cannot show this, because a proxy may forward them to one of its
// servers. So the probe writes a marker, and looks for it with scripts that are routed
// by other keys: the given ones, which expose routing by prefix, and random ones, which
// expose routing by hash. This takes four round trips (six the first time) and 85 to
// 280 small commands.
func (t *Topology) probe(to processor, space keySpace, keys []string) (permitted []string, err error) {
	marker := space.randomKey()
	if err := t.probeAlone(to, "write", marker).Err(); err != nil {
		return nil, err
	}
	if err = t.checkPipelines(to, marker); err == nil {
		permitted, err = t.findMarker(to, marker, space, keys)
	}
	t.probeAlone(to, "delete", marker) // otherwise it expires
	if err != nil {
		return nil, err
	}

	// A known proxy is never trusted, whatever its routing rules or number of servers.
	// The endpoint may have become one, so an earlier reply to HELLO does not count.
	// miniredis knows HELLO, but requires an argument.
	hello := newCommand(t.background, "hello")
	process(t.background, to, hello)
	err = hello.Err()
	switch final := t.recordHello(hello.Val(), err); {
	case err == nil, redis.HasErrorPrefix(err, "wrong number of arguments"):
		return permitted, nil
	case final && isReply(err) && !redis.IsAuthError(err):
		return nil, errNoHello
	default:
		return nil, fmt.Errorf("%w: %w", errHelloFailed, err)
	}
}

// errHelloFailed may be an outage, or a proxy that closes the connection on HELLO.
var errHelloFailed = errors.New("HELLO failed")

// Results of Mode. Servers also report "standalone".
const (
	ModeCluster  = "cluster"
	ModeSentinel = "sentinel"
)

// Mode returns the mode in the server's first reply to HELLO. It is empty if there has
// been none, if the server rejects HELLO, or if a proxy omits the mode.
func (t *Topology) Mode() string {
	if mode := t.mode.Load(); mode != nil {
		return *mode
	}
	return ""
}

// DetectMode sends HELLO, unless the server has already replied to one. Without
// arguments, HELLO has no side effects and needs no ACL permission. DetectMode returns an
// error only if the server did not reply, is temporarily unavailable or rejected the
// credentials. Only the Redis client's own timeouts bound it.
func (t *Topology) DetectMode() error {
	if t.mode.Load() == nil {
		if reply, err := Do(t.background, t.rdb, "HELLO").Result(); !t.recordHello(reply, err) {
			return err
		}
	}
	return nil
}

// recordHello reports whether the result of HELLO is final, which a reply or a rejection
// of the command is. It stores the mode of the first such result.
func (t *Topology) recordHello(reply any, err error) (final bool) {
	if err != nil && ClassOf(err) != Refused ||
		redis.HasErrorPrefix(err, "NOAUTH") || redis.HasErrorPrefix(err, "WRONGPASS") {
		return false
	}
	var mode string
	switch reply := reply.(type) {
	case map[any]any: // RESP3
		mode, _ = reply["mode"].(string)
	case []any: // RESP2
		for i := 0; i+1 < len(reply); i += 2 {
			if reply[i] == "mode" {
				mode, _ = reply[i+1].(string)
			}
		}
	}
	t.mode.CompareAndSwap(nil, &mode)
	return true
}

// findMarker looks for the marker through many keys, in one pipeline.
func (t *Topology) findMarker(to processor, marker string, space keySpace, keys []string) (permitted []string, err error) {
	var given, random, tagged []*command
	for _, key := range keys {
		given = append(given, t.probeCommand("read", key, marker, key))
	}
	for range randomKeys {
		key := space.randomKey()
		random = append(random, t.probeCommand("read", key, marker, key))
	}
	// These have the form of a lock's scripts: the same first key, and varying
	// auxiliary keys with its hash tag.
	for i := range taggedKeys {
		tagged = append(tagged, t.probeCommand("read", marker, marker, marker+strconv.Itoa(i)))
	}
	// If the marker exists before and after the other reads, a miss is caused by
	// routing, and not by an expiry, a flush or a failover.
	first, last := t.probeCommand("read", marker, marker, marker), t.probeCommand("read", marker, marker, marker)
	t.processAll(t.background, to, slices.Concat([]*command{first}, given, random, tagged, []*command{last}))

	missed := func(c *command) bool { return c.Val() != int64(1) }
	if err := cmp.Or(first.Err(), last.Err()); err != nil {
		return nil, err
	}
	if missed(first) || missed(last) {
		return nil, errMarkerLost
	}
	if slices.ContainsFunc(tagged, func(c *command) bool { return c.Val() == int64(0) }) {
		return nil, ErrUnroutable
	}
	for i, c := range slices.Concat(given, random) {
		switch err := c.Err(); {
		case !missed(c):
			if i < len(keys) {
				permitted = append(permitted, keys[i])
			}
		case redis.HasErrorPrefix(err, "NOPERM"):
			if i >= len(keys) {
				return nil, err
			}
		case redis.HasErrorPrefix(err, "CROSSSLOT"), err != nil && ClassOf(err) != Refused:
			return nil, err
		default: // another server, or a proxy that checks the keys and has its own error for it
			return nil, errSharded
		}
	}
	return permitted, nil
}

// probeCommand returns a call of probe.lua. The marker is the middle key, so that a
// proxy that routes by the first or by the last key does not route by the marker.
func (t *Topology) probeCommand(action, first, marker, last string) *command {
	c := newCommand(t.background, "eval", probeSource, 3, first, marker, last, action, Milliseconds(markerTTL))
	c.SetFirstKeyPos(3)
	return c
}

func (t *Topology) probeAlone(to processor, action, marker string) *command {
	c := t.probeCommand(action, marker, marker, marker)
	process(t.background, to, c)
	return c
}

// A keySpace generates unused keys that start like a lock's key, so that an ACL is
// likely to permit them.
type keySpace struct {
	like    string
	sameTag bool // keep its hash tag
}

// randomKey returns a key whose hash is random. Unless sameTag is set, that includes its
// hash tag.
func (k keySpace) randomKey() string {
	start, _, tagged := strings.Cut(k.like, "{")
	if !tagged || k.sameTag {
		start = k.like + ":"
	}
	return start + "{" + rand.Text() + "}:holdfast_probe"
}

// narrow reports whether a random key was refused for its hash tag, as with the ACL
// pattern ~{app}:*, and switches to keys with the original tag.
func (k *keySpace) narrow(err error) bool {
	if k.sameTag || tagOrKey(k.like) == k.like ||
		!redis.HasErrorPrefix(err, "NOPERM") || !strings.Contains(err.Error(), "key") {
		return false
	}
	k.sameTag = true
	return true
}

// contains reports whether the generated keys are representative of a key.
func (k keySpace) contains(key string) bool {
	return !k.sameTag || tagOrKey(key) == tagOrKey(k.like)
}
