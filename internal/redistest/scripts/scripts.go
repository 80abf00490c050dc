// Package scripts supports table-driven tests of Lua scripts, which compare replies as
// text.
package scripts

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/script"
)

// Open returns a sender for a program of these scripts. It is closed when the test ends.
func Open(t *testing.T, rdb redis.UniversalClient, verbs ...*script.Script) *script.Sender {
	sender := script.NewSender(rdb, script.NewProgram(verbs...))
	t.Cleanup(sender.Close)
	return sender
}

// Run sends one operation, and returns its reply or error as text.
func Run(sender *script.Sender, op script.Op) string {
	call := sender.Start(op)
	<-call.Done
	if err := call.Replies[0].Err; err != nil {
		return err.Error()
	}
	return strings.Trim(fmt.Sprint(call.Replies[0].Values), "[]")
}

// Step runs one step of a test. For a script.Op it returns the result of [Run]. A string
// is sent as a plain Redis command, and the result is empty.
func Step(t *testing.T, rdb *redis.Client, sender *script.Sender, step any) string {
	t.Helper()
	if op, ok := step.(script.Op); ok {
		return Run(sender, op)
	}
	var words []any
	for _, word := range strings.Fields(step.(string)) {
		words = append(words, word)
	}
	if err := rdb.Do(t.Context(), words...).Err(); err != nil {
		t.Fatal(err)
	}
	return ""
}

// ReplyMatches reports whether a reply matches want. An error only has to start with want. A
// number of 1000 or more is treated as a TTL in milliseconds, and may be up to 5 s lower
// on a busy machine.
func ReplyMatches(got, want string) bool {
	if strings.HasPrefix(want, "ERR") || strings.HasPrefix(want, "OOM") {
		return strings.HasPrefix(got, want)
	}
	return slices.EqualFunc(strings.Fields(got), strings.Fields(want), func(gotField, wantField string) bool {
		ms, err := strconv.Atoi(wantField)
		left, _ := strconv.Atoi(gotField)
		return gotField == wantField || err == nil && ms >= 1000 && left <= ms && left > ms-5000 && left > 0
	})
}

// WantPosition checks the position that the Lua source of s declares under name, as in
// "local innerArg = 3". The arguments of op must have values from there on, and nowhere else.
func WantPosition(t *testing.T, s *script.Script, name string, op script.Op, values ...any) {
	t.Helper()
	var found []int
	for i := range len(op.Args) - len(values) + 1 {
		if slices.Equal(op.Args[i:i+len(values)], values) {
			found = append(found, i+1)
		}
	}
	if declared := declaredPositions(s)[name]; !slices.Equal(found, []int{declared}) {
		t.Errorf("%s: got %s = %d, want the one position of %v in %v, which is %v", s.Name, name, declared, values, op.Args, found)
	}
}

var positionDeclaration = regexp.MustCompile(`local (\w+Arg(?:, \w+Arg)*) = (\d+(?:, \d+)*)`)

// declaredPositions returns the argument positions that the Lua source of s declares, by name.
func declaredPositions(s *script.Script) map[string]int {
	positions := map[string]int{}
	for _, match := range positionDeclaration.FindAllStringSubmatch(s.Source, -1) {
		names := strings.Split(match[1], ", ")
		for i, number := range strings.Split(match[2], ", ") {
			positions[names[i]], _ = strconv.Atoi(number)
		}
	}
	return positions
}

// WarmUpRestore calls lockAndUnlock until the client acquires free locks with RESTORE.
func WarmUpRestore(t testing.TB, rdb redis.UniversalClient, lockAndUnlock func()) {
	t.Helper()
	for start := time.Now(); time.Since(start) < 30*time.Second; lockAndUnlock() {
		stats, err := rdb.Info(t.Context(), "commandstats").Result()
		if err != nil {
			t.Fatal(err)
		}
		_, after, _ := strings.Cut(stats, "cmdstat_restore:calls=")
		calls, _, _ := strings.Cut(after, ",")
		if n, _ := strconv.Atoi(calls); n > 32 { // the first 32 are the trial
			return
		}
	}
	t.Fatal("timed out waiting for: locks are acquired with RESTORE")
}
