package interop

import (
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/interop/mutations"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/rwlock"
	"github.com/holdfast-go/holdfast/semaphore"
)

// readWriteHistories have the verbs of a plain lock too: as one a writer is renewed.
var readWriteHistories = historyKind{
	name: "read and write", verbs: slices.Concat(rlock.Verbs(), rwlock.Verbs()), play: readAndWrite,
	mutations: mutations.ReadWriteLock,
}

// The lock of the histories, written out once more from docs/internals/wire-format.md.
const (
	prices        = "prices"
	pricesLeases  = "{prices}"
	pricesChannel = "redisson_rwlock:{prices}"
	pricesWriter  = "{prices}:holdfast_writer:rwlock_timeout:1"
	pricesLatch   = "redisson_unlock_latch:{prices}:1"
)

// redissonRW are Redisson's scripts for it.
var redissonRW = sync.OnceValue(func() (s struct{ read, endRead, renewRead, write, endWrite *redis.Script }) {
	s.read = redissonScript("RedissonReadLock", "'mode', 'read'")
	s.endRead = redissonScript("RedissonReadLock", "maxRemainTime")
	s.renewRead = redissonScript("renewal/ReadLockTask", "rwlock_timeout")
	s.write = redissonScript("RedissonWriteLock", "'mode', 'write'")
	s.endWrite = redissonScript("RedissonWriteLock", "'mode', 'read'")
	return s
})

// A claim is one side of the lock, as its owner thinks to have it.
type claim struct {
	owner  string
	count  int
	leases []time.Duration // until when: of Redisson's reads one for each, otherwise one
}

func (c claim) until() time.Duration { return slices.Max(append(c.leases, 0)) }

// A party is a thread of Redisson, or a caller of ours that passes the contexts of its holds on.
type party struct {
	name        string
	java        bool
	read, write claim
}

// A rwHistory knows what each party thinks to have.
type rwHistory struct {
	*history
	owners int
	alive  []*party
	dead   []*party      // their leases run on
	whole  time.Duration // until when the lock may be taken at the longest
	marked time.Duration // until when a writer that waits may go first
}

const rwSteps = 60

// watchdogLease is what Redisson sets when it renews a read, or ends an inner write. It is longer than any other lease here: a shorter
// one would cut what somebody has.
const watchdogLease = 1100 * time.Second

func readAndWrite(h *history) {
	w := &rwHistory{history: h}
	for i := range 6 {
		w.alive = append(w.alive, w.party(i%2 == 0))
	}
	for range rwSteps {
		i, before := w.next(), len(w.lines)
		p := w.alive[i]
		switch deed := h.random.IntN(20); {
		case deed < 5:
			w.read(p)
		case deed < 9:
			w.write(p)
		case deed < 12:
			w.endRead(p)
		case deed < 15:
			w.endWrite(p)
		case deed < 17:
			w.renew(p)
		case deed < 19:
			h.pass(time.Duration(h.random.IntN(200)) * time.Second)
		case p.claims():
			h.add("deaths")
			h.note("%s dies", p.name)
			w.dead, w.alive[i] = append(w.dead, p), w.party(p.java)
		}
		if len(w.lines) > before {
			w.check()
		}
	}
	w.end()
}

// next is whose turn it is: rather somebody's who has the lock, so that much happens within a hold.
func (w *rwHistory) next() (i int) {
	for range 3 {
		if i = w.random.IntN(len(w.alive)); w.alive[i].claims() {
			break
		}
	}
	return i
}

func (p *party) claims() bool { return p.read.count+p.write.count > 0 }

func (w *rwHistory) party(java bool) *party {
	owner := w.owner(java)
	if !java {
		return &party{name: fmt.Sprint("holdfast ", w.owners)} // each first acquisition has an owner of its own
	}
	return &party{fmt.Sprint("Redisson ", w.owners), java, claim{owner: owner}, claim{owner: owner + ":write"}}
}

