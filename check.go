package holdfast

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/google/uuid"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/rlock"
)

// Findings are all that made Check fail, each with what a program can decide by. They are
// found in Check's error with errors.As.
type Findings []Finding

// A Finding is one thing that is wrong with a server, or with what this client may do there.
type Finding struct {
	Kind   FindingKind
	Server string // its address; empty where that is not known, behind Sentinel say
	Err    error  // says it in a sentence, with the server; what Redis or go-redis said is in it
}

// A FindingKind tells what a finding is about, and so what a program can do: start all
// the same, ask again, or end.
type FindingKind string

const (
	// FindingUnavailable: a server did not answer, or is loading, busy or without a
	// master. That may pass, and locks wait for it: a program can start all the same.
	FindingUnavailable FindingKind = "unavailable"

	// FindingEviction: Redis may evict locks that are held once its memory is full; then
	// two owners have one. Until then all works.
	FindingEviction FindingKind = "eviction"

	// FindingRights: this user lacks a right that locks need, or is not let in at all.
	FindingRights FindingKind = "rights"

	// FindingServer: this server cannot keep locks, another one is needed: it is too old,
	// no master, or a proxy that separates the keys of a lock.
	FindingServer FindingKind = "server"

	// FindingRefused: something else is refused, by Redis or for it, and will be again: the
	// memory is full, a certificate does not pass, this client is closed.
	FindingRefused FindingKind = "refused"
)

// Error has a line for each finding.
func (f Findings) Error() string {
	lines := make([]string, len(f))
	for i := range f {
		lines[i] = f[i].Err.Error()
	}
	return strings.Join(lines, "\n")
}

// Unwrap lets errors.Is and errors.As look into each finding.
func (f Findings) Unwrap() []error {
	errs := make([]error, len(f))
	for i := range f {
		errs[i] = f[i].Err
	}
	return errs
}

// checkLimit bounds Check where ctx does not.
const checkLimit = 10 * time.Second

// Check tells whether the servers suit, before anybody relies on them: the version
// (6.2 or later), that they are masters, that they evict no keys, and that this
// user may run every script, subscribe and publish. It also looks for a sharding proxy. For that it runs the life of
// a lock on a name of its own, "holdfast-check-<uuid>" after the name mapper, so the
// user's ACL must allow that key and its channel. Beside the plain lock it tries each kind that this client has
// made, semaphores and latches too: make one of each, which sends nothing, then call Check. What it leaves is gone
// after 3 seconds.
//
// The error has Findings: all that is wrong, each in one sentence and with a kind to decide by. Where no lock is
// possible at all, on a replica or with a wrong password say, it says that and tries none. What
// cannot be known, because a server has no INFO or this user may not ask, is no reason to
// fail, nor is what locks can do without: both are warnings in the log
// (WithLogger). Where maybe only one side speaks TLS it says so. Bounded by ctx, and by 10 seconds.
func (c *Client) Check(ctx context.Context) error {
	if ctx == nil {
		return errors.New("holdfast: ctx is nil")
	}
	if c == nil || c.engine == nil {
		return errors.New("holdfast: the client is nil")
	}
	ctx, cancel := context.WithTimeout(ctx, checkLimit)
	defer cancel()
	found := c.checkServers(ctx)
	if !found.hasOther(FindingEviction) { // with anything else no lock is possible, and each of its steps would say so
		c.checkLocks(ctx, found)
	}
	for _, advice := range found.advice {
		c.engine.LogAdvice(string(advice.Kind), advice.Server, advice.Err)
	}
	if len(found.wrong) > 0 {
		return fmt.Errorf("check: %w", found.wrong)
	}
	return nil
}

// A report is what Check has found: what it fails for, and what it only advises. Servers are asked
// at once.
type report struct {
	mu            sync.Mutex
	wrong, advice Findings
}

func (r *report) fail(kind FindingKind, server string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wrong = append(r.wrong, finding(kind, server, err))
}

func (r *report) advise(kind FindingKind, server string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.advice = append(r.advice, finding(kind, server, err))
}

func finding(kind FindingKind, server string, err error) Finding {
	if server != "" {
		err = fmt.Errorf("%s: %w", server, err)
	}
	return Finding{Kind: kind, Server: server, Err: err}
}

func (r *report) has(kind FindingKind) bool {
	return slices.ContainsFunc(r.wrong, func(f Finding) bool { return f.Kind == kind })
}

