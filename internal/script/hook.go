package script

import (
	"errors"
	"fmt"
)

// Recovered runs fn, which uses the Redis client, and turns a panic into an error. A hook
// is user code, and the user cannot recover a panic on a goroutine of the library.
func Recovered(fn func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", errHook, p)
		}
	}()
	return fn()
}

// IsHookPanic reports whether err stands for a panic in a hook of the Redis client.
func IsHookPanic(err error) bool { return errors.Is(err, errHook) }
