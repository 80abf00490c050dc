package simnet_test

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
)

func TestADialToTheListenerOfAnotherBubbleIsRefused(t *testing.T) {
	const addr = "127.0.0.1:1" // only a name in virtual time
	listening, dialed := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(dialed)
		<-listening
		synctest.Test(t, func(t *testing.T) {
			if _, err := simnet.Dial(t.Context(), "tcp", addr); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Errorf("got %v, want a refusal", err)
			}
		})
	}()
	synctest.Test(t, func(t *testing.T) {
		l, err := simnet.Listen(addr)
		close(listening)
		if <-dialed; err != nil {
			t.Fatal(err)
		}
		_ = l.Close()
	})
}
