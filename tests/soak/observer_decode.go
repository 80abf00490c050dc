package main

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// This file decodes the library's commands and their replies. It must follow any change
// to the arguments or the reply of a Lua script.

func commandWords(cmd redis.Cmder) []string {
	args := cmd.Args()
	words := make([]string, len(args))
	for i, arg := range args {
		words[i] = fmt.Sprint(arg)
	}
	return words
}

// decodeCommand decodes the operations of a command, as internal/script/dispatch.lua
// does. Those that the checks ignore have no Lock.
func decodeCommand(words []string) []event {
	if len(words) == 4 && strings.EqualFold(words[0], "restore") { // see internal/script/restore.go
		return decodeBatch(0, "rlock.acquire", words[1:2], []string{words[2], words[3], "0"})
	}
	if len(words) < 4 || !strings.HasPrefix(strings.ToLower(words[0]), "eval") || isWitnessEval(words) {
		return nil
	}
	nkeys, err := strconv.Atoi(words[2])
	if err != nil || len(words) < 4+nkeys {
		return nil
	}
	keys, args := words[3:3+nkeys], words[3+nkeys:]
	last := len(args) - 1
	name, args := args[last], args[:last]
	if sharesCheck(words) {
		keys, args = keys[:nkeys-2], args[:last-2]
	}
	if name != "" {
		return decodeBatch(0, name, keys, args)
	}
	var ops []event
	replyIndex := 0
	for len(args) >= 3 {
		k, err1 := strconv.Atoi(args[1])
		n, err2 := strconv.Atoi(args[2])
		if err1 != nil || err2 != nil || k > len(keys) || 3+n > len(args) {
			return nil
		}
		ops = append(ops, decodeBatch(replyIndex, args[0], keys[:k], args[3:3+n])...)
		keys, args = keys[k:], args[3+n:]
		replyIndex++
	}
	return ops
}

// The verbs of the witness, of the check that follows acquires, and of a plain read of the
// epoch marker. They concern no lock.
const (
	verbWitness    = "server.identify"
	verbEpochCheck = "server.check"
	verbEpochRead  = "epoch.read"
)

// witnessWords is the length of the command that sends internal/script/witness without
// the dispatcher: EVAL, the source, the number of keys, the marker and the request.
const witnessWords = 5

func isWitnessEval(words []string) bool {
	return len(words) == witnessWords && strings.EqualFold(words[0], "eval") && strings.HasPrefix(words[3], recoveryMarker)
}

// sharesCheck reports whether a script call ends with the check of its acquires.
func sharesCheck(words []string) bool { return len(words) > 8 && words[len(words)-2] == verbEpochCheck }

// cutCheck splits the reply to such a call into its own and that of the check, which is omitted
// if the marker is unchanged.
func cutCheck(reply any) (own, check any) {
	if list, _ := reply.([]any); len(list) == 3 && list[0] == "checked" {
		return list[1], list[2]
	}
	return reply, int64(0)
}

// A reading is the part of the reply to a witness that the checks need.
type reading struct {
	age       time.Duration // of the recovery marker; negative if it cannot start
	epoch     string        // the value of the epoch marker
	graceLeft time.Duration
}

func decodeWitness(reply any) (r reading, ok bool) {
	list, _ := reply.([]any)
	if len(list) != 10 {
		return r, false
	}
	age, _ := list[4].(int64)
	epoch, _ := list[5].(string)
	left, ok := list[6].(int64)
	return reading{time.Duration(age) * time.Millisecond, epoch, time.Duration(left) * time.Millisecond}, ok
}

// batchVerbs maps the verb of a batch operation to the verb of its parts, and to the
// number of arguments of each part.
var batchVerbs = map[string]struct {
	verb string
	args int
}{
	"rlock.acquire_all":  {"rlock.acquire", 3},
	"rlock.release_each": {"rlock.release", 4},
}

