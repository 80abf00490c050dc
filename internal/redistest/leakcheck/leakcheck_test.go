package leakcheck

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

func TestMain(m *testing.M) { Main(m) }

// The test leaves a command blocked on a dial for longer than goleak waits, so TestMain
// fails unless Main waits for the dial.
func TestACommandMayWaitForADialAfterClose(t *testing.T) {
	dialing := make(chan struct{})
	rdb := redis.NewClient(&redis.Options{
		DialerRetries: 1,
		Dialer: func(context.Context, string, string) (net.Conn, error) {
			close(dialing)
			time.Sleep(2 * time.Second)
			return nil, errors.New("unreachable")
		},
	})
	go rdb.Ping(context.Background()) // ends with the dial
	<-dialing
	if err := rdb.Close(); err != nil {
		t.Fatal(err)
	}
}
