package demo

import (
	"fmt"

	"github.com/alicebob/miniredis/v2"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/connection"
)

// A server is the Redis of the show.
type server struct {
	connection.Server
	own  bool // it is inside this process
	stop func()

	members []string  // URLs of the servers of a quorum lock; url is none of them
	kill    func(int) // ends one of those
}

// ownServer starts a Redis inside this process, on a free port of the loopback.
func ownServer() (*server, error) {
	m, err := miniredis.Run()
	if err != nil {
		return nil, fmt.Errorf("start a Redis of my own: %w", err)
	}
	m.ClockTTL(true) // keys expire as time passes; by itself miniredis waits to be told
	return &server{Server: connection.Server{URL: "redis://" + m.Addr(), Label: "a Redis inside this program"}, own: true, stop: m.Close}, nil
}

// quorumServers is how many servers a quorum lock stands on.
const quorumServers = 5

// ownQuorum starts the servers of a quorum lock inside this process, and one more for
// the register, which the lock knows nothing of.
func ownQuorum() (*server, error) {
	s, err := ownServer()
	if err != nil {
		return nil, err
	}
	stops := []func(){s.stop}
	s.stop = func() {
		for _, stop := range stops {
			stop()
		}
	}
	for range quorumServers {
		member, err := ownServer()
		if err != nil {
			s.stop()
			return nil, err
		}
		s.members, stops = append(s.members, member.URL), append(stops, member.stop)
	}
	s.Label = fmt.Sprintf("%d Redis servers inside this program", quorumServers)
	s.kill = func(i int) { stops[1+i]() }
	return s, nil
}
