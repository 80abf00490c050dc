package script

import (
	"bytes"
	"errors"
	"fmt"
	"runtime/debug"
)

// errHook means that user code panicked during a call of the Redis client: a hook, or a
// function in its options. It is unknown whether the command was executed.
var errHook = errors.New("holdfast: a hook of the Redis client panicked")

// Recover turns a panic into *err. It must be deferred directly. It is for functions that
// call the Redis client on one of the library's goroutines, where the application could
// not recover.
func Recover(err *error) {
	if reason := recover(); reason != nil {
		*err = fmt.Errorf("%w: %v", errHook, reason)
	}
}

// Recovered runs fn under Recover.
func Recovered(fn func() error) (err error) {
	defer Recover(&err)
	return fn()
}

// IsHookPanic reports whether err stands for a panic in a hook of the Redis client.
func IsHookPanic(err error) bool { return errors.Is(err, errHook) }

// ReceiveFrame calls receive, which reads from a *redis.PubSub. go-redis panics on a
// malformed frame. ReceiveFrame returns an error instead, so that the caller closes the
// connection.
//
// Any other panic continues, because after one in the dialer, go-redis keeps its mutex and
// Close would block forever. Only the stack distinguishes the two cases.
func ReceiveFrame(receive func() (any, error)) (frame any, err error) {
	returned := false
	defer func() {
		if !returned && bytes.Contains(debug.Stack(), []byte("(*PubSub).newMessage(")) {
			err = fmt.Errorf("%w: malformed pub/sub frame: %v", errUnexpectedReply, recover())
		}
	}()
	frame, err = receive()
	returned = true
	return frame, err
}
