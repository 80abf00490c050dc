package interop

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/interop/mutations"
	"github.com/holdfast-go/holdfast/semaphore"
)

var semaphoreHistories = historyKind{
	name: "semaphore", verbs: semaphore.Verbs(), play: func(h *history) { playPermits(h, false) },
	mutations: mutations.Semaphore,
}

var permitHistories = historyKind{
	name: "permits with ids", verbs: semaphore.Verbs(), play: func(h *history) { playPermits(h, true) },
	mutations: mutations.PermitSemaphore,
}

// The semaphore of the histories, written out once more from docs/internals/wire-format.md.
const (
	gpus        = "gpus"
	gpusIDs     = "{gpus}:timeout"
	gpusHolders = "holdfast_permits:{gpus}"
	gpusChannel = "redisson_sc:{gpus}"
)

// redissonPermits are Redisson's scripts for both semaphores.
var redissonPermits = sync.OnceValue(func() (s struct{ acquire, release, acquireIDs, releaseID *redis.Script }) {
	s.acquire = redissonScript("RedissonSemaphore", "'decrby'")
	s.release = redissonScript("RedissonSemaphore", "ARGV[1]); redis.call(ARGV[2], KEYS[2], value); ")
	s.acquireIDs = redissonScript("RedissonPermitExpirableSemaphore", "'decrby'")
	s.releaseID = redissonScript("RedissonPermitExpirableSemaphore", "if tonumber(removed) ~= 1")
	return s
})

// some are permits that somebody thinks to have.
type some struct {
	java  bool
	n     int
	owner string // of ours without ids: with the number
	ids   []string
	until time.Duration // of Redisson's without a lease: never is over
	never bool
}

type permitHistory struct {
	*history
	withIDs    bool
	size       int
	taken      int // so many times
	held, dead []*some
}

func playPermits(h *history, withIDs bool) {
	h.moments = []string{gpusHolders}
	if withIDs {
		h.moments = []string{gpusIDs}
	}
	p := &permitHistory{history: h, withIDs: withIDs, size: 1 + h.random.IntN(8)}
	if h.random.IntN(2) == 0 { // otherwise our first acquire sets them
		h.fine(h.rdb.Set(h.ctx, gpus, p.size, 0).Err())
	}
	h.note("%d permits", p.size)
	for range 60 {
		switch deed := h.random.IntN(12); {
		case deed < 5:
			p.take()
		case deed < 8:
			p.giveBack(p.one())
		case deed < 9:
			p.renew()
		case deed < 11:
			h.pass(time.Duration(h.random.IntN(200)) * time.Second)
		default:
			if s := p.one(); s != nil && !s.never {
				h.add("deaths")
				h.note("somebody dies with %d", s.n)
				p.dead = append(p.dead, s)
			} else if s != nil {
				p.held = append(p.held, s)
			}
		}
	}
	p.end()
}

// one of those that are held is taken out of the list.
func (p *permitHistory) one() *some {
	if len(p.held) == 0 {
		return nil
	}
	i := p.random.IntN(len(p.held))
	s := p.held[i]
	p.held = slices.Delete(p.held, i, i+1)
	return s
}

// inUse are those whose leases last.
func (p *permitHistory) inUse() (n int) {
	for _, s := range slices.Concat(p.held, p.dead) {
		if s.never || p.lasts(s.until) {
			n += s.n
		}
	}
	return n
}

func (p *permitHistory) take() {
	set := p.rdb.Exists(p.ctx, gpus).Val() == 1
	lease := p.lease()
	p.taken++
	s := &some{java: set && p.random.IntN(2) == 0, n: 1 + p.random.IntN(3), until: p.now + lease}
	s.owner = fmt.Sprintf("client:%d/%d", p.taken, s.n)
	for i := range s.n {
		s.ids = append(s.ids, fmt.Sprintf("%08d%08d", p.taken, i))
	}
	p.note("take %d, Redisson: %v", s.n, s.java)
	before, got := p.inUse(), p.asks(s, lease)
	switch {
	case got && before+s.n > p.size:
		p.wrong("%d of %d permits are held, and %d more were given", before, p.size, s.n)
	case got:
		p.add("taken")
		p.held = append(p.held, s)
	case before+s.n <= p.size && (p.withIDs || !s.java): // Redisson does not know whose permits of a plain semaphore are over
		p.wrong("%d permits were refused, though %d of %d are held", s.n, before, p.size)
	default:
		p.add("refused")
	}
}

