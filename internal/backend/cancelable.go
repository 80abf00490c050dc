package backend

import "context"

// Cancelable returns the result of call, or false as soon as ctx is done. It is for code
// that ignores ctx, as go-redis does while it is blocked on a socket. call runs on its own
// goroutine until it returns.
func Cancelable[T any](ctx context.Context, call func() T) (result T, finished bool) {
	done := make(chan T, 1)
	go func() { done <- call() }()
	select {
	case result = <-done:
		return result, true
	case <-ctx.Done():
		return result, false
	}
}
