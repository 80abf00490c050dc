package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"
)

const (
	clusterNodes = 3
	clusterSlots = 16384
)

// cluster empties the cluster, which starts when first needed. It returns the nodes'
// addresses, separated by commas.
func (b *bench) cluster(ctx context.Context) (_ string, err error) {
	if b.nodes == nil {
		if b.nodes, err = startCluster(ctx); err != nil {
			return "", err
		}
	}
	var addrs []string
	for _, node := range b.nodes {
		addrs = append(addrs, node.addr)
		err = errors.Join(err, flush(ctx, node.addr))
	}
	return strings.Join(addrs, ","), err
}

// startCluster starts primaries without replicas, and waits until all of them serve.
func startCluster(ctx context.Context) (_ []*server, err error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	var nodes []*server
	defer func() {
		if err != nil {
			for _, node := range nodes {
				node.stop()
			}
		}
	}()
	for i := range clusterNodes {
		// The default bus port, 10,000 above the client port, may be taken or out of
		// range.
		bus, err := freePort()
		if err != nil {
			return nil, err
		}
		node, err := startServer(ctx, "--cluster-enabled", "yes", "--cluster-port", bus)
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, node)
		first, end := i*clusterSlots/clusterNodes, (i+1)*clusterSlots/clusterNodes
		if _, err := command(ctx, node.addr, "CLUSTER", "ADDSLOTSRANGE", first, end-1); err != nil {
			return nil, err
		}
		host, port, _ := net.SplitHostPort(node.addr)
		for _, earlier := range nodes[:i] {
			if _, err := command(ctx, earlier.addr, "CLUSTER", "MEET", host, port, bus); err != nil {
				return nil, err
			}
		}
	}
	for _, node := range nodes {
		if err := awaitClusterState(ctx, node.addr); err != nil {
			return nil, fmt.Errorf("the cluster did not form: %w", err)
		}
	}
	return nodes, nil
}

func awaitClusterState(ctx context.Context, addr string) error {
	for {
		info, err := command(ctx, addr, "CLUSTER", "INFO")
		if err != nil || infoFields(info)["cluster_state"] == "ok" {
			return err
		}
		time.Sleep(50 * time.Millisecond)
	}
}
