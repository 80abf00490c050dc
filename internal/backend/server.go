package backend

import (
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/abridge"
	"github.com/holdfast-go/holdfast/internal/script"
)

// A Server identifies the server or cluster that stores a client's locks, according to
// the configuration of its Redis client.
type Server struct {
	// Name is the configured address; see script.Topology.Name. It may be empty.
	Name string
	// Number is the client's position in the order of creation within this process.
	Number uint64

	viaSentinel  bool // Name is a placeholder
	unresponsive atomic.Bool
}

// clientCount is the number of clients that this process has created.
var clientCount atomic.Uint64

func newServer(t *script.Topology) *Server {
	name, viaSentinel := t.Name()
	return &Server{Name: name, Number: clientCount.Add(1), viaSentinel: viaSentinel}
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

// WithMember returns an error with err's message from which package tracing can read the name
// of the member that it concerns, or nil if err is nil.
func WithMember(lock string, err error) error {
	if err == nil {
		return nil
	}
	return &memberError{err, lock}
}

type memberError struct {
	error
	lock string
}

func (e *memberError) Unwrap() error      { return e.error }
func (e *memberError) MemberName() string { return e.lock }

// Member returns the text with which errors identify a lock on this server.
func (s *Server) Member(lock string) string {
	lock = abridge.Name(lock)
	if s.Name == "" || s.viaSentinel { // no address
		return fmt.Sprintf("member %q", lock)
	}
	return fmt.Sprintf("member %q on %s", lock, s.Name)
}

// Address returns Name without the database, or "" if the address is unknown.
func (s *Server) Address() string {
	if s.viaSentinel {
		return ""
	}
	if i := strings.LastIndexByte(s.Name, '/'); i >= 0 {
		return s.Name[:i]
	}
	return s.Name
}

// Label identifies the server in the logs and metrics of a quorum lock. index is its place
// among the members, which has to do if the client exposes no address.
func (s *Server) Label(index int) string {
	if s.Name == "" || s.viaSentinel {
		return "member " + strconv.Itoa(index+1)
	}
	return s.Name
}

// IsUnresponsive reports whether a quorum lock's latest try on this server timed out or
// could not connect.
func (s *Server) IsUnresponsive() bool { return s.unresponsive.Load() }

// SetUnresponsive records the value that IsUnresponsive reports.
func (s *Server) SetUnresponsive(unresponsive bool) { s.unresponsive.Store(unresponsive) }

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
	mode, _ := b.PublishMode.awaitMode()
	return mode
}

// explainClientMismatch checks whether an attempt failed because the Redis client is of
// the wrong type for its server. If so, it returns an error that names the right client
// and has the class script.Refused, because a retry cannot help. It recognizes two cases,
// and returns other errors unchanged:
//
//   - A plain client is connected to one node of a cluster, and the lock is on another
//     node (MOVED). MOVED may be temporary behind a proxy, which does not report cluster
//     mode, or with a client of an unknown type, so those are excluded.
//   - The server is a Sentinel, which stores no keys and does not support scripts.
func (b *Backend) explainClientMismatch(err error) error {
	moved := b.Topology.IsPlainClient() && redis.HasErrorPrefix(err, "MOVED")
	if !moved && !isUnknownCommand(err) {
		return err
	}
	mode, advice := script.ModeSentinel, SentinelAdvice
	if moved {
		mode, advice = script.ModeCluster, "a single-node Redis client is connected to a cluster, and the lock is on another node: "+ClusterAdvice
	}
	switch actual, known := b.PublishMode.awaitMode(); {
	case actual == mode:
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
