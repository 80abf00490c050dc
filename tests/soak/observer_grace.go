package main

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// This file follows the failover grace periods of the servers. A client without a recovery
// delay follows its acquires with a check, in their script call or in their pipeline. That is
// a witness, a comparison of the epoch marker with the latest witness, or a plain read of it.
// Holders also send the witness as an operation of the dispatcher.

// isEpochMarker reports whether a key is the epoch marker of a server.
func isEpochMarker(key string) bool {
	return strings.HasPrefix(key, recoveryMarker) && strings.HasSuffix(key, ":epoch")
}

// isEpochRead reports whether a command is the check that only reads the epoch marker.
func isEpochRead(words []string) bool {
	return len(words) == 3 && strings.EqualFold(words[0], "hget") && isEpochMarker(words[1])
}

// isEpochCheck reports whether a command is the check in a script call of its own.
func isEpochCheck(words []string) bool { return len(words) == 6 && words[5] == verbEpochCheck }

// epochName returns the name in the value of an epoch marker.
func epochName(value string) string {
	name, _, _ := strings.Cut(value, " ")
	return name
}

// A markerValue is the value of an epoch marker in the reply to a witness.
type markerValue struct {
	value         string
	sent, replied int64
}

// recordGrace records what the reply to a witness shows of the epoch and its grace period. call
// is when the witness was sent, so the period lasts at least until the time that is stored,
// unless it ends early.
func (o *observer) recordGrace(marker string, reply any, call int64) {
	r, ok := decodeWitness(reply)
	if !ok || r.epoch == "" {
		return
	}
	if latest, ok := o.latest.Load(marker); !ok || latest.(markerValue).sent < call {
		o.latest.Store(marker, markerValue{r.epoch, call, now()})
	}
	e := event{Kind: kindEpoch, Call: call, Worker: o.worker, Lock: marker, What: epochName(r.epoch)}
	if strings.HasSuffix(r.epoch, " over") {
		e.Value = 1
	}
	if _, recorded := o.epochs.LoadOrStore(fmt.Sprint(e.What, " ", e.Value), true); !recorded {
		o.recorder.add(e)
	}
	if r.graceLeft > 0 {
		o.graceEnds.Store(r.epoch, call+int64(r.graceLeft-time.Millisecond)) // Redis rounds
		e.Kind, e.Value = kindGrace, int64(r.graceLeft)
		o.recorder.add(e)
	}
}

// checkIn returns the marker of the check that a command is or ends with, or "", and the reply
// to that check.
func checkIn(cmd redis.Cmder) (marker string, reply any) {
	words := commandWords(cmd)
	switch {
	case isWitnessEval(words), isEpochCheck(words):
		return words[3], replyOf(cmd)
	case isEpochRead(words):
		return words[1], replyOf(cmd)
	case sharesCheck(words) && wasRead(replyOf(cmd)): // without a reply, it has granted nothing
		nkeys, _ := strconv.Atoi(words[2])
		_, reply = cutCheck(replyOf(cmd))
		return words[1+nkeys], reply // the last key but one
	}
	return "", nil
}

// readCheck adds to v what the check of a round trip reports about the acquires before it.
// The library trusts them after an error reply, as it would without a grace period.
func (o *observer) readCheck(v *confirmation, cmds []redis.Cmder, call int64) {
	for _, cmd := range slices.Backward(cmds) {
		marker, reply := checkIn(cmd)
		if marker == "" {
			continue
		}
		if err := cmd.Err(); !wasRead(reply) && err != nil && !errors.As(err, new(redis.Error)) {
			v.checkLost = fmt.Sprint("check: ", err)
		}
		value, _ := reply.(string)
		if r, ok := decodeWitness(reply); ok {
			value = r.epoch
			o.recordGrace(marker, reply, call)
		} else if latest, ok := o.latest.Load(marker); ok && reply == int64(0) && latest.(markerValue).replied < call {
			value = latest.(markerValue).value // unchanged; a hook cannot see the value that was sent
		}
		if end, ok := o.graceEnds.Load(value); ok && now() < end.(int64) {
			v.graceEnd, v.epoch = end.(int64), epochName(value)
		}
		return
	}
}
