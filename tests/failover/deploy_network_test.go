package failover

import (
	"context"
	"fmt"
	"net"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A network can partition a primary and the holder from the rest of a Sentinel or Cluster
// deployment, whose clients discover the servers' addresses themselves.
type network struct {
	*trial
	primary *redistest.Server
	// front is the primary's announced address. Everyone but the holder connects there.
	front *faultproxy.Proxy
	// links are the holder's routes to the other servers, by their addresses.
	links map[string]*faultproxy.Proxy
}

// addPrimary returns the address that the primary announces.
func (n *network) addPrimary(primary *redistest.Server) string {
	n.primary, n.front = primary, faultproxy.New(n, primary.Addr(), 1)
	return n.front.Addr()
}

func (n *network) addOthers(servers []*redistest.Server) {
	n.links = map[string]*faultproxy.Proxy{}
	for _, server := range servers {
		n.links[server.Addr()] = faultproxy.New(n, server.Addr(), 1)
	}
}

// dialAsHolder is the Dialer of the holder's Redis clients.
func (n *network) dialAsHolder(ctx context.Context, _, addr string) (net.Conn, error) {
	if link := n.links[addr]; link != nil {
		addr = link.Addr()
	} else if addr == n.front.Addr() {
		addr = n.primary.Addr()
	} else {
		return nil, fmt.Errorf("no route to %s", addr)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}

// stall silently drops everything between the primary and its two replicas, from the
// current state on.
func (n *network) stall() {
	n.awaitReplicas(n.primary, 2)
	n.front.BlackHoleReplication(true)
}

// partition leaves the primary and the holder connected only to each other.
func (n *network) partition() {
	n.front.BlackHole(true)
	for _, link := range n.links {
		link.BlackHole(true)
	}
}
