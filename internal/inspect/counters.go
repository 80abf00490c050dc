package inspect

import (
	"context"
	_ "embed"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/keys"
)

// Counter tells whether it is a number: a semaphore, a latch, or what only looks like one.
func (k Kind) Counter() bool { return k == Semaphore || k == Permits || k == Latch || k == Number }

const (
	permitLength = 16 // of the id of a Redisson permit, in bytes
	timeout      = ":timeout"
)

// What the names of companions begin with, before the braces.
var (
	waitingTimes     = strings.TrimSuffix(keys.Timeout("{"), "{")
	permits          = strings.TrimSuffix(keys.PermitHolders("{"), "{")
	semaphoreChannel = strings.TrimSuffix(keys.SemaphoreChannel("{"), "{")
	latchChannel     = strings.TrimSuffix(keys.LatchChannel("", false), "{}")
	ownLatchChannel  = "holdfast_latch:" // on a cluster, of names with braces
)

// channelOf is where a release is told to those who wait.
func (r *Reader) channelOf(kind Kind, key string) string {
	switch kind {
	case Semaphore, Permits:
		return keys.SemaphoreChannel(key)
	case Latch:
		_, cluster := r.rdb.(*redis.ClusterClient)
		return keys.LatchChannel(key, cluster)
	case Shared:
		return keys.ReadWriteChannel(key)
	}
	return keys.Channel(key)
}

//go:embed count.lua
var countScript string

var count = redis.NewScript(countScript)

// Count looks once more at those of these locks that are free, or none: they may be semaphores or latches. These are numbers in Redis, so
// it takes what stands beside them, or somebody who waits, to know them from any other counter.
func (r *Reader) Count(ctx context.Context, locks []Lock) error {
	var some []*Lock
	var all [][]string
	var channels []string
	for i := range locks {
		if l := &locks[i]; l.Kind == Free || l.Kind == Other {
			key := r.prefix + l.Name
			some = append(some, l)
			all = append(all, r.reachable(key, keys.PermitHolders(key), keys.PermitTimeouts(key), keys.LatchGeneration(key)))
			channels = append(channels, r.channelOf(Semaphore, r.prefix+l.Name), r.channelOf(Latch, r.prefix+l.Name))
		}
	}
	if len(some) == 0 {
		return nil
	}
	answers := r.run(ctx, count, all)
	listeners := map[string]int64{}
	for some := range slices.Chunk(channels, together) {
		if err := r.count(ctx, some, listeners); err != nil && !redis.HasErrorPrefix(err, "NOPERM") { // who may not ask sees the rest
			return err
		}
	}
	for i, l := range some {
		parts, err := answers[i].Slice()
		if err == nil && len(parts) != 6 {
			err = fmt.Errorf("the script answered %v", parts)
		}
		if err != nil {
			return fmt.Errorf("inspect %q: %w", l.Name, err)
		}
		l.count(parts, listeners[channels[2*i]] > 0, listeners[channels[2*i+1]] > 0)
	}
	return nil
}

// count makes of a lock what the script has found, and who waits.
func (l *Lock) count(parts []any, semaphore, latch bool) {
	text := fmt.Sprint(parts[0])
	value, err := strconv.ParseInt(text, 10, 64)
	if err != nil && (text != "" || l.Kind == Other) {
		return // it is something else
	}
	now, _ := parts[5].(int64)
	owners, ids := texts(parts[1]), texts(parts[2])
	more, _ := parts[3].(int64)
	isPermit := len(ids) > 0
	for i := 0; i < len(ids); i += 2 {
		isPermit = isPermit && len(ids[i]) == permitLength
	}
	switch {
	case isPermit:
		l.Kind = Permits
		for i := 0; i+1 < len(ids); i += 2 {
			l.Holders = append(l.Holders, Holder{Owner: hex.EncodeToString([]byte(ids[i])), Count: 1, Left: leftOf(ids[i+1], now)})
		}
	case len(owners) > 0:
		l.Kind = Semaphore
		for i := 0; i+1 < len(owners); i += 2 {
			cut := strings.LastIndexByte(owners[i], '/')
			n, _ := strconv.Atoi(owners[i][cut+1:])
			l.Holders = append(l.Holders, Holder{Owner: owners[i][:max(cut, 0)], Count: n, Left: leftOf(owners[i+1], now)})
		}
	case semaphore:
		l.Kind = Semaphore
	case latch, parts[4] == int64(1):
		l.Kind = Latch
	case err == nil:
		l.Kind = Number
	}
	if err == nil {
		for _, h := range l.Holders {
			if h.Left == 0 {
				value += int64(h.Count) // anybody can have them
			}
		}
		l.Value = &value
	}
	if len(l.Holders) > 0 {
		l.More = int(max(0, more))
	}
}