func (w *rwHistory) owner(java bool) string {
	w.owners++
	client := "0198f0c0-0000-7000-8000-00000000000a"
	if java {
		client = "6e3d30b7-83b1-433a-9335-5e8b9916d3ac"
	}
	return client + ":" + strconv.Itoa(w.owners)
}

// has tells whether the lease of a claim lasts for certain.
func (w *rwHistory) has(c claim) bool { return c.count > 0 && w.lasts(c.until()) }

// others are all but p, the dead among them.
func (w *rwHistory) others(p *party) []*party {
	return slices.DeleteFunc(slices.Concat(w.alive, w.dead), func(other *party) bool { return other == p })
}

func (w *rwHistory) read(p *party) {
	if p.read.count > 0 && !w.has(p.read) || p.write.count > 0 && !w.has(p.write) {
		return // it has been told that this is lost
	}
	lease := w.lease()
	w.note("%s reads, for %v", p.name, lease)
	got := w.askToRead(p, lease)
	if got[0] == 0 {
		w.refusedToRead(p, got)
		return
	}
	w.granted(p, &p.read, got)
	until := w.now + lease
	w.whole = max(w.whole, until)
	if !p.java {
		p.read.leases = []time.Duration{max(p.read.until(), until)}
		return
	}
	p.read.leases = append(p.read.leases, until)
	if p.write.count > 0 { // it has the TTL of the whole
		p.write.leases = []time.Duration{max(p.write.until(), until)}
	}
}

// askToRead answers as our script does.
func (w *rwHistory) askToRead(p *party, lease time.Duration) []int64 {
	if p.java {
		left, refused := w.theirs(redissonRW().read, []string{prices, w.readerLeases(p)}, lease.Milliseconds(), p.read.owner, p.write.owner)
		return answered(left, refused, p.read)
	}
	beside, patience := "", 0
	if p.write.count > 0 {
		beside = p.write.owner
	}
	if p.read.count == 0 {
		p.read.owner = w.owner(false)
		patience = w.random.IntN(2) * 500_000
	}
	return w.ours(script.Op{
		Script: verb("rwlock.read"), Keys: []string{prices, w.readerLeases(p) + ":1", pricesWriter},
		Args: []any{lease.Milliseconds(), p.read.owner, p.read.count, beside, patience},
	})
}

// answered makes of Redisson's answer ours. It does not tell the count.
func answered(left int64, refused bool, c claim) []int64 {
	if refused {
		return []int64{0, left}
	}
	return []int64{1, int64(c.count + 1)}
}

func (w *rwHistory) readerLeases(p *party) string {
	return pricesLeases + ":" + p.read.owner + ":rwlock_timeout"
}

// refusedToRead checks that there was somebody to wait for, and for how long.
func (w *rwHistory) refusedToRead(p *party, got []int64) {
	limit := w.whole
	if len(got) > 2 {
		limit = w.marked
	} else if !slices.ContainsFunc(w.others(p), func(other *party) bool { return other.write.count > 0 }) {
		w.wrong("%s may not read, and nobody writes", p.name)
	}
	w.told(p, got[1], limit)
}

func (w *rwHistory) told(p *party, wait int64, limit time.Duration) {
	w.add("told to wait")
	if wait <= 0 || wait > (limit-w.now).Milliseconds() {
		w.wrong("%s is told to wait for %d ms, and the longest lease has %v", p.name, wait, limit-w.now)
	}
}

// granted counts one more, and checks that nobody has what excludes it.
func (w *rwHistory) granted(p *party, c *claim, got []int64) {
	w.add("holds")
	c.count++
	if got[0] != 1 || got[1] != int64(c.count) {
		w.wrong("%s has been answered %d, want a hold count of %d", p.name, got, c.count)
	}
	for _, other := range w.others(p) {
		if w.has(other.write) || c == &p.write && w.has(other.read) {
			w.wrong("%s and %s have the lock, and one of them writes", p.name, other.name)
		}
	}
}

