package backend

import (
	"cmp"
	"context"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/pubsub"
)

// The publish commands that are passed to scripts.
const (
	publishClassic = "PUBLISH"
	publishSharded = "SPUBLISH"
	publishBoth    = "BOTH" // SPUBLISH and PUBLISH; one of them may be refused
)

// PublishMode determines whether releases are published with PUBLISH, SPUBLISH or both.
//
// The choice must match Redisson's, or the two would miss each other's notifications.
// Redisson uses SPUBLISH on a cluster that supports sharded pub/sub. Everywhere else it
// uses PUBLISH, even on a single server that supports SPUBLISH.
//
//	client                   probe               reply            command
//	*redis.ClusterClient     PUBSUB SHARDNUMSUB  success          SPUBLISH
//	                                             unknown (< 7.0)  PUBLISH
//	                                             NOPERM           both
//	  with its own slot map  none                                 PUBLISH
//	any other                Topology.Mode       cluster mode     both
//	                                             anything else    PUBLISH
//
// Subscriptions use the corresponding commands.
//
// After NOPERM, the choice of other clients is unknown: a Redisson client with the same
// permissions mistakes the refusal for an old server. A client of any other type may also
// be connected to a cluster, as a wrapped cluster client or as a plain client of the
// cluster's only node. In these cases both commands are used, as far as the user's ACL
// permits.
type PublishMode struct {
	rdb           redis.UniversalClient
	topology      *script.Topology
	sampleChannel atomic.Pointer[string] // see SetSampleKey

	// Resolved is set once the detection is final. The detection can then be read without
	// mu, and no method waits for a probe.
	Resolved atomic.Bool

	mu           sync.Mutex
	detection                  // provisional until Resolved is set
	probeDone    chan struct{} // closed when a running probe ends; nil if none runs
	probeStart   time.Time     // of the latest probe
	probeChannel string        // of the latest probe
	probeTimeout time.Duration // from probeStart until a cluster client starts another
	probeErr     error         // the error of the latest probe
	nextProbe    time.Time     // callers that can do without a probe start none earlier
}

// A detection is the result of a probe.
type detection struct {
	command       string // empty if unknown
	subscribeBoth bool   // other clients may publish with either command
	channel       string // on which ACL permissions are tested; its server has replied
}

func newPublishMode(rdb redis.UniversalClient, t *script.Topology) *PublishMode {
	p := &PublishMode{rdb: rdb, topology: t}
	// For a plain client, this default is usually correct. With it, an acquire neither
	// waits for HELLO nor fails if HELLO gets no reply. See ResolveAsync. With an own slot
	// map it is final, because Redisson does not see a cluster there.
	if t.IsPlainClient() || t.HasOwnSlotMap() {
		p.command = publishClassic
	}
	p.Resolved.Store(t.HasOwnSlotMap())
	return p
}

// SetSampleKey remembers the channel of the client's first lock. Probes use it to test
// ACL permissions, which may be limited to certain channels.
func (p *PublishMode) SetSampleKey(key string) {
	if p.sampleChannel.Load() == nil {
		channel := keys.Channel(key)
		p.sampleChannel.CompareAndSwap(nil, &channel)
	}
}

// Command returns the publish command as currently known, or "" if it is unknown. It does
// not wait for a probe.
func (p *PublishMode) Command() string {
	if !p.Resolved.Load() {
		p.mu.Lock()
		defer p.mu.Unlock()
	}
	return p.command
}

// BestGuess is Command for a release that cannot wait. If the command is unknown, it is both.
func (p *PublishMode) BestGuess() string { return cmp.Or(p.Command(), publishBoth) }

// Resolve returns the publish command. If there is a provisional or final command, it
// behaves like ReleaseCommand. Otherwise it waits for a probe until ctx is done, stop is
// closed or ReplyTimeout has passed. One successful probe serves all later calls.
func (p *PublishMode) Resolve(ctx context.Context, stop <-chan struct{}) (string, error) {
	if p.Command() != "" {
		return p.ReleaseCommand(), nil
	}
	return p.awaitProbe(ctx, stop, ReplyTimeout)
}

// ResolveAsync starts a probe in the background, unless the mode is resolved or a probe
// has just failed. It is called when the server has just replied to an acquire, so that
// the command is known by the time of the release.
func (p *PublishMode) ResolveAsync() {
	if p.Resolved.Load() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.Resolved.Load() && time.Now().After(p.nextProbe) {
		p.startProbe()
	}
}

// maxReleaseDelay limits how long a release waits for a probe.
const maxReleaseDelay = 100 * time.Millisecond

