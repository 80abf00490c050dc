package quorum_test

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// A zone is a place in the network: the extra round trip from there to each server.
type zone []time.Duration

// equidistantZones returns n zones, each with one of n servers.
func equidistantZones(n int, apart time.Duration) []zone {
	zones := make([]zone, n)
	for i := range zones {
		zones[i] = make(zone, n)
		for j := range n {
			if j != i {
				zones[i][j] = apart
			}
		}
	}
	return zones
}

// newProcessIn returns a process in z. All processes know the servers by the same addresses.
func (f *loadFixture) newProcessIn(z zone) (p groups.Process) {
	for i, s := range f.Servers {
		rdb := s.Client(f.T, func(o *redis.Options) {
			o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
				server, err := simnet.Dial(ctx, network, addr)
				if err != nil || z[i] == 0 {
					return server, err
				}
				client, relay := net.Pipe()
				go copyAfter(z[i]/2, server, relay)
				go copyAfter(z[i]/2, relay, server)
				return client, nil
			}
		})
		c, err := holdfast.New(rdb, holdfast.WithLogger(slog.New(slog.DiscardHandler)))
		if err != nil {
			f.Fatal(err)
		}
		f.Cleanup(func() { _ = c.Close(); _ = rdb.Close(); time.Sleep(z[i] + redistest.RoundTrip) })
		p = append(p, c)
	}
	return p
}

// connect opens the connections of p, and lets it measure their round trips.
func (f *loadFixture) connect(p groups.Process) groups.Process {
	for _, l := range p.Everywhere("connects") {
		groups.MustUnlock(f.T, groups.MustLock(f.T, l))
	}
	return p
}

// copyAfter copies from src to dst with the given delay, and then closes dst.
func copyAfter(delay time.Duration, dst, src net.Conn) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	chunks := make(chan chunk, 256)
	defer close(chunks)
	go func() {
		defer dst.Close()
		for c := range chunks {
			time.Sleep(time.Until(c.due))
			_, _ = dst.Write(c.data) // if dst is closed, the other direction closes src
		}
	}()
	for buffer := make([]byte, 1<<15); ; {
		n, err := src.Read(buffer)
		if err != nil {
			return
		}
		chunks <- chunk{bytes.Clone(buffer[:n]), time.Now().Add(delay)}
	}
}