func (w *rwHistory) write(p *party) {
	if p.write.count == 0 && p.read.count > 0 || p.write.count > 0 && !w.has(p.write) {
		return // it would wait for itself, or has been told that this is lost
	}
	lease, mark := w.lease(), time.Duration(0)
	if !p.java && p.write.count == 0 {
		mark = time.Duration(w.random.IntN(2)) * 200 * time.Second
	}
	w.note("%s writes, for %v", p.name, lease)
	got := w.askToWrite(p, lease, mark)
	if got[0] == 0 {
		w.refusedToWrite(p, got, mark)
		return
	}
	w.granted(p, &p.write, got)
	until := w.now + lease
	if p.java && p.write.count > 1 {
		until = p.write.until() + lease // Redisson adds them up
	}
	p.write.leases = []time.Duration{max(p.write.until(), until)}
	w.whole = max(w.whole, until)
}

// askToWrite answers as our script does.
func (w *rwHistory) askToWrite(p *party, lease, mark time.Duration) []int64 {
	if p.java {
		left, refused := w.theirs(redissonRW().write, []string{prices}, lease.Milliseconds(), p.write.owner)
		return answered(left, refused, p.write)
	}
	if p.write.count == 0 {
		p.write.owner = w.owner(false) + ":write"
	}
	return w.ours(script.Op{
		Script: verb("rwlock.write"), Keys: []string{prices, pricesWriter},
		Args: []any{lease.Milliseconds(), p.write.owner, p.write.count, mark.Milliseconds()},
	})
}

func (w *rwHistory) refusedToWrite(p *party, got []int64, mark time.Duration) {
	w.told(p, got[1], w.whole)
	w.marked = max(w.marked, w.now+mark)
	if mark > 0 && w.random.IntN(2) == 0 {
		w.note("%s gives up", p.name)
		w.releaseWrite(p, 0)
	}
}

func (w *rwHistory) endRead(p *party) {
	if p.read.count == 0 {
		return
	}
	w.note("%s ends a read", p.name)
	had := w.has(p.read)
	p.read.count--
	w.ended(p, &p.read, had, w.releaseRead(p))
	switch {
	case !had:
	case p.write.count == 0 && (p.java || p.read.count == 0):
		w.whole = w.longest()
	case p.java && w.lasts(p.read.until()): // its own write has the lease of its read from here on
		p.write.leases = []time.Duration{p.read.until()}
		w.whole = p.read.until()
	}
}

func (w *rwHistory) releaseRead(p *party) (done bool) {
	if p.java {
		p.read.leases = p.read.leases[:p.read.count]
		return w.release(redissonRW().endRead, []string{prices, pricesChannel, w.readerLeases(p), pricesLeases, pricesLatch},
			"0", p.read.owner, "PUBLISH", latchMillis)
	}
	return w.ours(script.Op{
		Script: verb("rwlock.read_release"), Keys: []string{prices, w.readerLeases(p) + ":1"},
		Args: []any{p.read.owner, p.read.count, "PUBLISH", pricesChannel},
	})[0] == 1
}

const latchMillis = 1000_000

// release runs one of Redisson's that leave a latch, and removes that as Redisson does.
func (w *rwHistory) release(s *redis.Script, keys []string, args ...any) (done bool) {
	_, done = w.theirs(s, keys, args...)
	w.fine(w.rdb.Del(w.ctx, pricesLatch).Err())
	return done
}

func (w *rwHistory) ended(p *party, c *claim, had, done bool) {
	if had && !done {
		w.wrong("%s has the lock, and cannot release it", p.name)
	}
	if c.count == 0 {
		c.leases = nil
	}
}

// longest is until when the longest of all leases lasts.
func (w *rwHistory) longest() (until time.Duration) {
	for _, p := range w.others(nil) {
		for _, c := range []claim{p.read, p.write} {
			if c.count > 0 {
				until = max(until, c.until())
			}
		}
	}
	return until
}