// ReleaseCommand returns the command for a release that is about to be sent. If the mode is not
// resolved, it waits for a probe, unless one has just failed, and falls back to BestGuess. It
// waits for maxReleaseDelay, or for probeInterval if there is no provisional command.
func (p *PublishMode) ReleaseCommand() string {
	if p.Resolved.Load() {
		return p.command
	}
	p.mu.Lock()
	limit, wait := maxReleaseDelay, time.Now().After(p.nextProbe)
	if p.command == "" {
		limit = probeInterval
	}
	p.mu.Unlock()
	if wait {
		if resolved, err := p.awaitProbe(context.Background(), nil, limit); err == nil {
			return resolved
		}
	}
	return p.BestGuess()
}

const (
	// probeInterval is the time between probes that fail or get no reply.
	probeInterval = time.Second
	// firstProbeTimeout is how long a cluster client waits for its first probe alone. The time
	// doubles with each probe, up to probeInterval.
	firstProbeTimeout = 50 * time.Millisecond
)

// startProbe starts a probe unless one is running. The probe has its own goroutine, so
// that an unresponsive server cannot block a caller whose context is done. p.mu must be
// held.
//
// A cluster client may have sent the running probe to a frozen node, and calls are waiting for
// its command. It therefore starts another when the returned channel is ready. go-redis
// sends commands without a key to one master after another, and the others follow the channel.
func (p *PublishMode) startProbe() (overdue <-chan time.Time) {
	severalNodes := p.command == "" && p.topology.HasNodes()
	early := p.probeDone != nil && p.probeTimeout < probeInterval
	switch left := p.probeTimeout - time.Since(p.probeStart); {
	case p.probeDone == nil:
		p.probeDone = make(chan struct{})
	case !severalNodes:
		return nil
	case left > 0:
		return time.After(left)
	case p.probeTimeout == probeInterval:
		p.topology.ReloadSlots()
	}
	if severalNodes && p.probeChannel != "" {
		p.probeChannel = distantChannel(p.testChannel(), keys.Slot(p.probeChannel))
	} else {
		p.probeChannel = p.testChannel()
	}
	p.probeStart, p.probeTimeout = time.Now(), min(max(2*p.probeTimeout, firstProbeTimeout), probeInterval)
	go p.probe(p.probeChannel, early) // bounded by the Redis client's timeouts
	if !severalNodes {
		return nil
	}
	return time.After(p.probeTimeout)
}

// distantChannel returns a variant of channel whose slot is far from the given one, and thus
// probably on another master. Only the end of its hash tag differs, so that an ACL is likely to
// permit it. A refusal of the channel would not change the result; see isPermitted.
func distantChannel(channel string, slot int) string {
	for i := range 100 {
		variant := strings.Replace(channel, "}", strconv.Itoa(i)+"}", 1)
		if eighths := (keys.Slot(variant) - slot + keys.Slots) % keys.Slots * 8 / keys.Slots; eighths == 3 {
			return variant
		}
	}
	return channel
}

// awaitProbe returns the final command, starting a probe if necessary. It returns the
// probe's error if that fails, and ErrNoReply if the wait ends first.
func (p *PublishMode) awaitProbe(ctx context.Context, stop <-chan struct{}, timeout time.Duration) (string, error) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for waited := false; ; waited = true {
		p.mu.Lock()
		if p.Resolved.Load() || waited && p.probeDone == nil {
			defer p.mu.Unlock()
			return p.command, p.probeErr
		}
		overdue := p.startProbe()
		done := p.probeDone
		p.mu.Unlock()
		select {
		case <-done:
		case <-overdue:
		case <-ctx.Done():
			return "", ErrNoReply
		case <-stop:
			return "", ErrNoReply
		case <-timer.C:
			return "", ErrNoReply
		}
	}
}

// probe ends the wait of all callers, unless it is early and fails. The first probe may then just
// be slow, and a limit on the Redis client's concurrency may have refused this one.
func (p *PublishMode) probe(channel string, early bool) {
	found, err := p.detect(unsampledContext, channel)
	// The slot map may have a dead master, or be from before the cluster had any slots.
	script.ReloadSlotsAfter(unsampledContext, p.rdb, err)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.Resolved.Load() || early && err != nil { // a concurrent probe decides
		return
	}
	p.probeErr, p.nextProbe = err, time.Now().Add(probeInterval)
	if err == nil {
		p.detection = found
		p.Resolved.Store(true)
	}
	if p.probeDone != nil {
		close(p.probeDone)
		p.probeDone = nil
	}
}

// detect queries the server. It turns a panic in a hook of the Redis client into an
// error, because the application cannot recover a panic on this goroutine.
func (p *PublishMode) detect(ctx context.Context, channel string) (found detection, err error) {
	defer script.Recover(&err)
	found.command, found.channel = publishClassic, channel
	if p.topology.IsClusterClient() {
		found.command, err = p.clusterCommand(ctx)
	} else if err = p.topology.DetectMode(); p.topology.Mode() == script.ModeCluster {
		found.command = publishBoth
	}
	if err == nil && found.command == publishBoth {
		found.command, found.subscribeBoth, err = p.permittedCommand(ctx, channel)
	}
	return found, err
}

