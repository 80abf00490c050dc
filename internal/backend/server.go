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

// A Server identifies the server or cluster that stores a client's locks, according to
// the configuration of its Redis client.
type Server struct {
	// Name is the configured address and database, or all configured addresses of a
	// cluster. It is empty if the type of the Redis client is unknown.
	Name string
	// Number is the client's position in the order of creation within this process.
	Number uint64

	unresponsive atomic.Bool
}

// clientCount is the number of clients that this process has created.
var clientCount atomic.Uint64

func newServer(rdb redis.UniversalClient) *Server {
	return &Server{Name: nameOf(rdb), Number: clientCount.Add(1)}
}

// failoverPrefix starts the name of a server that is found through Sentinels. go-redis
// reports this placeholder instead of an address.
const failoverPrefix = "FailoverClient/"

// nameOf returns the Server.Name for a Redis client.
func nameOf(rdb redis.UniversalClient) string {
	if inner := unwrapClients(rdb); len(inner) == 1 && inner[0].CanInterface() {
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

// MemberError adds to err which member of a group of locks it concerns. It names the
// server as well as the lock, because the members of a quorum lock may all have the same
// name. It returns nil if err is nil.
func (s *Server) MemberError(lock string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", s.Member(lock), err)
}

// Member returns the text with which errors identify a lock on this server.
func (s *Server) Member(lock string) string {
	if s.Name == "" || strings.HasPrefix(s.Name, failoverPrefix) { // no address
		return fmt.Sprintf("member %q", lock)
	}
	return fmt.Sprintf("member %q on %s", lock, s.Name)
}

// IsUnresponsive reports whether a quorum lock's latest try on this server timed out or
// could not connect.
func (s *Server) IsUnresponsive() bool { return s.unresponsive.Load() }

// SetUnresponsive records the value that IsUnresponsive reports.
func (s *Server) SetUnresponsive(unresponsive bool) { s.unresponsive.Store(unresponsive) }

// A helloReply is a server's description of itself. HELLO without arguments has no side
// effects and needs no ACL permission.
type helloReply struct {
	mode string // modeCluster, modeSentinel or "standalone"; empty for proxies that omit it
	role string // "master" or "replica"; empty for a Sentinel
}

const (
	modeCluster  = "cluster"
	modeSentinel = "sentinel"
)

// sendHello sends HELLO. It returns an error only if the server did not reply, is
// temporarily unavailable or rejected the credentials.
func sendHello(ctx context.Context, rdb redis.UniversalClient) (h helloReply, err error) {
	reply, err := rdb.Do(ctx, "HELLO").Result()
	switch reply := reply.(type) {
	case map[any]any: // RESP3
		for name, value := range reply {
			h.setField(name, value)
		}
	case []any: // RESP2
		for i := 0; i+1 < len(reply); i += 2 {
			h.setField(reply[i], reply[i+1])
		}
	}
	if script.ClassOf(err) == script.Refused &&
		!redis.HasErrorPrefix(err, "NOAUTH") && !redis.HasErrorPrefix(err, "WRONGPASS") {
		return helloReply{}, nil // the server does not support HELLO
	}
	return h, err
}

func (h *helloReply) setField(name, value any) {
	text, _ := value.(string)
	switch name {
	case "mode":
		h.mode = text
	case "role":
		h.role = text
	}
}

// isUnknownCommand reports whether the server rejected a command or subcommand as
// unknown.
func isUnknownCommand(err error) bool {
	return redis.HasErrorPrefix(err, "Unknown") || redis.HasErrorPrefix(err, "unknown")
}

// Advice for errors that are caused by the wrong type of Redis client.
const (
	ClusterAdvice  = "use redis.NewClusterClient, or IsClusterMode of redis.UniversalOptions"
	SentinelAdvice = "the server is a Sentinel, which cannot store locks: use redis.NewFailoverClient, or MasterName of redis.UniversalOptions"
)

// Mode returns the server's mode according to HELLO: "standalone", "cluster" or
// "sentinel". It returns "" if the mode is unknown.
func (b *Backend) Mode() string {
	server, _ := b.PublishMode.serverInfo()
	return server.mode
}

// ExplainClientMismatch checks whether an acquire failed because the Redis client is of
// the wrong type for its server. If so, it returns an error that names the right client
// and has the class script.Refused, because a retry cannot help. It recognizes two cases,
// and returns other errors unchanged:
//
//   - A plain client is connected to one node of a cluster, and the lock is on another
//     node (MOVED). MOVED may be temporary behind a proxy, which does not report cluster
//     mode, or with a client of an unknown type, so those are excluded.
//   - The server is a Sentinel, which stores no keys and does not support scripts.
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
	switch server, known := b.PublishMode.serverInfo(); {
	case server.mode == mode:
		return clientMismatchError{err, advice}
	case !known:
		// HELLO has not replied yet, so add only a hint and keep the error's class.
		return fmt.Errorf("%w; possible cause: %s", err, advice)
	}
	return err
}

// A clientMismatchError is an error reply from Redis with advice on how to fix it.
type clientMismatchError struct {
	err    error
	advice string
}

func (m clientMismatchError) Error() string { return fmt.Sprintf("holdfast: %s (%v)", m.advice, m.err) }

func (m clientMismatchError) Unwrap() error { return m.err }

// RedisError implements redis.Error, which marks an error as a reply from Redis.
func (m clientMismatchError) RedisError() {}