func (p *permitHistory) asks(s *some, lease time.Duration) (got bool) {
	switch {
	case s.java && p.withIDs:
		clock := p.clock().Milliseconds()
		end := clock + lease.Milliseconds()
		if s.never = p.random.IntN(3) == 0; s.never {
			end = never
		}
		args := []any{s.n, end, clock, int64(never), "PUBLISH"}
		for _, id := range s.ids {
			args = append(args, id)
		}
		return p.answerOf(redissonPermits().acquireIDs, []string{gpus, gpusIDs, gpusChannel}, args...) == "OK"
	case s.java:
		s.never = true
		n, _ := p.theirs(redissonPermits().acquire, []string{gpus}, s.n)
		return n == 1
	}
	return p.ours(p.op("acquire", s, lease, 0))[0] == 1
}

func (p *permitHistory) op(verbName string, s *some, lease time.Duration, renews int) script.Op {
	kind, holder, set := "semaphore.", s.owner, gpusHolders
	if p.withIDs {
		kind, holder, set = "permits.", strings.Join(s.ids, ""), gpusIDs
	}
	op := script.Op{Script: verb(kind + verbName), Keys: []string{gpus, set}}
	if verbName == "acquire" {
		op.Args = []any{lease.Milliseconds(), holder, p.size, renews, "PUBLISH", gpusChannel}
	} else {
		op.Args = []any{holder, "PUBLISH", gpusChannel, 0}
	}
	return op
}

func (p *permitHistory) giveBack(s *some) {
	if s == nil {
		return
	}
	had, done := s.never || p.lasts(s.until), true
	p.note("give %d back, Redisson: %v", s.n, s.java)
	switch {
	case s.java && p.withIDs:
		for _, id := range s.ids {
			n, _ := p.theirs(redissonPermits().releaseID, []string{gpus, gpusChannel, gpusIDs}, id, 1, p.clock().Milliseconds(), "PUBLISH")
			done = done && n == 1
		}
	case s.java:
		p.answerOf(redissonPermits().release, []string{gpus, gpusChannel}, s.n, "PUBLISH")
	default:
		done = p.ours(p.op("release", s, 0, 0))[0] == 1
	}
	if had && !done {
		p.wrong("they were held, and are gone")
	}
}

func (p *permitHistory) renew() {
	i := slices.IndexFunc(p.held, func(s *some) bool { return !s.java && p.lasts(s.until) })
	if i < 0 {
		return
	}
	s, lease := p.held[i], p.lease()
	p.note("renew %d, for %v", s.n, lease)
	if got := p.ours(p.op("acquire", s, lease, 1)); got[0] != 1 {
		p.wrong("a renewal of what is held answered %d", got)
	}
	s.until = max(s.until, p.now+lease)
}

// end gives back what has no lease, lets all others run out, and takes all permits.
func (p *permitHistory) end() {
	for _, s := range p.held {
		if s.never {
			p.giveBack(s)
		}
	}
	p.pass(time.Hour)
	all := &some{n: p.size, owner: fmt.Sprintf("client:0/%d", p.size)}
	for i := range p.size {
		all.ids = append(all.ids, fmt.Sprintf("%016d", i))
	}
	if got := p.ours(p.op("acquire", all, time.Minute, 0)); got[0] != 1 {
		p.wrong("in the end not all %d are free: %d", p.size, got)
	}
	if free := p.rdb.Get(p.ctx, gpus).Val(); free != "0" {
		p.wrong("in the end %s are left beside all %d", free, p.size)
	}
}