// decodeBatch decodes a single operation, or the parts of a batch operation.
func decodeBatch(replyIndex int, verb string, keys, args []string) (ops []event) {
	if s, ok := batchVerbs[verb]; ok {
		for i := 0; i < len(keys) && 1+(i+1)*s.args <= len(args); i++ {
			e := decodeOperation(s.verb, keys[i:i+1], args[1+i*s.args:1+(i+1)*s.args])
			e.replyIndex, e.part = replyIndex, i+1
			ops = append(ops, e)
		}
		return ops
	}
	if verb != "all" {
		e := decodeOperation(verb, keys, args)
		e.replyIndex = replyIndex
		return []event{e}
	}
	for part := 1; len(args) >= 4; part++ {
		nkeys, err1 := strconv.Atoi(args[2])
		ndo, err2 := strconv.Atoi(args[3])
		if err1 != nil || err2 != nil || nkeys > len(keys) || 4+ndo > len(args) {
			return ops
		}
		e := decodeOperation(args[0], keys[:nkeys], args[4:4+ndo])
		e.replyIndex, e.part = replyIndex, part
		ops = append(ops, e)
		keys, args = keys[nkeys:], args[4+ndo:]
	}
	return ops
}

// The verbs of the operations that only concern an entry in the advisory queue.
const (
	verbLeave = "advisory.leave"
	verbCheck = "advisory.check"
)

// decodeOperation decodes one operation. One that the advisory queue wraps is recorded
// under the verb of the inner script.
func decodeOperation(verb string, keys, args []string) event {
	number := func(i int) int64 { n, _ := strconv.ParseInt(args[i], 10, 64); return n }
	e := event{Verb: verb}
	switch {
	case verb == verbWitness && len(keys) > 0:
		e.marker = keys[0]
	case verb == "advisory.guard" && len(args) > 1:
		e = decodeOperation(args[0], keys, args[1:])
	case verb == "semaphore.twin" && len(args) > 2:
		e = decodeOperation(args[1], keys, args[2:])
	case verb == "advisory.member" && len(args) > 1:
		e = decodeOperation("advisory.queue", keys, args[1:])
	case verb == "advisory.queue" && len(args) == 10: // "leave" or "check"
		e.Verb, e.Lock, e.Owner, e.Entry = "advisory."+args[0], keys[0], args[5], args[5]
	case verb == "advisory.queue" && len(args) > 10:
		e = decodeOperation(args[9], keys, args[10:])
		e.Entry = args[5]
	case verb == "rlock.acquire" && len(args) == 3:
		e.Lock, e.Lease, e.Owner, e.Count = keys[0], number(0)*ms, args[1], int(number(2))
	case verb == "rlock.renew" && len(args) == 2:
		e.Lock, e.Lease, e.Owner = keys[0], number(0)*ms, args[1]
	case verb == "rlock.release" && len(args) == 4:
		e.Lock, e.Owner, e.Count = keys[0], args[0], int(number(1))
	case (verb == "fairlock.acquire" || verb == "fairlock.last_attempt") && len(args) == 8:
		e.Verb, e.Lock, e.Lease, e.Owner = "fairlock.acquire", keys[0], number(3)*ms, args[0]
	case verb == "fencedlock.acquire" && len(args) == 7:
		e.Lock, e.Lease, e.Owner, e.Count = keys[0], number(0)*ms, args[1], int(number(2))
	case verb == "rlock.take_up" && len(args) == 6:
		e.Lock, e.Lease, e.Owner = keys[0], number(0)*ms, args[1]
	case verb == "rlock.pass_on" && len(args) == 7:
		e.Lock, e.Lease, e.Owner = keys[0], number(2)*ms, args[0]
	case verb == "fairlock.release" && len(args) == 4:
		e.Lock, e.Owner = keys[0], args[0]
	case verb == "rwlock.read" && len(args) == 5:
		e.Verb, e.Reads, e.Lock, e.Lease, e.Owner, e.Count, e.UnderWrite = "rwlock.acquire", true, keys[0], number(0)*ms, args[1], int(number(2)), args[3]
	case verb == "rwlock.read_renew" && len(args) == 2: // a writer uses rlock.renew
		e.Verb, e.Reads, e.Lock, e.Lease, e.Owner = "rwlock.renew", true, keys[0], number(0)*ms, args[1]
	case verb == "rwlock.write" && len(args) == 4:
		e.Verb, e.Lock, e.Lease, e.Owner, e.Count = "rwlock.acquire", keys[0], number(0)*ms, args[1], int(number(2))
	case (verb == "rwlock.read_release" || verb == "rwlock.write_release") && len(args) == 4:
		e.Verb, e.Reads, e.Lock, e.Owner, e.Count = "rwlock.release", verb == "rwlock.read_release", keys[0], args[0], int(number(1))
	case verb == "semaphore.acquire" || verb == "permits.acquire":
		e.Lock, e.Lease, e.Owner = keys[0], number(0)*ms, permitOwner(verb, args[1])
		if args[3] == "1" {
			e.Verb = strings.Replace(verb, "acquire", "renew", 1)
		}
	case verb == "semaphore.release" || verb == "permits.release":
		e.Lock, e.Owner = keys[0], permitOwner(verb, args[0])
	case verb == "rlock.force":
		e.Lock = keys[0]
	}
	return e
}

