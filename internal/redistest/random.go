package redistest

import (
	"crypto/rand"
	"io"
	mathrand "math/rand/v2"
	"testing"
)

// WantSystemRandom fails the test unless crypto/rand determines the result of draw. Any
// other source is part of a process's memory, so all copies of a snapshot repeat it.
//
// It replaces rand.Reader meanwhile, so the test must not be parallel.
func WantSystemRandom[T comparable](t testing.TB, draw func() T) {
	t.Helper()
	defer func(system io.Reader) { rand.Reader = system }(rand.Reader)
	drawWith := func(seed byte) T {
		rand.Reader = mathrand.NewChaCha8([32]byte{seed})
		return draw()
	}
	if a, again, b := drawWith(1), drawWith(1), drawWith(2); a != again || a == b {
		t.Errorf("got %v and %v from the same random bytes and %v from others, "+
			"want only the first two equal", a, again, b)
	}
}