// leftOf reads until when somebody has permits.
func leftOf(score string, now int64) time.Duration {
	const never = 922337203685477 // Redisson's
	until, _ := strconv.ParseFloat(score, 64)
	if until >= never {
		return NoLease
	}
	return max(0, time.Duration(until-float64(now))*time.Millisecond)
}

// scanSets goes through one server's sorted sets that stand beside semaphores and fair locks.
func (r *Reader) scanSets(ctx context.Context, node redis.UniversalClient, pattern string, each func([]Lock)) error {
	return steps(ctx, node, "zset", "*{*", func(found []string) error { // what stands beside a key has braces
		var ids, all, fair []string
		for _, name := range found {
			if companion, ours := strings.CutPrefix(name, permits); ours {
				all = append(all, keysOf(companion)...)
			} else if companion, ours := strings.CutPrefix(name, waitingTimes); ours {
				fair = append(fair, keysOf(companion)...)
			} else if strings.HasSuffix(name, timeout) {
				ids = append(ids, name)
			}
		}
		// Any program may call a sorted set like that.
		first, err := ask(ctx, node, ids, func(p redis.Pipeliner, key string) *redis.StringSliceCmd { return p.ZRange(ctx, key, 0, 0) })
		for i, id := range first {
			if len(id.Val()) == 1 && len(id.Val()[0]) == permitLength {
				all = append(all, keysOf(strings.TrimSuffix(ids[i], timeout))...)
			}
		}
		if err == nil {
			err = r.kept(ctx, fair, pattern, each)
		}
		if err != nil {
			return err
		}
		return r.counters(ctx, all, pattern, each)
	})
}

// kept looks for fair locks among these keys that nobody has, and that are kept for somebody in their queue.
func (r *Reader) kept(ctx context.Context, fair []string, pattern string, each func([]Lock)) error {
	locks, err := r.Locks(ctx, r.matching(fair, pattern)...)
	told := map[string]bool{} // by queue: "jobs" and "{jobs}" have the same
	for _, l := range locks {
		if len(l.Holders) > 0 {
			told[keys.Queue(r.prefix+l.Name)] = true
		}
	}
	each(slices.DeleteFunc(locks, func(l Lock) bool {
		queue := keys.Queue(r.prefix + l.Name)
		if told[queue] || !slices.ContainsFunc(l.Queue, func(p Place) bool { return p.Kept > 0 }) {
			return true
		}
		told[queue] = true
		return false
	}))
	return err
}

// matching are the names of these keys that match the pattern.
func (r *Reader) matching(keys []string, pattern string) (names []string) {
	for _, key := range keys {
		if name, ours := strings.CutPrefix(key, r.prefix); ours && Matches(pattern, name) {
			names = append(names, name)
		}
	}
	return names
}

// hearCounters finds the semaphores and latches that somebody waits for.
func (r *Reader) hearCounters(ctx context.Context, pattern string, each func([]Lock)) error {
	var all []string
	for _, prefix := range []string{semaphoreChannel, ownLatchChannel} {
		channels, err := r.channels(ctx, prefix+"*")
		if err != nil {
			return err
		}
		for _, channel := range channels {
			all = append(all, keysOf(strings.TrimPrefix(channel, prefix))...)
		}
	}
	latches, err := r.channels(ctx, latchChannel+"{*}")
	if err != nil {
		return err
	}
	for _, channel := range latches {
		all = append(all, channel[len(latchChannel)+1:len(channel)-1])
	}
	for some := range slices.Chunk(all, together) {
		if err := r.counters(ctx, some, pattern, each); err != nil {
			return err
		}
	}
	return nil
}

// keysOf are the keys beside which something of this name stands: "{gpus}" is that of "gpus", and that of "{gpus}".
func keysOf(companion string) (all []string) {
	bare := strings.TrimSuffix(strings.TrimPrefix(companion, "{"), "}")
	for _, key := range slices.Compact([]string{bare, companion}) {
		if keys.PermitHolders(key) == permits+companion {
			all = append(all, key)
		}
	}
	return all
}

// counters looks at those of these keys that match the pattern.
func (r *Reader) counters(ctx context.Context, keys []string, pattern string, each func([]Lock)) error {
	names := r.matching(keys, pattern)
	if len(names) == 0 {
		return nil
	}
	locks, err := r.Locks(ctx, names...)
	if err = ButGap(err); err == nil { // who goes through the nodes tells of that
		err = r.Count(ctx, locks)
	}
	if err != nil {
		return err
	}
	there := map[string]bool{}
	for _, l := range locks {
		there[l.Name] = l.Value != nil
	}
	each(slices.DeleteFunc(locks, func(l Lock) bool {
		isOther := !there[l.Name] && (there["{"+l.Name+"}"] || strings.HasPrefix(l.Name, "{") && slices.Contains(names, strings.Trim(l.Name, "{}")))
		return isOther || !l.Kind.Counter() || l.Kind == Number
	}))
	return nil
}
