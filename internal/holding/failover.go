package holding

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/lockvalue"
	"github.com/holdfast-go/holdfast/internal/script"
)

// This file repeats recent releases after a failover. Replication is asynchronous, and in
// a planned failover the old master accepts writes for a second or more after its replica
// was promoted. The new master may thus keep a lock for an owner that has released it.
//
// A repetition is a delayed duplicate of the owner's final release, and is safe for the
// same reason: the owner ID is never used again (invariant 1), and the script changes
// nothing unless it finds that ID. So it cannot free the lock of another owner, whether
// Go or Java, or return a permit twice, however often it runs and on whichever server.
// If the process dies first, the lock expires with its lease. Two cases need more care:
//
//   - During a minimum hold time, the repetition is a PassOn for the rest of that time.
//   - The owner of a transferred lock is never repeated. A release would free the lock
//     under a recipient that claimed it on the old master, and a PassOn would make the
//     single-use ID valid again.
//
// Another caller may have acquired the lock on the old master after the lost release. Its
// hold is lost, but only WithRecoveryDelay guarantees that it ends before the next one
// begins. To make an overlap unlikely without that option, every client verifies its
// recent holds as soon as it notices the failover, and repetitions wait for repeatDelay.

const (
	// repeatDelay gives other clients time to notice the failover and their lost holds.
	repeatDelay = time.Second
	// repeatRetry is the pause before failed repetitions are sent again.
	repeatRetry = 500 * time.Millisecond

	// maxLogSize limits the memory of a releaseLog, in bytes. It fits about 70,000
	// releases with short names.
	maxLogSize = 8 << 20
	// pastReleaseSize is the size of a pastRelease without the contents of its strings.
	pastReleaseSize = 64
	// maxBatchSize is the size at which a batch is full. It fits about 250 releases.
	maxBatchSize = 32 << 10
)

// A pastRelease is what is needed to repeat an owner's final release. It does not refer
// to the Owner, which is much larger.
type pastRelease struct {
	driver   Driver
	key, id  string
	minHold  *minHold // a copy, or nil
	hasValue bool
}

// op returns the operation that repeats the release now.
func (p pastRelease) op(publish string) script.Op {
	op := p.driver.Release(p.key, p.id, 0, publish)
	if p.minHold != nil {
		if rest := time.Until(p.minHold.until); rest > 0 {
			op = p.driver.(TransferDriver).PassOn(p.key, p.id, p.minHold.placeholderID, rest, false, publish)
		}
	}
	if p.hasValue {
		return lockvalue.Keep(op, p.id, "", publish) // it only deletes the value
	}
	return op
}

// A releaseBatch is a number of releases on one server, which are repeated in one call
// and forgotten together.
type releaseBatch struct {
	server   string
	releases []pastRelease // only appended to
	size     int
	latest   time.Time
}

// A releaseLog has the final releases of the last backend.FailoverWindow, or the newest
// of them that fit in maxLogSize.
type releaseLog struct {
	mu      sync.Mutex
	batches []*releaseBatch          // in order of creation
	open    map[string]*releaseBatch // the batch that is being filled, by server
	size    int
}

func (l *releaseLog) add(server string, p pastRelease) {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := l.open[server]
	if b == nil || b.size >= maxBatchSize {
		b = &releaseBatch{server: server}
		if full := l.open[server]; full != nil {
			b.releases = make([]pastRelease, 0, len(full.releases))
		}
		l.open[server], l.batches = b, append(l.batches, b)
		l.drop(func(old *releaseBatch) bool { return l.size > maxLogSize && old != b })
	}
	size := pastReleaseSize + len(p.key) + len(p.id)
	b.releases, b.latest = append(b.releases, p), time.Now()
	b.size += size
	l.size += size
}

// drop removes the batches that match, oldest first. l.mu must be held.
func (l *releaseLog) drop(match func(*releaseBatch) bool) {
	l.batches = slices.DeleteFunc(l.batches, func(b *releaseBatch) bool {
		if !match(b) {
			return false
		}
		l.size -= b.size
		if l.open[b.server] == b {
			delete(l.open, b.server)
		}
		return true
	})
}

// of returns the releases on a server in batches, oldest first.
func (l *releaseLog) of(server string) (batches [][]pastRelease) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, b := range l.batches {
		if b.server == server {
			batches = append(batches, b.releases)
		}
	}
	return batches
}

// RememberRelease records that id, which will never hold anything again, was released.
func (r *Resource) RememberRelease(id string) {
	r.remember(pastRelease{driver: r.Driver, key: r.Key, id: id})
}

func (c *Client) remember(p pastRelease) {
	if server := c.WatchServerOf(p.key); c.Running.Err() == nil {
		c.releases.add(server, p)
	}
}

// rememberIfReleased records the owner's final release, unless the owner still has holds
// or has transferred the lock.
func (o *Owner) rememberIfReleased() (released bool) {
	p := pastRelease{driver: o.Driver, key: o.Key, id: o.ID, hasValue: o.HoldValue != ""}
	o.mu.Lock()
	released = len(o.holds) == 0 && !o.transferring && !o.transferred
	if k := o.minHold; k != nil {
		p.minHold = &minHold{until: k.until, placeholderID: o.placeholderID()}
	}
	o.mu.Unlock()
	if released {
		o.remember(p)
	}
	return released
}

// ForgetBefore implements backend.FailoverHandler.
func (c *Client) ForgetBefore(t time.Time) {
	c.releases.mu.Lock()
	defer c.releases.mu.Unlock()
	c.releases.drop(func(b *releaseBatch) bool { return b.latest.Before(t) })
}

// FailedOver implements backend.FailoverHandler. It verifies the recent holds, and then
// repeats the releases. Replicas lack the newest writes, so it starts with those.
func (c *Client) FailedOver(ctx context.Context, server, successor string) {
	batches := c.releases.of(server) // before releases on the new master displace them
	for _, lease := range c.Watchdog.Leases() {
		if o, ok := lease.(*Owner); ok && c.Topology.MasterOf(c.Running, o.Key) == successor {
			if a, held := o.Activity(); held && time.Since(a.Since) < backend.FailoverWindow {
				o.VerifyHeld()
			}
		}
	}
	if len(batches) == 0 || !c.Sleep(ctx, repeatDelay, nil) {
		return
	}
	freed := 0
	for _, batch := range slices.Backward(batches) {
		freed += c.repeat(ctx, batch)
	}
	if freed > 0 {
		c.Warn("Redis lost recent releases, probably in a failover; they were repeated", "releases", freed)
	}
}

// repeat sends releases until Redis has executed or refused each, or ctx is done. It
// returns how many found their owner, apart from those with a minimum hold time, whose
// reply does not show that.
func (c *Client) repeat(ctx context.Context, releases []pastRelease) (freed int) {
	for ctx.Err() == nil {
		ops := make([]script.Op, len(releases))
		for i, p := range releases {
			ops[i] = p.op(c.PublishMode.Command())
		}
		replies := c.Exec(ctx, c.Sender.BackgroundContext, nil, ops...).Replies
		var failed []pastRelease
		for i, p := range releases {
			reply := replies[min(i, len(replies)-1)] // without a reply, there is one error for all
			if class := script.ClassOf(reply.Err); class == script.NotExecuted || class == script.Unknown {
				failed = append(failed, p)
			} else if v, err := reply.Ints(2); err == nil && v[0] == StatusOK && v[1] != PassedOn {
				freed++
			}
		}
		if releases = failed; len(failed) == 0 || !c.Sleep(ctx, repeatRetry, nil) {
			break
		}
	}
	return freed
}
