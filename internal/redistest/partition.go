package redistest

import (
	"io"
	"net"
	"slices"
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

// LaunchPartitionableCluster is like [LaunchCluster], but supports [Cluster.Isolate].
func LaunchPartitionableCluster(masters, replicas int, args ...string) (*Cluster, error) {
	return launchCluster((*Server).Addr, masters, replicas, args)
}

// Isolate drops all further messages of the cluster bus between these nodes and the
// others. It replaces any earlier partition, so a call without nodes ends it. Clients and
// replication are not affected. The cluster must come from [StartClusterVia] or
// [LaunchPartitionableCluster].
func (c *Cluster) Isolate(nodes ...*Server) {
	var ids []string
	for _, node := range nodes {
		id, _ := c.id(node)
		ids = append(ids, id)
	}
	c.bus.isolate(slices.Clone(nodes), ids)
}

// reroute restarts the nodes, before they have met, with the addresses of their proxies.
// Redis 6.2 cannot change them completely at run time.
func (c *Cluster) reroute(via func(*Server) string) error {
	c.bus = &bus{ports: map[*Server]int{}, links: map[*busLink]struct{}{}}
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
	tasks     sync.WaitGroup

	mu          sync.Mutex // guards the fields below
	isolated    []*Server
	isolatedIDs []string
	links       map[*busLink]struct{}
}

// A busLink is a connection that one node has opened to another.
type busLink struct {
	conn   net.Conn
	fromID string
	to     *Server
	cut    atomic.Bool // once set, the link never forwards again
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
	link := &busLink{conn: in, fromID: string(header[senderStart:]), to: to}
	b.add(link)
	defer b.remove(link)
	b.tasks.Go(func() {
		defer in.Close()
		_, _ = io.Copy(lossyWriter{in, link.cut.Load}, out)
	})
	forward := lossyWriter{out, link.cut.Load}
	if _, err := forward.Write(header); err == nil {
		_, _ = io.Copy(forward, in)
	}
}

func (b *bus) add(link *busLink) {
	b.mu.Lock()
	defer b.mu.Unlock()
	link.cut.Store(b.separatesLocked(link))
	b.links[link] = struct{}{}
}

func (b *bus) remove(link *busLink) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.links, link)
}

func (b *bus) separatesLocked(link *busLink) bool {
	return slices.Contains(b.isolatedIDs, link.fromID) != slices.Contains(b.isolated, link.to)
}

// isolate cuts the links between the nodes and all others. It closes those that only an
// earlier partition cut, so that their nodes reconnect: such a link may have lost part of
// a message.
func (b *bus) isolate(nodes []*Server, ids []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.isolated, b.isolatedIDs = nodes, ids
	for link := range b.links {
		if b.separatesLocked(link) {
			link.cut.Store(true)
		} else if link.cut.Load() {
			_ = link.conn.Close()
		}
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
