package backend

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/script"
)

// A Server is where the locks of a client are, as far as its Redis client tells: one server, or a cluster.
type Server struct {
	Name   string // its address and database as the Redis client was told, of a cluster all addresses
	Number uint64 // of the clients of this process, in the order in which they were made

	silent atomic.Bool // see IsSilent
}

// clients counts those that were made in this process.
var clients atomic.Uint64

func newServer(rdb redis.UniversalClient) *Server {
	return &Server{Name: nameOf(rdb), Number: clients.Add(1)}
}

// behindSentinels is how nameOf names what the sentinels know: go-redis calls it so, instead of an address.
const behindSentinels = "FailoverClient/"

// nameOf names the server, or the cluster, as the Redis client was told.
func nameOf(rdb redis.UniversalClient) string {
	if inner := beneath(rdb); len(inner) == 1 && inner[0].CanInterface() {
		rdb, _ = inner[0].Interface().(redis.UniversalClient)
	}
	switch rdb := rdb.(type) {
	case *redis.Client:
		return fmt.Sprintf("%s/%d", rdb.Options().Addr, rdb.Options().DB)
	case *redis.ClusterClient:
		addrs := slices.Clone(rdb.Options().Addrs)
		slices.Sort(addrs)
		return strings.Join(addrs, ",")
	}
	return ""
}

// MemberError says which of several locks an error is about: by name, and by server, as those
// of a quorum lock may all have one name. It is nil if err is.
func (s *Server) MemberError(lock string, err error) error {
	switch {
	case err == nil:
		return nil
	case s.Name == "" || strings.HasPrefix(s.Name, behindSentinels): // go-redis knows no address
		return fmt.Errorf("member %q: %w", lock, err)
	}
	return fmt.Errorf("member %q on %s: %w", lock, s.Name, err)
}

// IsSilent tells whether the server did not answer a quorum lock's try in time, or could not be dialled, the last time that
// it was asked.
func (s *Server) IsUnresponsive() bool { return s.silent.Load() }

// SetSilent notes it.
func (s *Server) SetUnresponsive(silent bool) { s.silent.Store(silent) }

// A greeting is what a server says of itself. HELLO without arguments changes nothing, and needs no right.
type greeting struct {
	mode string // modeCluster, modeSentinel, "standalone"; empty: it does not say, as proxies
	role string // "master", "replica"; a Sentinel has none
}

const (
	modeCluster  = "cluster"
	modeSentinel = "sentinel"
)

// greet asks a server. An error is of one that has not answered, or of a connection that it refuses.
func greet(ctx context.Context, rdb redis.UniversalClient) (g greeting, err error) {
	reply, err := rdb.Do(ctx, "HELLO").Result()
	switch reply := reply.(type) {
	case map[any]any: // RESP3
		for name, value := range reply {
			g.learn(name, value)
		}
	case []any: // RESP2
		for i := 0; i+1 < len(reply); i += 2 {
			g.learn(reply[i], reply[i+1])
		}
	}
	if script.ClassOf(err) == script.Refused && !redis.HasErrorPrefix(err, "NOAUTH") && !redis.HasErrorPrefix(err, "WRONGPASS") {
		return greeting{}, nil // it does not know the question
	}
	return g, err
}

func (g *greeting) learn(name, value any) {
	text, _ := value.(string)
	switch name {
	case "mode":
		g.mode = text
	case "role":
		g.role = text
	}
}

// isUnknownCommand tells whether a server does not know what it was asked.
func isUnknownCommand(err error) bool {
	return redis.HasErrorPrefix(err, "Unknown") || redis.HasErrorPrefix(err, "unknown")
}

// Which Redis client to use instead.
const (
	ClusterAdvice  = "use redis.NewClusterClient, or IsClusterMode of redis.UniversalOptions"
	SentinelAdvice = "the server is a Sentinel, which cannot store locks: use redis.NewFailoverClient, or MasterName of redis.UniversalOptions"
)

// Mode is what HELLO tells of the server: "standalone", "cluster", "sentinel"; empty if that is not known.
func (b *Backend) Mode() string {
	server, _ := b.PublishMode.greeting()
	return server.mode
}

// Misled tells of an acquire's error whether it comes from a Redis client that is the wrong one for its server.
// Then it says which one to use, and is of class script.Refused: no other try can help. Any other error
// stays what it is.
//
//   - A plain client knows one node of a cluster, and the lock is on another one (MOVED). Behind a proxy, which does not say that it is a
//     cluster, or in a type that we do not know, MOVED may pass.
//   - A Sentinel has no keys, and knows no scripts.
func (b *Backend) ExplainClientMismatch(err error) error {
	_, plain := b.Redis.(*redis.Client)
	moved := plain && redis.HasErrorPrefix(err, "MOVED")
	if !moved && !isUnknownCommand(err) {
		return err
	}
	mode, advice := modeSentinel, SentinelAdvice
	if moved {
		mode, advice = modeCluster, "a single-node Redis client is connected to a cluster, and the lock is on another node: "+ClusterAdvice
	}
	switch server, known := b.PublishMode.greeting(); {
	case server.mode == mode:
		return misdirected{err, advice}
	case !known: // HELLO is slow, so this is only a hint and the class is unchanged
		return fmt.Errorf("%w; possible cause: %s", err, advice)
	}
	return err
}

// A misdirected is a refusal by Redis that says what to do about it.
type misdirected struct {
	answer error
	advice string
}

func (m misdirected) Error() string { return fmt.Sprintf("holdfast: %s (%v)", m.advice, m.answer) }

func (m misdirected) Unwrap() error { return m.answer }

// RedisError marks it as an error that Redis replied (redis.Error).
func (m misdirected) RedisError() {}
