package redistest

import (
	"context"
	"errors"
	"net"
)

// Tests resolve names only from the hosts file. go-redis looks up the placeholder address
// of every Sentinel client, and with a slow name server that lookup delays the test and
// outlives it as a leaked goroutine.
func init() {
	net.DefaultResolver = &net.Resolver{
		PreferGo: true,
		Dial: func(context.Context, string, string) (net.Conn, error) {
			return nil, errors.New("redistest: tests do not query name servers")
		},
	}
}
