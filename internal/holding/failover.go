package holding

import (
	"cmp"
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
// Another caller may have acquired the lock on the old master after the lost release. It
// trusts that hold until it has verified it on the new master, which it does within a second
// of being able to reach that master. The backend delays a repetition for twice as long
// after proof that the new master accepts writes. Without such proof, nothing is repeated:
// a repetition after a false alarm could be the first command to reach a new master.
// doc.go lists the holders that this does not protect.

const (
	// verifySampleSize is how many holds or releases are checked as often as every poll if
	// the server cannot be identified. verifyBatchSize is the most holds in one call.
	verifySampleSize = 8
	verifyBatchSize  = 250

	// maxLogSize limits the memory of a releaseLog, in bytes. It fits about 60,000
	// releases with short names.
	maxLogSize = 8 << 20
	// pastReleaseSize is the size of a pastRelease without the contents of its strings.
	pastReleaseSize = 72
	// maxBatchSize is the size at which a batch is full. It fits about 250 releases.
	maxBatchSize = 32 << 10
)

// A pastRelease is what is needed to repeat an owner's final release. It does not refer
// to the Owner, which is much larger.
type pastRelease struct {
	driver   Driver
	find     FindFunc // may be nil
	key, id  string
	minHold  *minHold // a copy, or nil
	hasValue bool
}

// op returns the operation that repeats the release now.
func (p pastRelease) op(publish string) script.Op {
	op := p.driver.Release(p.key, p.id, 0, publish)
	if p.minHold != nil {
		if passOn, lasts := p.minHold.op(p.key, p.id, publish); lasts {
			op = passOn
		}
	}
	if p.hasValue {
		return lockvalue.Keep(op, p.id, "", publish) // it only deletes the value
	}
	return op
}

// findOp returns an operation that replies with StatusOK if the release was lost. It frees
// nothing, so it is safe on any server at any time.
func (p pastRelease) findOp() script.Op {
	if p.find != nil {
		return p.find(p.key, p.id)
	}
	return p.driver.Renew(p.key, p.id, time.Millisecond)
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
	r.Client.remember(pastRelease{driver: r.Driver, find: r.Find, key: r.Key, id: id})
}

func (c *Client) remember(p pastRelease) {
	if server := c.Backend.WatchServerOf(p.key); c.Backend.Running.Err() == nil {
		c.releases.add(server, p)
	}
}

// rememberIfReleased records the owner's final release, unless the owner still has holds
// or has transferred the lock.
func (o *Owner) rememberIfReleased() (released bool) {
	r := o.Resource
	p := pastRelease{driver: r.Driver, find: r.Find, key: r.Key, id: o.ID, hasValue: r.HoldValue != ""}
	o.mu.Lock()
	released = len(o.holds) == 0 && !o.transferring && !o.transferred
	if o.minHold != nil {
		k := *o.minHold
		p.minHold = &k
	}
	o.mu.Unlock()
	if released {
		r.Client.remember(p)
	}
	return released
}

// ForgetBefore implements backend.FailoverHandler.
func (c *Client) ForgetBefore(t time.Time) {
	c.releases.mu.Lock()
	defer c.releases.mu.Unlock()
	c.releases.drop(func(b *releaseBatch) bool { return b.latest.Before(t) })
}

// ServersWithHolds implements backend.FailoverHandler.
func (c *Client) ServersWithHolds(among map[string]bool, minAge time.Duration) map[string]bool {
	servers := map[string]bool{}
	for h := range c.recentHolds {
		if h.age >= minAge && among[h.server] {
			servers[h.server] = true
		}
		if len(servers) == len(among) {
			break
		}
	}
	return servers
}

// VerifyHolds implements backend.FailoverHandler.
//
// A hold that has never been verified may come from either master, so it is always
// verified. At the first verification on a new master, the others all come from the old
// one. Replication preserves the order of writes, so if any of them was lost, the newest
// were, and a sample of those is enough. A hold with a short lease is left to its next
// renewal, which is soon enough, and which a verification could delay on a slow server.
func (c *Client) VerifyHolds(server string, all bool) (done bool) {
	holds := slices.DeleteFunc(slices.Collect(c.recentHolds), func(h recentHold) bool { return h.server != server })
	// The newest go first: they are the most likely to be lost, and the pass may take longer
	// than a repetition waits.
	slices.SortFunc(holds, func(a, b recentHold) int { return cmp.Compare(a.age, b.age) })
	var selected, others []recentHold
	sampled := 0
	for _, h := range holds {
		switch {
		case !all && h.renewsWithin(backend.MaxVerifyDelay):
		case all || !h.verified.Load():
			selected = append(selected, h)
		case sampled < verifySampleSize:
			selected, sampled = append(selected, h), sampled+1
		default:
			others = append(others, h)
		}
	}
	// A server that cannot be identified gets here at every poll. Restoring leases each time
	// would undo a test's FastForward of miniredis, so that waits for a symptom.
	op := recentHold.verifyOp
	if !all && !c.Backend.Confirmer.HasEpochs() {
		op = func(h recentHold) script.Op { return h.renewOp(time.Millisecond) }
	}
	sampleMissing := true
	handle := func(h recentHold, reply script.Reply) {
		all = h.endIfNotHeld(reply) || all
		if v, err := parseRenewal(reply); h.verified.Load() && err == nil && v[0] != StatusNotHeld {
			sampleMissing = false
		}
	}
	verify := func(holds []recentHold) (done bool) {
		for batch := range slices.Chunk(holds, verifyBatchSize) {
			if !execEach(c, batch, op, handle) {
				return false
			}
		}
		return true
	}
	done = verify(selected)
	// A sample that was unlocked or refused says nothing about older holds, which replace it.
	for batch := range slices.Chunk(others, verifyBatchSize) {
		if done && (all || sampleMissing) {
			done = verify(batch)
		}
	}
	if !done {
		return false // holds from the new master must not displace lost ones from the sample
	}
	for _, h := range selected {
		h.verified.Store(true)
	}
	return true
}

// FindLostRelease implements backend.FailoverHandler.
func (c *Client) FindLostRelease(server string, all bool) (found, done bool) {
	handle := func(_ pastRelease, reply script.Reply) {
		v, err := parseRenewal(reply)
		found = found || err == nil && v[0] == StatusOK
	}
	for _, batch := range slices.Backward(c.releases.of(server)) {
		if !all {
			batch = batch[max(len(batch)-verifySampleSize, 0):]
		}
		if done = execEach(c, batch, pastRelease.findOp, handle); found || !done || !all {
			return found, done
		}
	}
	return false, true
}

// Repetition implements backend.FailoverHandler.
func (c *Client) Repetition(server string) func() bool {
	batches := c.releases.of(server) // before releases on the new master displace them
	if len(batches) == 0 {
		return nil
	}
	return func() bool { return c.repeat(batches) }
}

// repeat sends releases again, the newest batch first, and reports whether Redis executed or
// refused each.
func (c *Client) repeat(batches [][]pastRelease) (done bool) {
	freed := 0 // without those with a minimum hold time, whose reply does not show it
	op := func(p pastRelease) script.Op { return p.op(c.Backend.PublishMode.BestGuess()) }
	count := func(_ pastRelease, reply script.Reply) {
		if decoded, _ := DecodeRelease(reply); decoded.Released && !decoded.PassedOn {
			freed++
		}
	}
	for _, batch := range slices.Backward(batches) {
		if done = execEach(c, batch, op, count); !done {
			break
		}
	}
	if freed > 0 {
		c.Backend.Warn("Redis lost recent releases, probably in a failover; they were repeated", "releases", freed)
	}
	return done
}

// execEach sends an operation for each item in one call, and passes the replies to handle.
// It reports whether Redis executed or refused each.
func execEach[T pastRelease | recentHold](c *Client, items []T, op func(T) script.Op, handle func(T, script.Reply)) (done bool) {
	ops := make([]script.Op, len(items))
	for i, item := range items {
		ops[i] = op(item)
	}
	done = true
	for i, reply := range c.Backend.Exec(c.Backend.Holding, c.Backend.Sender.BackgroundContext, nil, ops...).Replies {
		done = done && !backend.CanRetry(reply.Err)
		handle(items[i], reply)
	}
	return done
}
