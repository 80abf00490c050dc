package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// This file follows the failover grace periods of the servers. A client without a recovery
// delay ends each pipeline of acquires with a check: a witness, or a read of the epoch
// marker. Holders also send the witness as an operation of the dispatcher.

// isEpochMarker reports whether a key is the epoch marker of a server.
func isEpochMarker(key string) bool {
	return strings.HasPrefix(key, recoveryMarker) && strings.HasSuffix(key, ":epoch")
}

// isEpochRead reports whether a command is the check that only reads the epoch marker.
func isEpochRead(words []string) bool {
	return len(words) == 3 && strings.EqualFold(words[0], "hget") && isEpochMarker(words[1])
}

// recordGrace records the grace period that the reply to a witness shows, if any. call is
// when the witness was sent, so the period lasts at least until the time that is stored.
func (o *observer) recordGrace(reply any, call int64) {
	if r, ok := decodeWitness(reply); ok && r.graceLeft > 0 {
		o.graceEnds.Store(r.epoch, call+int64(r.graceLeft-time.Millisecond)) // Redis rounds
		o.recorder.add(event{Kind: kindGrace, Call: call, Worker: o.worker, What: r.epoch, Value: int64(r.graceLeft)})
	}
}

// readCheck adds to v what the check of a pipeline reports about the acquires before it.
// The library trusts them after an error reply, as it would without a grace period.
func (o *observer) readCheck(v *confirmation, cmds []redis.Cmder, call int64) {
	at := slices.IndexFunc(cmds, func(cmd redis.Cmder) bool {
		return isWitness(cmd) || cmd.Name() == "hget" && isEpochRead(commandWords(cmd))
	})
	if at < 0 {
		return
	}
	reply := replyOf(cmds[at])
	if err := cmds[at].Err(); !wasRead(reply) && err != nil && !errors.As(err, new(redis.Error)) {
		v.checkLost = fmt.Sprint("check: ", err)
	}
	epoch, _ := reply.(string)
	if r, ok := decodeWitness(reply); ok {
		epoch = r.epoch
		o.recordGrace(reply, call)
	}
	if end, ok := o.graceEnds.Load(epoch); ok && now() < end.(int64) {
		v.graceEnd = end.(int64)
	}
}
