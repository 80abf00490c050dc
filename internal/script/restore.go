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

// A restorer decides whether free locks are acquired with the RESTORE command instead of
// a script.
//
// RESTORE creates a key with a TTL unless the key exists, like SET NX PX for a hash. It
// stores the same data as the acquire script in a sixth of the time. If Redis refuses
// it, the script runs instead, and reports the state of a busy lock or the reason.
//
// This is safe because RESTORE is atomic, like the script, and has the same effect on a
// free lock:
//
//   - A lock that RESTORE acquired can be trusted like one that the script acquired.
//   - A delayed duplicate acquires the lock for an owner that is no longer used, and the
//     same rollback releases it.
//   - If a duplicate of either kind finds the lock held by its own owner, the script
//     reports that it is acquired.
//   - A redirect that a cluster client returns is not a refusal, because the other node
//     may have executed the command (see errRedirected). Neither is an unrecognized
//     error, which may come from a proxy. No script follows these.
//
// RESTORE does not work everywhere. An ACL may forbid it, because it can write arbitrary
// data. A server may not decode the payload as a hash, and a hook of the Redis client may
// not rewrite its key as it does a script's. So it is first tested in the background, on
// keys that a script must then release (see runTrial).
//
// A RESTORE of a busy lock costs another round trip, and its BUSYKEY reply counts as an
// error in hooks and server statistics. So RESTORE is used only after a streak of
// acquires that all found their lock free. Each streak that ends with BUSYKEY makes the
// required streak ten times longer, so a client that keeps meeting busy locks stops using
// RESTORE.
type restorer struct {
	topology *Topology
	program  *Program

	state    atomic.Int32
	streak   atomic.Int64 // consecutive acquires of free locks
	required atomic.Int64 // the streak at which RESTORE is used
}

const (
	restoreUntested int32 = iota
	restoreTesting
	restoreUsable
	restoreUnusable
)

const (
	firstStreak   = 100
	longestStreak = 100_000

	// trialKeys is the number of keys in a trial. A proxy may route RESTORE and scripts
	// differently, yet send both to the same server for some keys.
	trialKeys = 32
)

// inUse reports whether RESTORE may be sent.
func (r *restorer) inUse() bool {
	return r.state.Load() == restoreUsable && r.streak.Load() >= r.required.Load() && r.topology.allowsRestore()
}

// recordReplies updates the streak from the replies to acquires, and starts the trial
// after the first streak.
func (r *restorer) recordReplies(items []item) {
	if r.state.Load() == restoreUnusable {
		return
	}
	for _, it := range items {
		if it.op.Script.Release == nil {
			continue
		}
		if reply := it.reply.Values; len(reply) == 0 || reply[0] != int64(1) {
			r.streak.Store(0)
			continue
		}
		if r.streak.Add(1) < firstStreak || r.state.Load() != restoreUntested ||
			!r.state.CompareAndSwap(restoreUntested, restoreTesting) {
			continue
		}
		if r.topology.allowsRestore() && r.clientAllowsRestore(it.key()) {
			// The Redis client's timeouts bound this goroutine.
			go func() { r.state.Store(r.runTrial(it.op, keySpace{like: it.key()})) }()
		} else {
			r.state.Store(restoreUnusable)
		}
	}
}

// clientAllowsRestore reports whether the Redis client is a plain or cluster client
// without a Limiter. A Limiter counts error replies and may then block the application's
// other commands. For other client types, it is unknown which servers they reach.
func (r *restorer) clientAllowsRestore(key string) bool {
	if r.topology.plain == nil && r.topology.cluster == nil {
		return false
	}
	node, _ := r.topology.nodeOf(key) // a command has just succeeded, so this does not block
	return node != nil && node.Options().Limiter == nil
}

