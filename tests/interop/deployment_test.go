package interop

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A deployment is a Redis server or cluster that both sides connect to.
type deployment struct {
	name    string // such as "Redis 7.0"; a column of the results table
	version string // of its servers
	cluster *redistest.Cluster
	server  *redistest.Server     // nil for a cluster
	admin   redis.UniversalClient // for inspecting keys

	mu      sync.Mutex
	clients map[string]client // shared by the tests; see the client method
}

// newestServer is the second redis-server, which scripts/interop.sh fetches.
var newestServer = filepath.Join(".servers", "redis-8.8", "bin", "redis-server")

// startDeployments starts the servers. The caller must pass them to closeDeployments,
// even after an error.
func startDeployments() (deployments []*deployment, err error) {
	single := func(binary string) error {
		restore, err := useServer(binary)
		if err != nil {
			return err
		}
		defer restore()
		server, err := redistest.Launch()
		if err != nil {
			return err
		}
		deployments = append(deployments, &deployment{server: server, admin: redis.NewClient(&redis.Options{Addr: server.Addr()})})
		return nil
	}
	if err := single(""); err != nil {
		return deployments, err
	}
	if !*core {
		if err := single(newestServer); err != nil {
			return deployments, err
		}
	}
	// No case needs a failover, and a slow node must not cause one.
	cluster, err := redistest.LaunchCluster(3, 1, "--cluster-node-timeout", "5000")
	if err != nil {
		return deployments, err
	}
	deployments = append(deployments, &deployment{cluster: cluster, admin: redis.NewClusterClient(&redis.ClusterOptions{Addrs: cluster.Addrs()})})
	for _, d := range deployments {
		d.clients = map[string]client{}
		if err := d.identify(); err != nil {
			return deployments, err
		}
	}
	return deployments, nil
}

// useServer makes redistest start the given binary, until restore is called.
func useServer(binary string) (restore func(), err error) {
	const variable = "HOLDFAST_REDIS_SERVER"
	before, was := os.LookupEnv(variable)
	if binary == "" {
		return func() {}, nil
	}
	if binary, err = filepath.Abs(binary); err != nil {
		return nil, err
	}
	if _, err := os.Stat(binary); err != nil {
		return nil, fmt.Errorf(`the second redis-server is missing: run "make interop": %w`, err)
	}
	return func() {
		if was {
			_ = os.Setenv(variable, before)
		} else {
			_ = os.Unsetenv(variable)
		}
	}, os.Setenv(variable, binary)
}

func closeDeployments(deployments []*deployment) {
	for _, d := range deployments {
		for _, p := range d.clients {
			p.close()
		}
		_ = d.admin.Close()
		if d.cluster != nil {
			d.cluster.Close()
		} else {
			d.server.Close()
		}
	}
}

var versionPattern = regexp.MustCompile(`redis_version:(\d+\.\d+)(\.\d+)`)

// identify sets the name and the version from the server's INFO.
func (d *deployment) identify() error {
	info, err := d.nodes()[0].Do(context.Background(), "INFO", "server").Text()
	if err != nil {
		return err
	}
	found := versionPattern.FindStringSubmatch(info)
	if found == nil {
		return fmt.Errorf("no version in %q", info)
	}
	d.version = found[1] + found[2]
	d.name = "Redis " + found[1]
	if d.cluster != nil {
		d.name = "Cluster " + found[1]
	}
	return nil
}

func (d *deployment) nodes() []*redistest.Server {
	if d.cluster != nil {
		return d.cluster.Nodes
	}
	return []*redistest.Server{d.server}
}

// addresses returns the nodes' redis:// URLs.
func (d *deployment) addresses() []string {
	var urls []string
	for _, node := range d.nodes() {
		urls = append(urls, "redis://"+node.Addr())
	}
	return urls
}

// serverOf returns the server that stores the key.
func (d *deployment) serverOf(key string) *redistest.Server {
	if d.cluster != nil {
		return d.cluster.MasterOf(key)
	}
	return d.server
}

// rdb returns a new go-redis client.
func (d *deployment) rdb() redis.UniversalClient {
	if d.cluster != nil {
		return redis.NewClusterClient(&redis.ClusterOptions{Addrs: d.cluster.Addrs()})
	}
	return redis.NewClient(&redis.Options{Addr: d.server.Addr()})
}

// subscribers returns the number of subscribers of a channel on the key's server. In a
// cluster it counts sharded subscriptions.
func (d *deployment) subscribers(t testing.TB, key, channel string) int64 {
	t.Helper()
	verb := "NUMSUB"
	if d.cluster != nil {
		verb = "SHARDNUMSUB"
	}
	counts, err := d.serverOf(key).Do(t.Context(), "PUBSUB", verb, channel).Slice()
	if err != nil {
		t.Fatal(err)
	}
	return counts[1].(int64)
}
