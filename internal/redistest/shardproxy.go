package redistest

import (
	"bufio"
	"crypto/sha256"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast-go/holdfast/internal/redistest/loopback"
	"github.com/holdfast-go/holdfast/internal/redistest/resp"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
)

// A ShardProxy is a mock of a sharding proxy that is as hard to detect as possible. It
// sends each command to the server of its first key without checking the other keys,
// forwards HELLO, INFO and other commands without a key to the first server, and
// delivers the pub/sub messages of all servers. It works in real and virtual time.
type ShardProxy struct {
	Servers []*Server

	// Route returns the index of the server for a command with keys, modulo the
	// number of servers. The default is HashTag(keys[0]).
	Route func(command string, keys []string) int

	// Unknown lists upper-case commands that the proxy rejects.
	Unknown []string
}

// Hash hashes a whole key, with a function that is unrelated to cluster slots.
func Hash(key string) int { return int(sha256.Sum256([]byte(key))[0]) }

// HashTag hashes the hash tag of a key, or the whole key if it has none.
func HashTag(key string) int {
	_, rest, _ := strings.Cut(key, "{")
	if tag, _, ok := strings.Cut(rest, "}"); ok && tag != "" {
		return Hash(tag)
	}
	return Hash(key)
}

// Start runs the proxy until the test ends and returns its address.
func (p ShardProxy) Start(t testing.TB) string {
	t.Helper()
	if p.Route == nil {
		p.Route = func(_ string, keys []string) int { return HashTag(keys[0]) }
	}
	port, err := loopback.Hold()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(port.Close)
	listener, err := simnet.Listen(port.Addr())
	if err != nil {
		t.Fatal(err)
	}
	var tasks sync.WaitGroup
	serve(listener, &tasks, func(client net.Conn) { p.forward(t, client) })
	t.Cleanup(func() {
		_ = listener.Close()
		tasks.Wait() // clients are created later, so they are closed by now
	})
	return port.Addr()
}

// An upstream is one client's connection to one server.
type upstream struct {
	net.Conn
	replies chan []byte
}

// forward serves a client until either side closes a connection.
func (p ShardProxy) forward(t testing.TB, client net.Conn) {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	var servers []upstream
	for _, s := range p.Servers {
		conn, err := simnet.Dial(t.Context(), "tcp", s.Addr())
		if err != nil {
			return
		}
		defer conn.Close()
		server := upstream{conn, make(chan []byte, maxPipeline)}
		servers = append(servers, server)
		tasks.Go(func() { server.read(client) })
	}

	// Replies are collected in the order of the commands, which keeps pipelines intact.
	pending := make(chan func() []byte, maxPipeline)
	defer close(pending)
	tasks.Go(func() {
		for reply := range pending {
			_, _ = client.Write(reply())
		}
	})
	for r := bufio.NewReader(client); ; {
		words, raw, err := resp.ReadCommand(r)
		if err != nil || len(words) == 0 {
			return
		}
		command := strings.ToUpper(words[0])
		if slices.Contains(p.Unknown, command) {
			pending <- func() []byte { return fmt.Appendf(nil, "-ERR unknown command '%s'\r\n", command) }
			continue
		}
		targets, replies := p.targets(servers, command, words[1:])
		for _, server := range targets {
			_, _ = server.Write(raw)
		}
		for range replies {
			pending <- func() []byte {
				for _, other := range targets[1:] {
					<-other.replies
				}
				return <-targets[0].replies
			}
		}
	}
}

const maxPipeline = 1024

// targets returns the servers for a command, and how many replies each of them sends.
func (p ShardProxy) targets(servers []upstream, command string, args []string) ([]upstream, int) {
	var keys []string
	switch command {
	case "SUBSCRIBE", "UNSUBSCRIBE":
		return servers, len(args)
	case "HELLO":
		return servers, 1 // it selects the protocol
	case "EVAL", "EVALSHA":
		n, _ := strconv.Atoi(args[1])
		keys = args[2 : 2+n]
	case "RESTORE", "EXISTS", "DEL":
		keys = args[:1]
	}
	if len(keys) == 0 {
		return servers[:1], 1
	}
	return []upstream{servers[p.Route(command, keys)%len(servers)]}, 1
}

// read queues the server's replies and passes its messages directly to the client.
func (u upstream) read(client net.Conn) {
	defer client.Close()
	defer close(u.replies)
	for r := bufio.NewReader(u); ; {
		frame, err := resp.ReadReply(r)
		if err != nil {
			return
		}
		if kind, _ := resp.PushKind(frame, true); kind == "message" {
			_, _ = client.Write(frame)
		} else {
			u.replies <- frame
		}
	}
}