// permitOwner converts a holder of permits from its form in Redis to that of Hold.Owner.
func permitOwner(verb, holder string) string {
	if strings.HasPrefix(verb, "semaphore.") {
		return holder
	}
	var ids []string
	for ; len(holder) >= 16; holder = holder[16:] {
		ids = append(ids, hex.EncodeToString([]byte(holder[:16])))
	}
	return strings.Join(ids, ",")
}

// splitReplies returns the reply of each operation of a command. list is whether the
// command carries a list of operations.
func splitReplies(reply any, list bool) []any {
	if reply == "OK" { // to a RESTORE
		return []any{int64(1)}
	}
	if !list {
		return []any{reply}
	}
	replies, _ := reply.([]any)
	return replies
}

// decodeReply returns the numbers in an operation's reply, or the text of its error. A
// plain integer n is short for {1, n}.
func decodeReply(reply any) (numbers []int64, text string) {
	if n, ok := reply.(int64); ok {
		return []int64{1, n}, ""
	}
	list, ok := reply.([]any)
	if !ok {
		return nil, fmt.Sprint(reply)
	}
	for _, item := range list {
		if n, ok := item.(int64); ok {
			numbers = append(numbers, n)
		}
	}
	return numbers, ""
}

// decodeQueuedReply reads the reply to a check, or to an acquire that went through the
// advisory queue: that of the lock type's script, followed by the status.
func decodeQueuedReply(reply any) (numbers []int64, status queueStatus, text string) {
	const statusLen = 7
	if list, ok := reply.([]any); ok && len(list) > statusLen {
		n := len(list) - statusLen
		status.Position, _ = list[n].(int64)
		status.Length, _ = list[n+1].(int64)
		status.Resting = list[n+2] == int64(1)
		reply = list[:n]
	}
	numbers, text = decodeReply(reply)
	return numbers, status, text
}

// errRolledBack is recorded as the error of a part of a batch that its script undid.
const errRolledBack = "taken back"

// decodeReplyPart is decodeReply for one operation of a batch.
func decodeReplyPart(reply any, part int) ([]int64, string) {
	return decodeReply(replyPart(reply, part))
}

// replyPart returns one operation's part of the reply to a batch operation. That reply is
// an integer that applies to all parts, or {0, reply, …}, or {the part that failed, its
// reply} if an all-or-nothing batch failed. The other parts of a failed batch were rolled
// back within the script, and count as not executed.
func replyPart(reply any, part int) any {
	list, ok := reply.([]any)
	if !ok {
		return reply
	}
	if len(list) == 0 {
		return fmt.Sprint(reply)
	}
	switch failed, _ := list[0].(int64); {
	case failed == 0 && part < len(list):
		return list[part]
	case int(failed) == part && len(list) > 1:
		return list[1]
	}
	return errRolledBack
}