// clusterCommand returns the command that other clients, including Redisson, choose on
// this cluster.
func (p *PublishMode) clusterCommand(ctx context.Context) (string, error) {
	err := script.Send(ctx, p.rdb, redis.NewMapStringIntCmd(ctx, "pubsub", "shardnumsub"))
	switch {
	case err == nil:
		return publishSharded, nil
	case redis.HasErrorPrefix(err, "NOPERM"):
		return publishBoth, nil
	case isUnknownCommand(err):
		return publishClassic, nil // a server before 7.0
	}
	return "", err
}

// permittedCommand finds out which publish commands the user's ACL permits by trying
// both, which at worst wakes a waiter needlessly. Leaving this to the scripts would add
// an ACL LOG entry for every refused command. subscribeBoth reports whether the servers
// support both commands.
func (p *PublishMode) permittedCommand(ctx context.Context, channel string) (command string, subscribeBoth bool, err error) {
	publish := func(name string) error {
		cmd := redis.NewIntCmd(ctx, name, channel, "0")
		cmd.SetFirstKeyPos(1) // so that both go to the same node
		return script.Send(ctx, p.rdb, cmd)
	}
	err = publish("spublish")
	if isUnknownCommand(err) {
		return publishClassic, false, nil
	}
	maySharded, err := isPermitted(err)
	if err != nil {
		return "", false, err
	}
	mayClassic, err := isPermitted(publish("publish"))
	switch {
	case err != nil:
		return "", false, err
	case !mayClassic:
		// SPUBLISH may be forbidden too, in which case releases report the error.
		return publishSharded, true, nil
	case !maySharded:
		return publishClassic, true, nil
	}
	return publishBoth, true, nil
}

// isPermitted reports whether the reply to a command shows that the user may run it. A
// NOPERM for the channel and a MOVED concern only the sample lock, so they count as
// permitted.
func isPermitted(replyErr error) (bool, error) {
	switch {
	case redis.HasErrorPrefix(replyErr, "NOPERM"):
		return !strings.Contains(replyErr.Error(), "command"), nil
	case redis.HasErrorPrefix(replyErr, "MOVED"):
		return true, nil
	case isUnknownCommand(replyErr):
		return false, nil
	}
	return true, replyErr
}

// testChannel returns the channel of the first probe.
func (p *PublishMode) testChannel() string {
	if channel := p.sampleChannel.Load(); channel != nil {
		return *channel
	}
	return keys.Channel("holdfast")
}

// subscribeWays returns whether the subscription manager should use SUBSCRIBE, SSUBSCRIBE
// or both.
func (p *PublishMode) subscribeWays(ctx context.Context) (pubsub.Ways, error) {
	command, err := p.awaitProbe(ctx, nil, ReplyTimeout)
	if err != nil {
		return 0, err
	}
	switch {
	case p.subscribeBoth:
		return p.permittedWays(ctx)
	case command == publishSharded:
		return pubsub.Sharded, nil
	}
	return pubsub.Classic, nil
}

// permittedWays finds out which subscribe commands the user's ACL permits by trying both.
func (p *PublishMode) permittedWays(ctx context.Context) (ways pubsub.Ways, err error) {
	for way, open := range map[pubsub.Ways]func(context.Context, ...string) *redis.PubSub{
		pubsub.Classic: p.rdb.Subscribe, pubsub.Sharded: p.rdb.SSubscribe,
	} {
		sub := open(ctx, p.channel)
		_, replyErr := script.ReceiveFrame(func() (any, error) { return sub.ReceiveTimeout(ctx, ReplyTimeout) })
		_ = sub.Close()
		allowed, err := isPermitted(replyErr)
		if err != nil {
			return 0, err
		}
		if allowed {
			ways |= way
		}
	}
	// If neither is permitted, waiters poll until one of them is.
	return cmp.Or(ways, pubsub.Both), nil
}

// awaitMode returns Topology.Mode, and whether the probe has succeeded. It may wait like
// ReleaseCommand.
func (p *PublishMode) awaitMode() (mode string, known bool) {
	p.ReleaseCommand()
	if !p.Resolved.Load() {
		return "", false
	}
	return p.topology.Mode(), true
}

// CountsReceivers reports whether the reply to the publish command counts all subscribers,
// as far as is known. On a cluster, the reply to PUBLISH counts only those of one node.
func (p *PublishMode) CountsReceivers() bool {
	return !p.Resolved.Load() || p.command != publishClassic ||
		!p.topology.IsClusterClient() && p.topology.Mode() != script.ModeCluster
}
