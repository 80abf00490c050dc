package failover

import (
	"net"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A replicatedPrimary is a primary with replicas that the test promotes itself. Clients
// connect through an endpoint, as with a managed service. The holder and the contenders
// each have their own, so that a partition can separate them.
type replicatedPrimary struct {
	*trial
	primary           *redistest.Server
	replicas          []*replica
	holder, contender *faultproxy.Proxy
}

type replica struct {
	*redistest.Server
	link *faultproxy.Proxy // to its primary
}

// startReplicated starts the servers and the trial's workload.
func startReplicated(tr *trial, replicas int) *replicatedPrimary {
	d := &replicatedPrimary{trial: tr, primary: redistest.Start(tr)}
	for range replicas {
		d.replicas = append(d.replicas, d.addReplica(d.primary))
	}
	tr.awaitReplicas(d.primary, replicas)
	d.holder, d.contender = faultproxy.New(tr, d.primary.Addr(), 1), faultproxy.New(tr, d.primary.Addr(), 1)
	tr.before(tr.sideAt(d.holder.Addr()), tr.sideAt(d.contender.Addr()))
	return d
}

// sideAt returns a side with a plain client for each address.
func (tr *trial) sideAt(addrs ...string) side {
	return func() (rdbs []redis.UniversalClient) {
		for _, addr := range addrs {
			rdb := redis.NewClient(&redis.Options{Addr: addr})
			tr.Cleanup(func() { _ = rdb.Close() })
			rdbs = append(rdbs, rdb)
		}
		return rdbs
	}
}

func (d *replicatedPrimary) addReplica(primary *redistest.Server) *replica {
	r := &replica{Server: redistest.Start(d)}
	d.follow(r, primary)
	return r
}

// follow makes r a replica of primary, over a new link.
func (d *replicatedPrimary) follow(r *replica, primary *redistest.Server) {
	r.link = faultproxy.New(d, primary.Addr(), 1)
	d.Cleanup(r.Kill) // before the link's port is free for the server of another test
	host, port, err := net.SplitHostPort(r.link.Addr())
	d.must(err)
	d.do(r.Server, "REPLICAOF", host, port)
}

// awaitReplicas waits until n replicas have acknowledged everything that the primary has
// executed so far.
func (tr *trial) awaitReplicas(primary *redistest.Server, n int) {
	rdb := primary.Client(tr)
	tr.eventually("the replicas are up to date", func() bool {
		pipe := rdb.Pipeline()
		pipe.Incr(tr.ctx, tag+"replication probe")
		acks := pipe.Do(tr.ctx, "WAIT", n, 200)
		_, err := pipe.Exec(tr.ctx)
		return err == nil && acks.Val() == int64(n)
	})
}

// stall silently drops everything between the primary and its first replica, from the
// current state on.
func (d *replicatedPrimary) stall() {
	d.awaitReplicas(d.primary, len(d.replicas))
	d.replicas[0].link.BlackHole(true)
}

// promote makes the first replica a primary and returns it.
func (d *replicatedPrimary) promote() *redistest.Server {
	d.recoveryStarts()
	d.do(d.replicas[0].Server, "REPLICAOF", "NO", "ONE")
	return d.replicas[0].Server
}

func (d *replicatedPrimary) moveEndpoints(to *redistest.Server) {
	d.holder.Redirect(to.Addr())
	d.contender.Redirect(to.Addr())
}

// failOver kills the primary, replaces it with the first replica and returns that.
func (d *replicatedPrimary) failOver() *redistest.Server {
	d.primary.Kill()
	successor := d.promote()
	d.moveEndpoints(successor)
	return successor
}

// infoHas reports whether the server's INFO contains text.
func (tr *trial) infoHas(server *redistest.Server, text string) bool {
	info, _ := server.Do(tr.ctx, "INFO").Text()
	return strings.Contains(info, text)
}

// awaitPromotion waits until Sentinel or the cluster has promoted one of the replicas.
// The recovery delay starts after the last time that none was.
func (tr *trial) awaitPromotion(replicas []*redistest.Server) {
	tr.eventually("a replica is promoted", func() bool {
		checked, remaining := time.Now(), 0
		for _, server := range replicas {
			if tr.infoHas(server, "role:master") {
				return true
			}
			if tr.infoHas(server, "role:slave") {
				remaining++
			}
		}
		if remaining == len(replicas) {
			tr.recoveryStartsAfter(checked)
		}
		return false
	})
}
