package interop

import (
	"encoding/json"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"
)

// A remoteClient is a client in an agent's process: a Java client, or a Go client that a
// test can kill.
type remoteClient struct {
	agent    *agent
	name     string
	clientID string
	language string
	members  []string // if not empty, the client of each member of a group
}

var clientNumber, workerNumber atomic.Int64

// openRemote creates a client in the agent's process.
func openRemote(a *agent, language string, d *deployment, with settings) (*remoteClient, error) {
	p := &remoteClient{agent: a, language: language, name: fmt.Sprintf("client-%d", clientNumber.Add(1))}
	got, err := a.call(request{
		Op: "open", Client: p.name, Cluster: d.cluster != nil, Addresses: d.addresses(), Prefix: with.prefix,
		Watchdog: with.watchdog.Milliseconds(),
		FairWait: with.fairWait.Milliseconds(),
	})
	if err != nil {
		return nil, err
	}
	p.clientID, err = strconv.Unquote(string(got.Value))
	return p, err
}

func (p *remoteClient) side() string { return p.language }
func (p *remoteClient) id() string   { return p.clientID }
func (p *remoteClient) close()       { _, _ = p.agent.call(request{Op: "close", Client: p.name}) }

func (p *remoteClient) actor() actor {
	return &remoteActor{client: p, worker: fmt.Sprintf("worker-%d", workerNumber.Add(1))}
}

type remoteActor struct {
	client *remoteClient
	worker string
	thread atomic.Int64
}

func (r *remoteActor) owner() string {
	return r.client.clientID + ":" + strconv.FormatInt(r.thread.Load(), 10)
}

func (r *remoteActor) interrupt() {
	_, _ = r.client.agent.call(request{Op: "interrupt", Worker: r.worker})
}

// asleep reports whether the Java thread is blocked waiting for a release message.
func (r *remoteActor) asleep() bool {
	got, err := r.client.agent.call(request{Op: "asleep", Worker: r.worker})
	return err == nil && got.result().ok
}

func (r *remoteActor) do(c call) result {
	q := request{
		Op: c.op, Client: r.client.name, Worker: r.worker, Kind: c.lock.kind, Names: c.lock.names, Clients: r.client.members,
		WaitMillis: c.wait.Milliseconds(), LeaseMillis: c.lease.Milliseconds(),
	}
	if c.op == "lockInterruptibly" {
		q.Op, q.Interruptible = "lock", true
	}
	select {
	case got := <-r.client.agent.send(q):
		r.thread.Store(got.Thread)
		return got.result()
	case <-r.client.agent.ended:
		return result{err: errAgentExited}
	case <-time.After(callLimit):
		return result{err: fmt.Errorf("%s %v: no reply within %v", c.op, c.lock, callLimit)}
	}
}

func (r reply) result() result {
	a := result{start: r.Start, end: r.End}
	switch {
	case r.Error == "java.lang.IllegalMonitorStateException":
		a.err = fmt.Errorf("%w: %s", errRefused, r.Message)
	case r.Error != "":
		a.err = &javaError{r.Error, r.Message}
	case string(r.Value) == "true":
		a.ok = true
	case string(r.Value) != "false":
		a.err = json.Unmarshal(r.Value, &a.number)
	}
	return a
}
