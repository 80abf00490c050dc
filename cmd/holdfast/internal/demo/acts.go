package demo

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
)

// An act is one thing that a lock service is for.
type act struct {
	title, text string
	play        func(*stage, context.Context) error
}

// prologue is what the lock is for. Nothing of it counts in the acts that follow.
var prologue = act{"without a lock", "Five processes come and go, and nothing keeps them apart.", (*stage).collide}

// acts is the show.
var acts = []act{
	{"taking turns", "Now with a lock. An Unlock wakes those who wait, and whoever asks first gets it.", (*stage).takeTurns},
	{"a long job", "It takes three times as long as its lease: the watchdog renews the lease.", (*stage).longJob},
	{"kill -9", "A holder dies and cannot unlock. Its lease ends, and the next one takes over.", (*stage).killHolder},
	{"force-unlock", "An operator takes the lock away. The holder is told, and stops.", (*stage).forceHolder},
	{"rush", "Visits of 3 ms, as fast as they come.", (*stage).rush},
}

// actsOf is the show of a kind: what it promises is told in place of the plain lock's.
func actsOf(kind string) []act {
	show := slices.Clone(acts)
	switch kind {
	case fairKind:
		show[0].text = "Now with a fair lock. All stand in one queue: who asked first gets it first."
	case multiKind:
		show[0].text = "Now each locks two or three of three names as one. Any two of them share a name."
	case redKind:
		show[0].text = "Now with one lock on five servers that know nothing of each other. Three are enough."
		outage := act{"a server dies", "One of the five is killed while the workers come and go. The work goes on.", (*stage).killServer}
		show = slices.Insert(show, 2, outage)
	case rwKind:
		show[0].text = "Now with a read/write lock. Any number may read at once; who writes is alone."
	case semaphoreKind:
		show[0].text = fmt.Sprintf("Now with a semaphore of %d permits: so many may be inside, and never one more.", permits)
		show[2].text = "A holder dies and cannot give its permit back. Its lease ends, and the permit is there again."
		show = slices.Delete(show, 3, 4) // nobody can take a permit away
	}
	return show
}

// turn is a short stay inside.
const turn = 100 * time.Millisecond

// forever is longer than any act.
const forever = time.Minute

// play plays every act. A lock that was seen broken ends the show.
func (s *stage) play(ctx context.Context) error {
	if err := s.allDoing(ctx, ready, s.actors...); err != nil {
		return fmt.Errorf("the workers do not come up: %w", err)
	}
	if err := s.enact(ctx, "first, "+prologue.title, prologue); err != nil {
		return err
	}
	s.forget()
	for i, a := range s.acts {
		if err := s.enact(ctx, fmt.Sprintf("act %d of %d: %s", i+1, len(s.acts), a.title), a); err != nil {
			return err
		}
		if s.sums.overlaps > 0 {
			s.say("the lock is broken, the show ends here")
			return nil
		}
	}
	return nil
}

// enact plays one act, and lets the last frame of it stand for a moment.
func (s *stage) enact(ctx context.Context, heading string, a act) error {
	s.heading, s.text = heading, a.text
	s.out.act(heading, a.text)
	if err := a.play(s, ctx); err != nil {
		return err
	}
	return s.pause(ctx, 400*time.Millisecond)
}

// collide lets everybody in for a second.
func (s *stage) collide(ctx context.Context) error {
	s.unlocked, s.quiet = true, true
	defer func() { s.unlocked, s.quiet = false, false }()
	if err := s.give(job{Hold: turn, For: time.Second, Unlocked: true}, s.actors...); err != nil {
		return err
	}
	if err := s.finished(ctx); err != nil {
		return err
	}
	s.sums.without = s.book.overlaps(true)
	crowd, _ := crowdOf(s.kind)
	s.say("without a lock, %s %s in a second", crowd, times(s.sums.without))
	return nil
}

// forget begins a new book.
func (s *stage) forget() {
	s.book = bookOf(s.kind)
	for _, a := range s.actors {
		a.visit, a.acquired = nil, 0
	}
}

func (s *stage) takeTurns(ctx context.Context) error {
	if err := s.give(job{Hold: turn, Times: 4}, s.actors...); err != nil {
		return err
	}
	return s.finished(ctx)
}

func (s *stage) longJob(ctx context.Context) error {
	s.renewals = true
	defer func() { s.renewals = false }()
	long, err := s.hold(ctx, 1, 3*s.lease, turn/2)
	if err != nil {
		return err
	}
	if err := s.finished(ctx); err != nil {
		return err
	}
	s.sums.longHold = long.visit.released.Sub(long.visit.acquired)
	return nil
}

