package demo

import (
	"fmt"

	"github.com/alicebob/miniredis/v2"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/connection"
)

// A server is the Redis deployment that the demo runs against.
type server struct {
	connection.Server
	embedded bool // it runs inside this process
	stop     func()

	members []string  // URLs of a quorum lock's servers, which exclude URL
	kill    func(int) // stops the member with this index
}

// startEmbedded starts a miniredis server in this process, on a free loopback port.
func startEmbedded() (*server, error) {
	m, err := miniredis.Run()
	if err != nil {
		return nil, fmt.Errorf("start the embedded Redis server: %w", err)
	}
	m.ClockTTL(true) // by default, miniredis does not expire keys in real time
	return &server{
		Server:   connection.Server{URL: "redis://" + m.Addr(), Label: "embedded Redis"},
		embedded: true, stop: m.Close,
	}, nil
}

// quorumServers is the number of servers of the quorum lock.
const quorumServers = 5

// startEmbeddedQuorum starts the servers of a quorum lock in this process, plus a
// separate one for the occupancy set.
func startEmbeddedQuorum() (*server, error) {
	s, err := startEmbedded()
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
		member, err := startEmbedded()
		if err != nil {
			s.stop()
			return nil, err
		}
		s.members, stops = append(s.members, member.URL), append(stops, member.stop)
	}
	s.Label = fmt.Sprintf("%d embedded Redis servers", quorumServers)
	s.kill = func(i int) { stops[1+i]() }
	return s, nil
}