func (r *report) hasOther(kind FindingKind) bool {
	return slices.ContainsFunc(r.wrong, func(f Finding) bool { return f.Kind != kind })
}

// kindOf tells what an error of a command is about.
func kindOf(err error) FindingKind {
	switch {
	case backend.IsPermissionDenied(err), redis.IsAuthError(err):
		return FindingRights
	case backend.ClassOf(err) == script.Refused, errors.Is(err, ErrClosed):
		return FindingRefused
	}
	return FindingUnavailable
}

// checkLocks runs the life of a plain lock, and of one of each other kind that this client has made.
func (c *Client) checkLocks(ctx context.Context, found *report) {
	check := func(kind string, d engine.Driver) {
		name := checkName()
		key := c.mapper(name)
		err := c.engine.NewLock(d, name, key, locking.LockOptions{}).Check(ctx)
		if err == nil {
			return
		}
		problems := []error{err}
		if joined, ok := err.(interface{ Unwrap() []error }); ok {
			problems = joined.Unwrap()
		}
		server := c.serverOf(ctx, key)
		for _, problem := range problems {
			found.fail(kindOf(problem), server, fmt.Errorf("%s%w", kind, problem))
		}
	}
	plain := engine.Driver(rlock.Driver{})
	check("", plain)
	for _, d := range c.engine.UsedDrivers() {
		if found.has(FindingUnavailable) {
			return // the others would wait for the same
		}
		if d != plain {
			kind := d.Kind()
			switch kind {
			case "semaphore", "permits", "latch": // are no locks
			default:
				kind += " lock"
			}
			check(kind+": ", d)
		}
	}
}

// serverOf names the server that has a key.
func (c *Client) serverOf(ctx context.Context, key string) string {
	if cluster, ok := c.rdb.(*redis.ClusterClient); ok {
		node, err := cluster.MasterForKey(ctx, key)
		if err != nil {
			return ""
		}
		return addressOf(node)
	}
	return addressOf(c.rdb)
}

// addressOf names the server of a client; behind Sentinel go-redis does not tell.
func addressOf(rdb redis.UniversalClient) string {
	if client, ok := rdb.(*redis.Client); ok && client.Options().Addr != "FailoverClient" {
		return client.Options().Addr
	}
	return ""
}

// suspectTLS adds to the error of a first question what it may come from if one side
// speaks TLS and the other does not. Redis says nothing of it: a TLS port closes a connection in the
// clear, and one in the clear takes the client's greeting for the beginning of a command.
func (c *Client) suspectTLS(err error) error {
	encrypted := false
	switch rdb := c.rdb.(type) {
	case *redis.Client:
		encrypted = rdb.Options().TLSConfig != nil
	case *redis.ClusterClient:
		encrypted = rdb.Options().TLSConfig != nil
	default:
		return err
	}
	var network net.Error
	switch {
	case !encrypted && (errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)):
		return fmt.Errorf("%w: the server closed the connection; either it requires TLS and this client has no TLSConfig, "+
			"or it is a proxy that does not support HELLO or INFO, such as twemproxy", err)
	case encrypted && (errors.Is(err, context.DeadlineExceeded) || errors.As(err, &network) && network.Timeout()):
		return fmt.Errorf("%w; this client uses TLS, but the server may not", err)
	}
	return err
}

// checkServers asks each master about itself. go-redis does not heed ctx while a socket hangs, so it runs
// beside.
func (c *Client) checkServers(ctx context.Context) *report {
	done := make(chan *report, 1)
	go func() { // ends with the Redis client's own timeouts
		found := new(report)
		c.askServers(ctx, found)
		done <- found
	}()
	select {
	case found := <-done:
		return found
	case <-ctx.Done():
		found := new(report)
		err := fmt.Errorf("the server did not answer: %w", ctx.Err())
		found.fail(FindingUnavailable, addressOf(c.rdb), c.suspectTLS(err))
		return found
	}
}

