package callsite

import (
	"reflect"
	"testing"

	"github.com/petermattis/goid"
)

// If this fails with a new Go version, the library still works, but each call is slower.
func TestTheGoroutineIDComesFromGoid(t *testing.T) {
	if reflect.ValueOf(idReader()).Pointer() != reflect.ValueOf(goid.Get).Pointer() {
		t.Error("got the fallback, want goid.Get; update goid if the runtime's layout has changed")
	}
}

// If the runtime's layout changes, goid returns an unrelated field.
func TestAWrongGoroutineIDFallsBackToTheStackTrace(t *testing.T) {
	want := idFromStack()
	for _, field := range []int64{0, 1, want} {
		read, other := verifiedOrFallback(func() int64 { return field }), make(chan int64)
		if got := read(); got != want || got == 0 {
			t.Errorf("field %d: got ID %d, want %d and not 0", field, got, want)
		}
		go func() { other <- read() }()
		if got := <-other; got == want || got == 0 {
			t.Errorf("field %d: got ID %d on another goroutine, want neither %d nor 0", field, got, want)
		}
	}
}
