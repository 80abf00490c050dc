package redistest

import (
	"slices"
	"testing"
	"time"
)

// Isolated nodes reach each other but no other node. A later call of Isolate reconnects
// the nodes that it omits.
func TestIsolateSeparatesNodesUntilTheNextCall(t *testing.T) {
	t.Parallel()
	Long(t)
	NeedServer(t)
	c, err := LaunchPartitionableCluster(3, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)

	for _, isolated := range [][]*Server{c.Nodes[:2], c.Nodes[:1], nil} {
		c.Isolate(isolated...)
		for _, node := range c.Nodes {
			Eventually(t, 10*time.Second, "a node suspects exactly those on the other side", func() bool {
				known, err := node.clusterNodes(t.Context())
				return err == nil && !slices.ContainsFunc(known, func(other nodeLine) bool {
					separated := slices.Contains(isolated, node) != slices.Contains(isolated, c.ids[other.id])
					return separated != (other.has("fail") || other.has("fail?"))
				})
			})
		}
	}
}