func (s *stage) killHolder(ctx context.Context) error {
	victim, err := s.hold(ctx, 2, forever, turn/2)
	if err != nil {
		return err
	}
	if err := s.pause(ctx, s.lease/2); err != nil {
		return err
	}
	v := victim.visit
	victim.dead, victim.doing, victim.from = true, died, time.Now()
	victim.kill()
	l := s.look(ctx)
	if l.err != nil {
		return l.err
	}
	ttl, keys := l.left(v.owner) // none without a lock
	v.end, v.leaseEnd, v.keys = killed, l.sent.Add(ttl), keys
	s.sums.kill = &takeover{from: victim.name, visit: v, at: victim.from, leaseLeft: ttl}
	s.say("%s (pid %d) is killed by SIGKILL; its lease has %s left", victim.name, victim.cmd.Process.Pid, seconds(ttl))
	if err := s.finished(ctx); err != nil {
		return err
	}
	if s.kind == semaphoreKind { // the others have gone on with the permits that are left
		if err := s.give(job{Hold: turn, For: s.lease}, s.others(victim)...); err != nil {
			return err
		}
		if err := s.finished(ctx); err != nil {
			return err
		}
	}
	return s.register.leave(ctx, v.id)
}

func (s *stage) forceHolder(ctx context.Context) error {
	victim, err := s.hold(ctx, 3, forever, 3*turn)
	if err != nil {
		return err
	}
	if err := s.pause(ctx, s.lease/2); err != nil {
		return err
	}
	s.say("ForceUnlock takes the lock away from %s", victim.name)
	victim.visit.forced = true
	s.sums.force = &takeover{from: victim.name, at: time.Now()}
	if _, err := s.lock.(holdfast.Lock).ForceUnlock(ctx); err != nil {
		return err
	}
	if err := s.finished(ctx); err != nil {
		return err
	}
	s.sums.latest = s.book.lateFor(victim.visit)
	return nil
}

// hold lets one worker hold for long, the others wait behind it, and returns the one.
func (s *stage) hold(ctx context.Context, i int, long, short time.Duration) (*actor, error) {
	one := s.actors[i]
	if err := s.give(job{Hold: long, Times: 1}, one); err != nil {
		return nil, err
	}
	if err := s.allDoing(ctx, holds, one); err != nil {
		return nil, err
	}
	others := s.others(one)
	if err := s.give(job{Hold: short, Times: 1}, others...); err != nil {
		return nil, err
	}
	return one, s.until(ctx, actLimit, "the others wait", func() bool {
		return !slices.ContainsFunc(others, func(a *actor) bool { return !a.asked })
	})
}

// killServer ends a server of the quorum lock in the middle of a rush.
func (s *stage) killServer(ctx context.Context) error {
	const half, server = time.Second, 3
	s.quiet = true
	defer func() { s.quiet = false }()
	if err := s.give(job{Hold: 3 * time.Millisecond, For: 2 * half}, s.others(nil)...); err != nil {
		return err
	}
	began := len(s.book.visits)
	if err := s.pause(ctx, half); err != nil {
		return err
	}
	middle := len(s.book.visits)
	s.say("server %d of %d is killed, after %s in this act", server, quorumServers, cli.Plural(middle-began, "visit"))
	s.server.kill(server - 1)
	if err := s.finished(ctx); err != nil {
		return err
	}
	after := len(s.book.visits) - middle
	s.sums.outage = &outage{server, middle - began, after}
	if after == 0 {
		return fmt.Errorf("nobody got the lock once a server of %d was dead", quorumServers)
	}
	s.say("%s more without it", cli.Plural(after, "visit"))
	return nil
}

// rush tells what happens in each half second: a line for each visit would be too much.
func (s *stage) rush(ctx context.Context) error {
	const parts, part = 4, 500 * time.Millisecond
	s.quiet = true
	if err := s.give(job{Hold: 3 * time.Millisecond, For: parts * part}, s.others(nil)...); err != nil {
		return err
	}
	visits, told := len(s.book.visits), len(s.book.handoffs())
	for range parts {
		if err := s.pause(ctx, part); err != nil {
			return err
		}
		all := durations(s.book.handoffs())
		s.say("%s in half a second; %s", cli.Plural(len(s.book.visits)-visits, "visit"), s.flow(all[told:]))
		visits, told = len(s.book.visits), len(all)
	}
	return s.finished(ctx)
}