// runTrial creates locks with RESTORE, releases them by script, and returns the
// restorer's next state. Each command is sent both alone and in a pipeline, because a
// hook may rewrite the keys in only one of these cases. The keys are random and expire
// after a second.
func (r *restorer) runTrial(acquire *Op, space keySpace) (state int32) {
	owner, began := acquire.Args[1], time.Now()
	trialCommand := func(script *Script, key string, args ...any) *command {
		c := &command{
			items:     []item{{op: &Op{Script: script, Keys: []string{key}, Args: args}}},
			isRestore: script == acquire.Script,
		}
		c.build(r.topology.background, r.program)
		return c
	}
	var names []string
	var restores, releases []*command
	for range trialKeys {
		name := space.randomKey()
		names = append(names, name)
		restores = append(restores, trialCommand(acquire.Script, name, Milliseconds(time.Second), owner, 0))
		releases = append(releases, trialCommand(acquire.Script.Release, name, owner, 0, "", ""))
	}
	for step, commands := range [][]*command{
		restores[:1], slices.Concat(releases[:1], restores[1:]), releases[1:2], releases[2:],
	} {
		r.processTrial(commands)
		for _, c := range commands {
			switch err := c.Err(); {
			// Success. dispatch.lua encodes the release's reply {1, 0} as 0.
			case err == nil && (c.isRestore || c.Val() == int64(0)):
			case err != nil && ClassOf(err) != Refused, time.Since(began) >= time.Second:
				// The result is inconclusive, because a reply is missing or the keys have
				// expired.
				r.streak.Store(0)
				return restoreUntested
			case step == 0 && space.narrow(err):
				return r.runTrial(acquire, space)
			case step == 0:
				return restoreUnusable
			default:
				// miniredis restores the keys as strings, and its clock may be stopped.
				processForKeys(r.topology.background, r.topology.rdb, "del", names)
				return restoreUnusable
			}
		}
	}
	return restoreUsable
}

// processTrial sends commands, and resends with the program's source those that got
// NOSCRIPT. On a cluster, the random keys also reach nodes that have none of the
// application's locks and would never load the program.
func (r *restorer) processTrial(commands []*command) {
	process(r.topology.background, r.topology.rdb, commands...)
	var resend []*command
	for _, c := range commands {
		if redis.HasErrorPrefix(c.Err(), "NOSCRIPT") {
			c.withSource = true
			c.build(r.topology.background, r.program)
			resend = append(resend, c)
		}
	}
	if len(resend) > 0 {
		process(r.topology.background, r.topology.rdb, resend...)
	}
}

// fallsBack handles an error reply to the RESTORE of it, which was sent at the given
// time. It reports whether to run the acquire script, which returns the holder's lease or
// the error. Otherwise it fails the operation.
func (r *restorer) fallsBack(it item, err error, sent time.Time) bool {
	r.recordRefusal(err)
	if IsUnrecognized(err) { // no proof of a refusal
		it.reply.Err = err
	} else if lease, _ := it.op.Args[0].(int64); time.Since(sent) >= time.Duration(lease)*time.Millisecond {
		// If the caller has given up, its rollback runs for only one lease. An acquire
		// that is sent later than that would not be rolled back.
		it.reply.Err = unsent{ErrExpired}
	}
	return it.reply.Err == nil
}

// recordRefusal records an error reply to RESTORE.
func (r *restorer) recordRefusal(err error) {
	if strings.HasPrefix(err.Error(), "ERR ") ||
		redis.HasErrorPrefix(err, "NOPERM") && strings.Contains(err.Error(), "restore") {
		// RESTORE has stopped working, for example after a failover or an ACL change.
		r.state.Store(restoreUnusable)
		return
	}
	// Only the first refusal of a batch ends a streak.
	if required := r.required.Load(); r.streak.Swap(0) >= required && redis.HasErrorPrefix(err, "BUSYKEY") {
		r.required.Store(min(10*required, longestStreak))
	}
}

// parseRestoreReply converts the reply to RESTORE into the acquire script's reply.
func parseRestoreReply(reply any) Reply {
	if reply != "OK" {
		return Reply{Err: fmt.Errorf("%w: %v", errUnexpectedReply, reply)}
	}
	return Reply{Values: commonReplies[1].reply}
}

// crcJones is the table of the CRC-64 variant that Redis uses in DUMP payloads.
var crcJones = crc64.MakeTable(0x95ac9329ac4bc9b5)

// appendDump appends the DUMP payload of the hash {owner: 1}, in a format version that
// only Redis 7.0 and later accept. Older versions must not use RESTORE: they write the
// relative TTL to the append-only file, so the whole lease would start again on a
// restart.
func appendDump(b []byte, owner string) []byte {
	b = append(b, 4, 1) // type hash, one field
	if n := len(owner); n < 1<<6 {
		b = append(b, byte(n))
	} else {
		b = append(b, 0x80, byte(n>>24), byte(n>>16), byte(n>>8), byte(n))
	}
	b = append(b, owner...)
	b = append(b, 0xC0, 1, 10, 0) // the value 1 as an 8-bit integer; format version 10
	// crc64.Update has a stack frame of 16 KB. A cluster client writes each pipeline on a
	// new goroutine, which would have to grow its stack for that.
	var sum uint64
	for _, c := range b {
		sum = crcJones[byte(sum)^c] ^ sum>>8
	}
	for i := range 8 {
		b = append(b, byte(sum>>(8*i)))
	}
	return b
}
