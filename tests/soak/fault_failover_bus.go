package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/loopback"
)

// A bus relays the connections between the nodes of a cluster, so that a fault can
// partition them. Each node announces the port of its relay as its bus port. Unlike
// redistest.Cluster.Isolate, it separates any set of nodes, and heals.
type bus struct {
	senders map[string]*redistest.Server // by node ID
	relays  map[*redistest.Server]net.Listener

	mu       sync.Mutex
	minority []*redistest.Server
	conns    map[net.Conn][2]*redistest.Server // the nodes that each connects
}

// The header of every bus message has the sender's node ID at these bytes.
const senderFrom, senderTo = 40, 80

// open starts the relays and returns when every node uses them.
func (b *bus) open(ctx context.Context, nodes []*redistest.Server) error {
	b.senders, b.relays = map[string]*redistest.Server{}, map[*redistest.Server]net.Listener{}
	b.conns = map[net.Conn][2]*redistest.Server{}
	for _, node := range nodes {
		id, err := adminDo(ctx, node, "CLUSTER", "MYID").Text()
		if err != nil {
			return err
		}
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		b.senders[id], b.relays[node] = node, listener
	}
	for node, listener := range b.relays {
		go b.accept(listener, node) // ends with close
		if err := adminDo(ctx, node, "CONFIG", "SET", "cluster-announce-bus-port", b.port(node)).Err(); err != nil {
			return err
		}
	}
	return eventually(ctx, func() error {
		for _, node := range nodes {
			view, err := adminDo(ctx, node, "CLUSTER", "NODES").Text()
			for _, other := range nodes {
				if other != node && !strings.Contains(view, fmt.Sprintf("%s@%s", other.Addr(), b.port(other))) {
					return errors.Join(err, fmt.Errorf("%s does not use the relay of %s", node.Addr(), other.Addr()))
				}
			}
		}
		return nil
	})
}

// port returns the port of a node's relay.
func (b *bus) port(node *redistest.Server) string {
	return fmt.Sprint(b.relays[node].Addr().(*net.TCPAddr).Port)
}

// close stops the relays. Their connections end with the nodes.
func (b *bus) close() {
	for _, listener := range b.relays {
		_ = listener.Close()
	}
}

func (b *bus) accept(listener net.Listener, to *redistest.Server) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		go b.relay(conn, to) // ends with either side
	}
}

func (b *bus) relay(conn net.Conn, to *redistest.Server) {
	defer conn.Close()
	header := make([]byte, senderTo)
	if _, err := io.ReadFull(conn, header); err != nil || !b.admit(conn, b.senders[string(header[senderFrom:])], to) {
		return
	}
	defer b.forget(conn)
	upstream, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", to.Port+loopback.BusOffset))
	if err != nil {
		return
	}
	defer upstream.Close()
	go func() {
		_, _ = io.Copy(conn, upstream)
		_ = conn.Close()
	}()
	if _, err := upstream.Write(header); err == nil {
		_, _ = io.Copy(upstream, conn)
	}
}

// admit registers a connection, unless it crosses the partition.
func (b *bus) admit(conn net.Conn, from, to *redistest.Server) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.separatesLocked(from, to) {
		return false
	}
	b.conns[conn] = [2]*redistest.Server{from, to}
	return true
}

func (b *bus) forget(conn net.Conn) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.conns, conn)
}

func (b *bus) separatesLocked(x, y *redistest.Server) bool {
	return slices.Contains(b.minority, x) != slices.Contains(b.minority, y)
}

// split separates the minority from all other nodes. An empty one ends the partition.
func (b *bus) split(minority []*redistest.Server) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.minority = minority
	for conn, nodes := range b.conns {
		if b.separatesLocked(nodes[0], nodes[1]) {
			_ = conn.Close()
		}
	}
}