func (w *rwHistory) endWrite(p *party) {
	if p.write.count == 0 {
		return
	}
	w.note("%s ends a write", p.name)
	if p.read.count > 0 {
		w.add("from writing to reading")
	}
	had := w.has(p.write)
	p.write.count--
	done := w.releaseWrite(p, p.write.count)
	w.ended(p, &p.write, had, done)
	switch {
	case p.java && p.write.count > 0 && done:
		p.write.leases = []time.Duration{w.now + watchdogLease}
		w.whole = max(w.whole, w.now+watchdogLease)
	case !had:
	case p.write.count == 0 && (!p.java || p.read.count == 0): // Redisson leaves a writer's lease to its reads
		w.whole = w.longest()
	}
}

func (w *rwHistory) releaseWrite(p *party, after int) (done bool) {
	if p.java {
		return w.release(redissonRW().endWrite, []string{prices, pricesChannel, pricesLatch},
			"1", watchdogLease.Milliseconds(), p.write.owner, "PUBLISH", latchMillis)
	}
	return w.ours(script.Op{
		Script: verb("rwlock.write_release"), Keys: []string{prices, pricesWriter},
		Args: []any{p.write.owner, after, "PUBLISH", pricesChannel},
	})[0] == 1
}

// renew renews the reads of Redisson, and one side of ours.
func (w *rwHistory) renew(p *party) {
	lease := w.lease()
	switch {
	case p.java && w.has(p.read):
		lease = watchdogLease
		w.note("%s renews its reads", p.name)
		w.theirs(redissonRW().renewRead, []string{prices, pricesLeases}, lease.Milliseconds(), 1, p.read.owner)
		for i, until := range p.read.leases {
			if w.lasts(until) {
				p.read.leases[i] = w.now + lease
			}
		}
		if p.write.count > 0 {
			p.write.leases = []time.Duration{w.now + lease}
		}
		w.whole = max(w.whole, w.now+lease)
	case !p.java && p.read.count > 0:
		w.renewed(p, &p.read, lease, script.Op{
			Script: verb("rwlock.read_renew"), Keys: []string{prices, w.readerLeases(p) + ":1"}, Args: []any{lease.Milliseconds(), p.read.owner},
		})
	case !p.java && p.write.count > 0:
		w.renewed(p, &p.write, lease, rlock.Driver{}.Renew(prices, p.write.owner, lease))
	}
}

func (w *rwHistory) renewed(p *party, c *claim, lease time.Duration, op script.Op) {
	w.note("%s renews, for %v", p.name, lease)
	had := w.has(*c)
	done := w.ours(op)[0] == 1
	if had && !done {
		w.wrong("%s has the lock, and cannot renew it", p.name)
	}
	if !done {
		return
	}
	c.leases = []time.Duration{max(c.until(), w.now+lease)}
	w.whole = max(w.whole, w.now+lease)
}

// check compares what the parties have for certain with what is in Redis.
func (w *rwHistory) check() {
	hash, err := w.rdb.HGetAll(w.ctx, prices).Result()
	w.fine(err)
	var writer, reader *party
	for _, p := range w.others(nil) {
		for _, c := range []claim{p.read, p.write} {
			if w.has(c) && hash[c.owner] != strconv.Itoa(c.count) {
				w.wrong("%s has %q with a count of %d, and Redis says %q", p.name, c.owner, c.count, hash)
			}
		}
		if w.has(p.write) {
			writer = p
		} else if w.has(p.read) {
			reader = p
		}
	}
	if writer != nil && reader != nil {
		w.wrong("%s writes while %s reads", writer.name, reader.name)
	}
}

// end has everybody leave. When the leases of the dead are over, nothing is left.
func (w *rwHistory) end() {
	w.note("all leave")
	for _, p := range w.alive {
		for p.read.count > 0 {
			w.endRead(p)
		}
		for p.write.count > 0 {
			w.endWrite(p)
		}
	}
	if len(w.dead) > 0 || w.marked > w.now {
		w.pass(max(w.whole, w.marked) - w.now)
	}
	if left := w.keys(); len(left) > 0 {
		w.wrong("in the end there are still %q", left)
	}
}

func verb(name string) *script.Script {
	all := slices.Concat(rwlock.Verbs(), semaphore.Verbs())
	return all[slices.IndexFunc(all, func(v *script.Script) bool { return v.Name == name })]
}
