//go:build unix

package connection

import (
	"context"
	"slices"
	"testing"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// The URL disables the read timeout, which would also end the wait.
func TestProbeDoesNotWaitForAHungAddress(t *testing.T) {
	t.Parallel()
	hung, node := redistest.Start(t), redistest.StartClusterNode(t).Addr()
	if err := hung.Pause(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), redistest.HangTimeout)
	defer cancel()
	s, err := probeEach(ctx, hung.Addr()+","+node+"?read_timeout=1h", true, []string{hung.Addr(), node})
	if err != nil || ctx.Err() != nil || !slices.Equal(s.addrs, []string{node}) {
		t.Errorf("got %+v, %v with the context's error %v, want only %s before the timeout", s, err, ctx.Err(), node)
	}
}

func TestProbeNeedsOnlyOneMaster(t *testing.T) {
	t.Parallel()
	c := redistest.StartCluster(t, 2, 0)
	if err := c.Nodes[0].Pause(); err != nil {
		t.Fatal(err)
	}
	if _, err := Probe(t.Context(), c.Addrs()[0]+","+c.Addrs()[1], false); err != nil {
		t.Errorf("got %v, want nil", err)
	}
}