func (c *Client) askServers(ctx context.Context, found *report) {
	cluster, ok := c.rdb.(*redis.ClusterClient)
	if !ok {
		c.checkServer(ctx, c.rdb, found)
		if !found.hasOther(FindingEviction) {
			c.checkProxy(found)
		}
		return
	}
	if err := cluster.PubSubShardNumSub(ctx).Err(); redis.HasErrorPrefix(err, "NOPERM") {
		found.advise(FindingRights, "", fmt.Errorf("without the ACL permission pubsub|shardnumsub, releases are published with both PUBLISH and SPUBLISH, and a Redisson client without that permission receives only one of them: %w", err))
	}
	err := cluster.ForEachMaster(ctx, func(ctx context.Context, node *redis.Client) error {
		c.checkServer(ctx, node, found)
		return nil
	})
	if err != nil {
		found.fail(kindOf(err), "", c.suspectTLS(err))
	}
}

// checkProxy reports a proxy that limits or prevents locking.
func (c *Client) checkProxy(found *report) {
	switch err := c.engine.Sender.FindProxy(c.mapper(checkName())); {
	case errors.Is(err, script.ErrUnroutable):
		found.fail(FindingServer, addressOf(c.rdb), err)
	case err != nil:
		found.advise(FindingServer, addressOf(c.rdb), fmt.Errorf("%w: operations are not batched, and the proxy must never move keys to another server", err))
	}
}

// checkName returns an unused lock name.
func checkName() string { return "holdfast-check-" + uuid.NewString() }

func (c *Client) checkServer(ctx context.Context, rdb redis.UniversalClient, found *report) {
	server := addressOf(rdb)
	text, err := rdb.Info(ctx).Result()
	info := parseInfo(text)
	if c.isMisled(ctx, rdb, cmp.Or(info["redis_mode"], c.engine.Mode()), found) {
		return
	}
	if role := info["role"]; role != "" && role != "master" {
		found.fail(FindingServer, server, fmt.Errorf("this server is a replica (role %s); connect to the master", role))
		return
	}
	var reply redis.Error
	switch {
	case redis.IsAuthError(err):
		found.fail(FindingRights, server, err)
	case err == nil && info["maxmemory_policy"] != "":
	case err == nil:
		err = errors.New("INFO does not report maxmemory_policy")
		fallthrough
	case errors.As(err, &reply) && backend.ClassOf(err) == script.Refused: // if more than INFO is refused, a lock shows it
		found.advise(FindingEviction, server, fmt.Errorf("cannot verify that maxmemory-policy is noeviction: %w", err))
	default:
		found.fail(kindOf(err), server, c.suspectTLS(err))
	}
	if version := info["redis_version"]; older(version, 6, 2) {
		found.fail(FindingServer, server, fmt.Errorf("version %s is too old; Redis 6.2 or later is required", version))
	}
	if policy := info["maxmemory_policy"]; policy != "" && policy != "noeviction" && info["maxmemory"] != "0" {
		found.fail(FindingEviction, server, fmt.Errorf("maxmemory-policy is %s, so Redis may evict held locks; set it to noeviction", policy))
	}
}

// isMisled tells whether the Redis client is the wrong one for a server of that mode.
func (c *Client) isMisled(ctx context.Context, rdb redis.UniversalClient, mode string, found *report) bool {
	_, plain := c.rdb.(*redis.Client)
	switch server := addressOf(rdb); {
	case mode == "sentinel":
		found.fail(FindingServer, server, errors.New(backend.SentinelAdvice))
		return true
	case mode == "cluster" && plain:
		slots, err := rdb.ClusterSlots(ctx).Result()
		if err != nil {
			found.advise(FindingServer, server, fmt.Errorf("cannot determine whether the cluster has other nodes; if it does, %s: %w", backend.ClusterAdvice, err))
		} else if slices.ContainsFunc(slots, func(s redis.ClusterSlot) bool { return s.Nodes[0].ID != slots[0].Nodes[0].ID }) {
			found.fail(FindingServer, server, errors.New("a single-node Redis client is connected to a multi-node cluster: "+backend.ClusterAdvice))
			return true
		}
	}
	return false
}

// parseInfo reads the "name:value" lines of INFO.
func parseInfo(text string) map[string]string {
	info := map[string]string{}
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			info[name] = value
		}
	}
	return info
}

// older tells whether a version such as "7.0.15" comes before major.minor. One that
// is not to be read does not.
func older(version string, major, minor int) bool {
	parts := strings.SplitN(version, ".", 3)
	if len(parts) < 2 {
		return false
	}
	a, err1 := strconv.Atoi(parts[0])
	b, err2 := strconv.Atoi(parts[1])
	return err1 == nil && err2 == nil && (a < major || a == major && b < minor)
}
