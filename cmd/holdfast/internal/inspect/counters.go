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

// Counter reports whether the kind is stored as an integer: a semaphore, a latch, or a
// number that could be either.
func (k Kind) Counter() bool { return k == Semaphore || k == Permits || k == Latch || k == Number }

const (
	permitLength        = 16 // bytes in a permit ID
	permitTimeoutSuffix = ":timeout"
)

// The prefixes of auxiliary keys and channels, up to the hash tag.
var (
	queueTimeoutPrefix        = strings.TrimSuffix(keys.Timeout("{"), "{")
	permitHoldersPrefix       = strings.TrimSuffix(keys.PermitHolders("{"), "{")
	semaphoreChannelPrefix    = strings.TrimSuffix(keys.SemaphoreChannel("{"), "{")
	latchChannelPrefix        = strings.TrimSuffix(keys.LatchChannel("", false), "{}")
	clusterLatchChannelPrefix = "holdfast_latch:" // for names with braces on a cluster
)

// channelOf returns the channel on which waiters are notified of a release.
func (r *Reader) channelOf(kind Kind, key string) string {
	switch kind {
	case Semaphore, Permits:
		return keys.SemaphoreChannel(key)
	case Latch:
		_, cluster := r.rdb.(*redis.ClusterClient)
		return keys.LatchChannel(key, cluster)
	case ReadWrite:
		return keys.ReadWriteChannel(key)
	}
	return keys.Channel(key)
}

//go:embed read_counter.lua
var counterSource string

var counterScript = redis.NewScript(counterSource)

// Count reads the Free and Other entries of locks again, and updates in place those that
// turn out to be semaphores, latches, numbers, rate limiters or keys of a rate limiter.
func (r *Reader) Count(ctx context.Context, locks []Lock) error {
	if err := r.recognizeCounters(ctx, locks); err != nil {
		return err
	}
	return r.recognizeLimiters(ctx, locks)
}

// recognizeCounters is the part of Count for integers. A semaphore or a latch differs from
// any other integer only by its auxiliary keys or its subscribers.
func (r *Reader) recognizeCounters(ctx context.Context, locks []Lock) error {
	var candidates []*Lock
	var keySets [][]string
	var channels []string
	for i := range locks {
		if l := &locks[i]; l.Kind == Free || l.Kind == Other {
			key := r.prefix + l.Name
			candidates = append(candidates, l)
			keySets = append(keySets, r.scriptKeys(key, keys.PermitHolders(key), keys.PermitTimeouts(key), keys.LatchGeneration(key)))
			channels = append(channels, r.channelOf(Semaphore, r.prefix+l.Name), r.channelOf(Latch, r.prefix+l.Name))
		}
	}
	if len(candidates) == 0 {
		return nil
	}
	replies := r.runScript(ctx, counterScript, keySets)
	subscribers := subscriberCounts{}
	// Without the ACL permission for PUBSUB, only the keys are considered.
	if err := r.countSubscribers(ctx, channels, subscribers); err != nil && !redis.HasErrorPrefix(err, "NOPERM") {
		return err
	}
	for i, l := range candidates {
		parts, err := replies[i].Slice()
		if err == nil && len(parts) != 6 {
			err = fmt.Errorf("unexpected script reply %v", parts)
		}
		if err != nil {
			return fmt.Errorf("inspect %q: %w", l.Name, err)
		}
		l.parseCounter(parts, subscribers[channels[2*i]].clients() > 0, subscribers[channels[2*i+1]].clients() > 0)
	}
	return nil
}

// parseCounter updates l from the reply of read_counter.lua. The flags report whether the
// semaphore channel and the latch channel of this name have subscribers.
func (l *Lock) parseCounter(parts []any, semaphoreAwaited, latchAwaited bool) {
	text := fmt.Sprint(parts[0])
	value, err := strconv.ParseInt(text, 10, 64)
	if err != nil && (text != "" || l.Kind == Other) {
		return // the key holds something other than an integer
	}
	now, _ := parts[5].(int64)
	owners, ids := toStrings(parts[1]), toStrings(parts[2])
	omitted, _ := parts[3].(int64)
	isPermit := len(ids) > 0
	for i := 0; i < len(ids); i += 2 {
		isPermit = isPermit && len(ids[i]) == permitLength
	}
	switch {
	case isPermit:
		l.Kind = Permits
		for i := 0; i+1 < len(ids); i += 2 {
			l.Holders = append(l.Holders, Holder{Owner: hex.EncodeToString([]byte(ids[i])), Count: 1, Left: remainingLease(ids[i+1], now)})
		}
	case len(owners) > 0:
		l.Kind = Semaphore
		for i := 0; i+1 < len(owners); i += 2 {
			cut := strings.LastIndexByte(owners[i], '/')
			n, _ := strconv.Atoi(owners[i][cut+1:])
			l.Holders = append(l.Holders, Holder{Owner: owners[i][:max(cut, 0)], Count: n, Left: remainingLease(owners[i+1], now)})
		}
	case semaphoreAwaited:
		l.Kind = Semaphore
	case latchAwaited, parts[4] == int64(1):
		l.Kind = Latch
	case err == nil:
		l.Kind = Number
	}
	if err == nil {
		for _, h := range l.Holders {
			if h.Left == 0 {
				value += int64(h.Count) // expired permits are free
			}
		}
		l.Value = &value
	}
	if len(l.Holders) > 0 {
		l.Omitted = int(max(0, omitted))
	}
}

// remainingLease converts the deadline of a permit, in Unix milliseconds, to a duration.
func remainingLease(score string, now int64) time.Duration {
	const never = 922337203685477 // Redisson's deadline for a permit without a lease
	until, _ := strconv.ParseFloat(score, 64)
	if until >= never {
		return NoLease
	}
	return max(0, time.Duration(until-float64(now))*time.Millisecond)
}

