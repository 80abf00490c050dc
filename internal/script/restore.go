package script

import (
	"fmt"
	"hash/crc64"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// A restorer knows whether free locks are taken with RESTORE, a command of Redis's own.
//
// RESTORE writes a key with its TTL, unless it is there: it is SET NX PX for a hash. It leaves the bytes that the script leaves,
// in a sixth of the time. All else is asked of the script: what is to be said of a lock that is taken, or why Redis refuses.
//
// It is executed whole or not at all, as the script is, and does what the script does with a free lock. So whoever may trust a lock that
// the script has taken may trust this one; a copy that comes late takes the lock for an id that nobody uses any more, and is undone by the same
// script; and a copy of either kind that finds the lock taken by the same id is answered by the script that it is.
//
// Not every user may send it, as it can write any bytes, nor does every server read them as a hash, or every hook of the Redis client
// change its key as it does a script's. So one is tried beside the callers' commands, on a key that a script has to free.
//
// A RESTORE of a busy lock costs another round trip, and its BUSYKEY reply counts as an
// error in hooks and server statistics. So RESTORE is used only after a streak of
// acquires that all found their lock free. Each streak that ends with BUSYKEY makes the
// required streak ten times longer, so a client that keeps meeting busy locks stops
// using RESTORE.
type restorer struct {
	state    atomic.Int32
	streak   atomic.Int64 // consecutive acquires of free locks
	required atomic.Int64 // the streak at which RESTORE is used
}

const (
	untried int32 = iota
	trying
	works
	fails
)

const (
	firstStreak   = 100
	longestStreak = 100_000

	// trialKeys is the number of keys in a trial. A proxy may route RESTORE and scripts
	// differently, yet send both to the same server for some keys.
	trialKeys = 32
)

// restores reports whether RESTORE may be sent. It is not used on a cluster, where locks
// of several servers would share a pipeline, or behind a known proxy.
func (s *Sender) restores() bool {
	r := &s.restorer
	return r.state.Load() == works && r.streak.Load() >= r.required.Load() && s.layout.mayBeOneServer()
}

// count records the replies to acquires, and starts the trial after the first streak.
func (r *restorer) count(s *Sender, answered []item) {
	if r.state.Load() == fails {
		return
	}
	for _, it := range answered {
		if it.op.Script.Release == nil {
			continue
		}
		if reply := it.answer.Values; len(reply) == 0 || reply[0] != int64(1) {
			r.streak.Store(0)
			continue
		}
		if r.streak.Add(1) < firstStreak || r.state.Load() != untried || !r.state.CompareAndSwap(untried, trying) {
			continue
		}
		// A limiter counts refusals, and may stop the program's other commands. Of other types nobody knows where they lead.
		if client, plain := s.rdb.(*redis.Client); plain && client.Options().Limiter == nil && s.layout.mayBeOneServer() {
			go func() { r.state.Store(s.try(it.op, keySpace{like: it.key()})) }() // ends with the client's own timeouts
		} else {
			r.state.Store(fails)
		}
	}
}

// try creates locks with RESTORE, releases them by script, and returns the restorer's
// next state. Each command is sent both alone and in a pipeline, because a hook may
// rewrite the keys in only one of these cases. The keys are random and expire after a
// second.
func (s *Sender) try(acquire *Op, space keySpace) (state int32) {
	owner, began := acquire.Args[1], time.Now()
	one := func(verb *Script, key string, args ...any) *command {
		c := &command{items: []item{{op: &Op{Script: verb, Keys: []string{key}, Args: args}}}, restores: verb == acquire.Script}
		c.write(s.BackgroundContext, s.program)
		return c
	}
	var names []string
	var takes, frees []*command
	for range trialKeys {
		name := space.randomKey()
		names = append(names, name)
		takes = append(takes, one(acquire.Script, name, Milliseconds(time.Second), owner, 0))
		frees = append(frees, one(acquire.Script.Release, name, owner, 0, "", ""))
	}
	for step, commands := range [][]*command{takes[:1], slices.Concat(frees[:1], takes[1:]), frees[1:2], frees[2:]} {
		process(s.BackgroundContext, s.rdb, commands...)
		for _, c := range commands {
			switch err := c.Err(); {
			case err == nil && (c.restores || c.Val() == int64(0)): // {1, 0}, as dispatch.lua writes it
			case err != nil && ClassOf(err) != Refused, time.Since(began) >= time.Second: // no reply, or the keys have expired
				s.restorer.streak.Store(0)
				return untried
			case step == 0 && space.narrow(err):
				return s.try(acquire, space)
			case step == 0:
				return fails
			default:
				s.deleteEach(names)
				return fails
			}
		}
	}
	return works
}

// deleteEach deletes the keys of a failed trial. miniredis restores them as strings, and
// its clock may be stopped.
func (s *Sender) deleteEach(keys []string) {
	commands := make([]*command, len(keys))
	for i, key := range keys {
		commands[i] = &command{Cmd: redis.NewCmd(s.BackgroundContext, "del", key)}
	}
	process(s.BackgroundContext, s.rdb, commands...)
}

// refused records an error reply to RESTORE.
func (r *restorer) refused(err error) {
	if strings.HasPrefix(err.Error(), "ERR ") || redis.HasErrorPrefix(err, "NOPERM") && strings.Contains(err.Error(), "restore") {
		r.state.Store(fails) // not any more: another server has taken over, say, or the user has lost the right
		return
	}
	// Only the first refusal of a batch ends a streak.
	if required := r.required.Load(); r.streak.Swap(0) >= required && redis.HasErrorPrefix(err, "BUSYKEY") {
		r.required.Store(min(10*required, longestStreak))
	}
}

// restored reads the answer to a RESTORE as that of the script.
func restored(reply any) Reply {
	if reply != "OK" {
		return Reply{Err: fmt.Errorf("%w: %v", errReply, reply)}
	}
	return Reply{Values: done[1].reply}
}

var jones = crc64.MakeTable(0x95ac9329ac4bc9b5) // Redis's

// appendDump writes the hash {owner: 1} as DUMP does, in a form that Redis reads since 7.0. One before that writes the whole lease
// into its append-only file, as if it began with the next start.
func appendDump(b []byte, owner string) []byte {
	b = append(b, 4, 1) // a hash, of one field
	if n := len(owner); n < 1<<6 {
		b = append(b, byte(n))
	} else {
		b = append(b, 0x80, byte(n>>24), byte(n>>16), byte(n>>8), byte(n))
	}
	b = append(b, owner...)
	b = append(b, 0xC0, 1, 10, 0) // the number 1, in a byte; version 10
	sum := ^crc64.Update(^uint64(0), jones, b)
	for i := range 8 {
		b = append(b, byte(sum>>(8*i)))
	}
	return b
}
