package redistest

import (
	"io"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/holdfast-go/holdfast/internal/redistest/loopback"
)

// StartClusterVia is like StartCluster, but a test can partition the first master. Its
// replicas and clients know it under the address that via returns for it, that of a
// proxy on 127.0.0.1, and [Cluster.Isolate] cuts it off from the cluster bus.
func StartClusterVia(t testing.TB, via func(*Server) string, masters, replicas int, args ...string) *Cluster {
	t.Helper()
	NeedServer(t)
	c, err := launchCluster(via, masters, replicas, args)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// Isolate drops all further messages of the cluster bus from and to the node. Clients
// and replication are not affected. The cluster must come from [StartClusterVia].
func (c *Cluster) Isolate(node *Server) {
	id, _ := c.id(node)
	c.bus.isolated.Store(&isolatedNode{node, id})
}

// reroute restarts the nodes, before they have met, with the addresses of their proxies.
// Redis 6.2 cannot change them completely at run time.
func (c *Cluster) reroute(via func(*Server) string) error {
	c.bus = &bus{ports: map[*Server]int{}}
	for _, node := range c.Nodes {
		if err := c.bus.listen(node); err != nil {
			return err
		}
	}
	first := c.Nodes[0]
	c.announced[first] = via(first)
	first.addArgs("--cluster-announce-port", portOf(c.announced[first]))
	return concurrently(len(c.Nodes), func(i int) error {
		return c.Nodes[i].Restart("--cluster-announce-bus-port", strconv.Itoa(c.bus.ports[c.Nodes[i]]))
	})
}

// A bus relays the cluster bus, with one listener in front of each node.
type bus struct {
	ports     map[*Server]int
	listeners []net.Listener
	isolated  atomic.Pointer[isolatedNode]
	tasks     sync.WaitGroup
}

type isolatedNode struct {
	server *Server
	id     string
}

// The header of a bus message has the sender's node ID at these offsets.
const senderStart, senderEnd = 40, 80

func (b *bus) listen(node *Server) error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	b.listeners = append(b.listeners, listener)
	b.ports[node] = listener.Addr().(*net.TCPAddr).Port
	b.tasks.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			b.tasks.Go(func() { b.relay(conn, node) })
		}
	})
	return nil
}

// relay forwards a connection to the node until either side closes it. All connections
// come from 127.0.0.1, so only the first message shows which node has dialed.
func (b *bus) relay(in net.Conn, to *Server) {
	defer in.Close()
	header := make([]byte, senderEnd)
	if _, err := io.ReadFull(in, header); err != nil {
		return
	}
	out, err := net.Dial("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(to.Port+loopback.BusOffset)))
	if err != nil {
		return
	}
	defer out.Close()
	cut := func() bool {
		node := b.isolated.Load()
		return node != nil && (node.server == to || node.id == string(header[senderStart:]))
	}
	b.tasks.Go(func() {
		defer in.Close()
		_, _ = io.Copy(lossyWriter{in, cut}, out)
	})
	if _, err := (lossyWriter{out, cut}).Write(header); err == nil {
		_, _ = io.Copy(lossyWriter{out, cut}, in)
	}
}

// close stops the relays. The nodes must be dead, which ends their connections.
func (b *bus) close() {
	for _, listener := range b.listeners {
		_ = listener.Close()
	}
	b.tasks.Wait()
}

// A lossyWriter discards what is written while cut reports true.
type lossyWriter struct {
	to  io.Writer
	cut func() bool
}

func (w lossyWriter) Write(p []byte) (int, error) {
	if w.cut() {
		return len(p), nil
	}
	return w.to.Write(p)
}