// scanSortedSets finds semaphores and reserved fair locks on one server by their
// auxiliary sorted sets.
func (r *Reader) scanSortedSets(ctx context.Context, node redis.UniversalClient, pattern string, emit func([]Lock)) error {
	return scanKeys(ctx, node, "zset", "*{*", func(found []string) error { // every auxiliary key has a hash tag
		var permitSets, semaphores, fair []string
		for _, name := range found {
			if tagged, ok := strings.CutPrefix(name, permitHoldersPrefix); ok {
				semaphores = append(semaphores, candidateKeys(tagged)...)
			} else if tagged, ok := strings.CutPrefix(name, queueTimeoutPrefix); ok {
				fair = append(fair, candidateKeys(tagged)...)
			} else if strings.HasSuffix(name, permitTimeoutSuffix) {
				permitSets = append(permitSets, name)
			}
		}
		// An application's own key may also end in ":timeout", so check for a permit ID.
		first, err := pipeline(ctx, node, permitSets, func(p redis.Pipeliner, key string) *redis.StringSliceCmd {
			return p.ZRange(ctx, key, 0, 0)
		})
		for i, id := range first {
			if len(id.Val()) == 1 && len(id.Val()[0]) == permitLength {
				semaphores = append(semaphores, candidateKeys(strings.TrimSuffix(permitSets[i], permitTimeoutSuffix))...)
			}
		}
		if err == nil {
			err = r.findReserved(ctx, fair, pattern, emit)
		}
		if err != nil {
			return err
		}
		return r.findCounters(ctx, semaphores, pattern, emit)
	})
}

// findReserved emits the fair locks among these keys that are free but reserved for a
// waiter whose queue entry has not expired.
func (r *Reader) findReserved(ctx context.Context, fair []string, pattern string, emit func([]Lock)) error {
	locks, err := r.Locks(ctx, r.matchingNames(fair, pattern)...)
	listed := map[string]bool{} // by queue, which "jobs" and "{jobs}" share
	for _, l := range locks {
		if len(l.Holders) > 0 {
			listed[keys.Queue(r.prefix+l.Name)] = true
		}
	}
	emit(slices.DeleteFunc(locks, func(l Lock) bool {
		queue := keys.Queue(r.prefix + l.Name)
		if listed[queue] || !slices.ContainsFunc(l.Queue, func(p QueueEntry) bool { return p.TTL > 0 }) {
			return true
		}
		listed[queue] = true
		return false
	}))
	return err
}

// matchingNames returns the lock names of the keys that have the prefix and match the
// pattern.
func (r *Reader) matchingNames(keys []string, pattern string) (names []string) {
	for _, key := range keys {
		if name, ok := strings.CutPrefix(key, r.prefix); ok && Matches(pattern, name) {
			names = append(names, name)
		}
	}
	return names
}

// findAwaitedCounters finds the semaphores and latches whose channels have subscribers.
func (r *Reader) findAwaitedCounters(ctx context.Context, pattern string, emit func([]Lock)) error {
	var candidates []string
	for _, prefix := range []string{semaphoreChannelPrefix, clusterLatchChannelPrefix} {
		channels, err := r.channels(ctx, prefix+"*")
		if err != nil {
			return err
		}
		for _, channel := range channels {
			candidates = append(candidates, candidateKeys(strings.TrimPrefix(channel, prefix))...)
		}
	}
	latches, err := r.channels(ctx, latchChannelPrefix+"{*}")
	if err != nil {
		return err
	}
	for _, channel := range latches {
		candidates = append(candidates, channel[len(latchChannelPrefix)+1:len(channel)-1])
	}
	for batch := range slices.Chunk(candidates, channelBatchSize) {
		if err := r.findCounters(ctx, batch, pattern, emit); err != nil {
			return err
		}
	}
	return nil
}

// candidateKeys returns the keys that an auxiliary key or a channel may belong to, given
// its name without the prefix. For example, "{gpus}" is derived both from "gpus" and from
// "{gpus}".
func candidateKeys(tagged string) (candidates []string) {
	bare := strings.TrimSuffix(strings.TrimPrefix(tagged, "{"), "}")
	for _, key := range slices.Compact([]string{bare, tagged}) {
		if keys.PermitHolders(key) == permitHoldersPrefix+tagged {
			candidates = append(candidates, key)
		}
	}
	return candidates
}

// findCounters emits the semaphores and latches among these keys that match the pattern.
// Of two names that share auxiliary keys (see candidateKeys), it prefers the one whose
// key is set, and otherwise the one without braces.
func (r *Reader) findCounters(ctx context.Context, keys []string, pattern string, emit func([]Lock)) error {
	names := r.matchingNames(keys, pattern)
	if len(names) == 0 {
		return nil
	}
	locks, err := r.Locks(ctx, names...)
	if err = IgnorePartial(err); err == nil { // List's scan reports unavailable nodes
		err = r.recognizeCounters(ctx, locks)
	}
	if err != nil {
		return err
	}
	hasValue := map[string]bool{}
	for _, l := range locks {
		hasValue[l.Name] = l.Value != nil
	}
	emit(slices.DeleteFunc(locks, func(l Lock) bool {
		isAlias := !hasValue[l.Name] && (hasValue["{"+l.Name+"}"] || strings.HasPrefix(l.Name, "{") && slices.Contains(names, strings.Trim(l.Name, "{}")))
		return isAlias || !l.Kind.Counter() || l.Kind == Number
	}))
	return nil
}
