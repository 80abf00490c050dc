package backend

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/pubsub"
)

// What the scripts are told to publish with.
const (
	classic = "PUBLISH"
	sharded = "SPUBLISH"
	both    = "BOTH" // SPUBLISH, and PUBLISH; one refusal is no error
)

// Publishing knows whether releases are told with PUBLISH, SPUBLISH or both. In a cluster whose
// servers know sharded channels others choose SPUBLISH, everywhere else PUBLISH, also where a single server
// would know SPUBLISH. The choice is Redisson's, or the two would not hear each other.
//
//	client                            asks                  answer              tells, and listens
//	*redis.ClusterClient              PUBSUB SHARDNUMSUB    a number            SPUBLISH
//	                                                        unknown: below 7.0  PUBLISH
//	                                                        not allowed         both
//	   with slots of its own          nothing                                   PUBLISH
//	any other                         HELLO                 a cluster           both
//	                                                        anything else       PUBLISH
//
// Who may not ask cannot know what a Redisson with the same rights has chosen, which takes a refusal for an
// old server. Any other client may lead to a cluster too: a cluster client in a type of a team's own, or
// a plain one at its only node. Both means as far as this user's rights go.
type PublishMode struct {
	rdb     redis.UniversalClient
	cluster *redis.ClusterClient   // nil: HELLO is asked
	channel atomic.Pointer[string] // of one of our locks, to try rights with

	Resolved atomic.Bool // the finding does not change any more: nothing has to be waited for

	mu       sync.Mutex
	finding                // so far
	asking   chan struct{} // closed when the question under way is answered; nil: none is
	question error         // what became of the last one
	again    time.Time     // nobody asks sooner who can do without the answer
}

// A finding is what is known of the servers.
type finding struct {
	command string   // empty: not known
	two     bool     // others may tell in either way
	server  greeting // what HELLO said
}

func newPublishing(rdb redis.UniversalClient) *PublishMode {
	p := &PublishMode{rdb: rdb}
	switch rdb := rdb.(type) {
	case *redis.Client:
		p.command = classic // mostly it stays so: no acquire waits for HELLO, or fails for want of an answer, see Meet
	case *redis.ClusterClient:
		p.cluster = rdb
		if rdb.Options().ClusterSlots != nil {
			// A cluster client with slots of its own is spread over plain servers, behind
			// sentinels say. Redisson sees no cluster there.
			p.cluster, p.command = nil, classic
			p.Resolved.Store(true)
		}
	}
	return p
}

// Sample keeps the channel of a lock that is about to be asked for, to try rights with.
func (p *PublishMode) SetSampleKey(key string) {
	if p.channel.Load() == nil {
		channel := keys.Channel(key)
		p.channel.CompareAndSwap(nil, &channel)
	}
}

// Known is the command with which a release is told, as far as it is known by now; otherwise it is "".
func (p *PublishMode) Command() string {
	if !p.Resolved.Load() {
		p.mu.Lock()
		defer p.mu.Unlock()
	}
	return p.command
}

// Find finds out how releases are told. Only a cluster has to be asked, and only once.
func (p *PublishMode) Resolve(ctx context.Context, stop <-chan struct{}) (string, error) {
	if p.Command() != "" {
		return p.ReleaseCommand(), nil
	}
	return p.ask(ctx, stop, ReplyTimeout)
}

// Meet has the question asked beside, if it was not yet: a server has just answered, and a release will be to be told.
func (p *PublishMode) ResolveAsync() {
	if p.Resolved.Load() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.Resolved.Load() && time.Now().After(p.again) {
		p.begin()
	}
}

// aTrip bounds how long a release waits for the answer of a server that has just been met.
const aTrip = 100 * time.Millisecond

// Settled is the command for a release now. The acquire has asked for it.
func (p *PublishMode) ReleaseCommand() string {
	if p.Resolved.Load() {
		return p.command
	}
	p.mu.Lock()
	command, wait := p.command, time.Now().After(p.again)
	p.mu.Unlock()
	if wait {
		if surely, err := p.ask(context.Background(), nil, aTrip); err == nil {
			return surely
		}
	}
	return command
}

// begin has the question asked, unless one is under way. It goes out on a goroutine of its own, so
// that a hanging server holds up nobody whose ctx ends. Under p.mu.
func (p *PublishMode) begin() {
	if p.asking == nil {
		p.asking = make(chan struct{})
		go p.probe() // ends with the client's own timeouts
	}
}

// ask returns the command once it is sure.
func (p *PublishMode) ask(ctx context.Context, stop <-chan struct{}, patience time.Duration) (string, error) {
	limit := time.NewTimer(patience)
	defer limit.Stop()
	for asked := false; ; asked = true {
		p.mu.Lock()
		if p.Resolved.Load() || asked && p.asking == nil {
			defer p.mu.Unlock()
			return p.command, p.question
		}
		p.begin()
		asking := p.asking
		p.mu.Unlock()
		select {
		case <-asking:
		case <-ctx.Done():
			return "", ErrNoReply
		case <-stop:
			return "", ErrNoReply
		case <-limit.C:
			return "", ErrNoReply
		}
	}
}

