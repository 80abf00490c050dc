package script

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"regexp"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"
)

// A Class tells what an error means for the operation that got it.
type Class uint8

const (
	// Done: no error.
	OK Class = iota
	// Refused: nothing was executed, and the same words will be refused again.
	Refused
	// NotExecuted: nothing was executed; the operation may be sent again.
	NotExecuted
	// Unknown: it may have been executed, or may still be.
	Unknown
)

// passing are the beginnings of errors with which Redis executes nothing now,
// but may later.
var passing = []string{
	"LOADING", "BUSY", "CLUSTERDOWN", "TRYAGAIN", "MASTERDOWN", "READONLY", "NOREPLICAS",
	"MOVED", "ASK", "NOSCRIPT", "max number of clients",
}

// early are errors that go-redis makes before it sends anything, and that may pass. They are known by their texts, because
// some have no name that can be imported, and others none in older versions.
var early = []string{
	"redis: cluster topology contains a node that is not online",
	"redis: cluster has no nodes",
	"redis: all sentinels specified in configuration are unreachable",
	"redis: connection is not usable",
	"redis: connection not available for write operation",
	"redis: Conn is in a bad state",
	"redis: autopipeline: no batch permit",
	"redis: autopipeline: queue full",
	"connection in unexpected state after initialization",
	"invalid state transition",
	"state machine is closed",
	"state transition timeout",
	"panic in queuedNewConn",
}

// never are those that will not pass: of a client that is made in such a way that it refuses every call.
var never = []string{
	"redis: no sentinels configured",
	"failed to enable maintnotifications: server does not support RESP3",
	"redis: cannot determine the routing key for command",
	"redis: cannot pipeline command",
}

// moved is what a script says that asks for a key which has left the node while it
// ran: it had emptied it, in a slot on the move. Redis 6.2 begins with "Lua script", later ones with "Script".
const moved = "cript attempted to access a non local key"

// ClassOf tells what an error means. An error reply means that nothing was
// executed: each script checks its arguments before its first write, and Redis
// refuses either the whole script or its first write. (But for moved and errLed: then it may have been
// executed.)
func ClassOf(err error) Class {
	if err == nil {
		return OK
	}
	var (
		dial        *net.OpError
		certificate *tls.CertificateVerificationError
		plaintext   tls.RecordHeaderError
		u           unsent
	)
	switch {
	case errors.As(err, &u):
		if ClassOf(u.error) == Refused {
			return Refused
		}
		return NotExecuted
	case errors.Is(err, errLed):
		return Unknown
	case says(err, early): // before isReply: it may have the reply to a question of go-redis's own in it
		return NotExecuted
	case isReply(err):
		for _, prefix := range passing {
			if redis.HasErrorPrefix(err, prefix) {
				return NotExecuted
			}
		}
		if strings.Contains(err.Error(), moved) {
			return Unknown
		}
		return Refused
	case errors.Is(err, redis.ErrClosed), errors.As(err, &certificate), errors.As(err, &plaintext), says(err, never):
		return Refused
	case errors.Is(err, redis.ErrPoolTimeout), errors.Is(err, redis.ErrPoolExhausted), errors.Is(err, ErrRolledBack), errors.Is(err, ErrSplit):
		return NotExecuted
	case errors.As(err, &dial) && dial.Op == "dial":
		return NotExecuted
	}
	return Unknown
}

// unsent marks the error of an operation that was not sent: no connection worked.
type unsent struct{ error }

func (u unsent) Unwrap() error { return u.error }

// unwritten marks an unsent one whose connection was lost, where another one may do.
type unwritten struct{ error }

func (u unwritten) Unwrap() error { return u.error }

// ConnectionLost tells whether an error is no answer at all: the connection has broken, or was silent for too long,
// before the operation was written or after that; or it was not sent any more, while a copy may still be answered.
func ConnectionLost(err error) bool {
	var (
		u       unwritten
		network net.Error
	)
	return errors.As(err, &u) || errors.Is(err, errLate) || ClassOf(err) == Unknown && (errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.As(err, &network))
}

// errLed: a redirect is all that is left as the answer. A cluster client follows it; if the
// other node's answer is lost then, it may leave the redirect as the command's error. It also does
// when it has followed as many as it may.
var errLed = errors.New("redirected to another node, with no further reply")

// says tells whether an error has one of these texts.
func says(err error, texts []string) bool {
	said := err.Error()
	return slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(said, text) })
}

// errLate: the operation was not sent, see Op.Late.
var errLate = errors.New("holdfast: the deadline for retrying the command has passed")

func isReply(err error) bool {
	var reply redis.Error
	return errors.As(err, &reply)
}

// errReply: the server answered something that no script of ours returns. What
// it executed is unknown.
var errReply = errors.New("unexpected reply from Redis")

// A replyError is the error of one operation in a call, in Redis's own words.
type replyError string

func (e replyError) Error() string { return string(e) }

// RedisError marks it as an error that Redis replied (redis.Error).
func (e replyError) RedisError() {}

// caught is what Redis before 7.0, and miniredis, put before the text of an error
// that a script caught.
var caught = regexp.MustCompile(`^(@?user_script)?: ?\d+: ?-?`)

func newReplyError(text string) error {
	return replyError(strings.TrimPrefix(caught.ReplaceAllString(text, ""), "-"))
}

// unauthenticated puts NOAUTH before what Redis says instead of it: from a connection without a
// password it reads no command of more than ten words, and no long word, and hangs up.
func unauthenticated(err error) error {
	if !isUnauthenticated(err) {
		return err
	}
	return replyError("NOAUTH Authentication required. (" + err.Error() + ")")
}

func isUnauthenticated(err error) bool {
	return err != nil && redis.HasErrorPrefix(err, "Protocol error: unauthenticated")
}