func (p *PublishMode) probe() {
	found, err := p.find(unseen())
	p.mu.Lock()
	defer p.mu.Unlock()
	p.question, p.again = err, time.Now().Add(time.Second)
	if err == nil {
		p.finding = found
		p.Resolved.Store(true)
	}
	close(p.asking)
	p.asking = nil
}

// find asks. A hook of the Redis client is somebody else's code, and this is a goroutine where nobody could
// recover from its panic.
func (p *PublishMode) find(ctx context.Context) (found finding, err error) {
	defer func() {
		if panicked := recover(); panicked != nil {
			err = fmt.Errorf("holdfast: a hook of the Redis client panicked: %v", panicked)
		}
	}()
	found.command = classic
	if p.cluster != nil {
		found.command, err = p.choice(ctx)
	} else if found.server, err = greet(ctx, p.rdb); found.server.mode == modeCluster {
		found.command = both
	}
	if err == nil && found.command == both {
		found.command, found.two, err = p.allowed(ctx)
	}
	return found, err
}

// choice is what others choose on this cluster.
func (p *PublishMode) choice(ctx context.Context) (string, error) {
	err := p.cluster.PubSubShardNumSub(ctx).Err()
	switch {
	case err == nil:
		return sharded, nil
	case redis.HasErrorPrefix(err, "NOPERM"):
		return both, nil
	case isUnknownCommand(err):
		return classic, nil // a server before 7.0
	}
	return "", err
}

// allowed tells in which of both ways this user may publish, by doing it: some waiter looks once too often. In
// a script each refusal would be one more entry of ACL LOG. two: the servers know both.
func (p *PublishMode) allowed(ctx context.Context) (command string, two bool, err error) {
	err = p.rdb.SPublish(ctx, p.trial(), "0").Err()
	if isUnknownCommand(err) {
		return classic, false, nil
	}
	maySharded, err := may(err)
	if err != nil {
		return "", false, err
	}
	mayClassic, err := may(p.rdb.Publish(ctx, p.trial(), "0").Err())
	switch {
	case err != nil:
		return "", false, err
	case !mayClassic: // nor the other one, maybe: then the releases say so
		return sharded, true, nil
	case !maySharded:
		return classic, true, nil
	}
	return both, true, nil
}

// may tells whether a user has the right to a command that was answered so. What is said of the channel, or of who
// serves its slot, is said of that lock alone.
func may(answer error) (bool, error) {
	switch {
	case redis.HasErrorPrefix(answer, "NOPERM"):
		return !strings.Contains(answer.Error(), "command"), nil
	case redis.HasErrorPrefix(answer, "MOVED"):
		return true, nil
	}
	return true, answer
}

// trial is the channel to try rights with.
func (p *PublishMode) trial() string {
	if channel := p.channel.Load(); channel != nil {
		return *channel
	}
	return keys.Channel("holdfast")
}

// ways is the subscription manager's question: SUBSCRIBE, SSUBSCRIBE or both.
func (p *PublishMode) ways(ctx context.Context) (pubsub.Ways, error) {
	command, err := p.ask(ctx, nil, ReplyTimeout)
	if err != nil {
		return 0, err
	}
	switch {
	case p.two:
		return p.hearing(ctx)
	case command == sharded:
		return pubsub.Sharded, nil
	}
	return pubsub.Classic, nil
}

// hearing tells in which of both ways this user may listen, by doing it.
func (p *PublishMode) hearing(ctx context.Context) (ways pubsub.Ways, err error) {
	for way, open := range map[pubsub.Ways]func(context.Context, ...string) *redis.PubSub{
		pubsub.Classic: p.rdb.Subscribe, pubsub.Sharded: p.rdb.SSubscribe,
	} {
		sub := open(ctx, p.trial())
		_, answer := sub.ReceiveTimeout(ctx, ReplyTimeout)
		_ = sub.Close()
		allowed, err := may(answer)
		if err != nil {
			return 0, err
		}
		if allowed {
			ways |= way
		}
	}
	return cmp.Or(ways, pubsub.Sharded), nil // who may do neither is told so when he waits
}

// greeting returns the server's reply to HELLO, and whether it has arrived.
func (p *PublishMode) greeting() (server greeting, known bool) {
	p.ReleaseCommand()
	if !p.Resolved.Load() {
		return greeting{}, false
	}
	return p.server, true
}

// IsCluster tells whether the client was told that it is one of a cluster, whose slots matter.
func (p *PublishMode) IsCluster() bool { return p.cluster != nil }
