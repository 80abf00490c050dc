// Package scripts runs the steps of a table of scripts: what they answer is compared as text.
package scripts

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/script"
)

// Open makes a sender, which sends the program once.
func Open(t *testing.T, rdb redis.UniversalClient, verbs ...*script.Script) *script.Sender {
	sender := script.NewSender(rdb, script.NewProgram(verbs...))
	t.Cleanup(sender.Close)
	return sender
}

// Run runs one operation, and tells its answer or error.
func Run(sender *script.Sender, op script.Op) string {
	call := sender.Start(op)
	<-call.Done
	if err := call.Replies[0].Err; err != nil {
		return err.Error()
	}
	return strings.Trim(fmt.Sprint(call.Replies[0].Values), "[]")
}

// Step runs an operation, or a command of the test's own by its words, which has no answer.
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

// Same compares answers. A time may have run for some seconds on a busy machine; of an error the beginning is wanted.
func Same(got, want string) bool {
	if strings.HasPrefix(want, "ERR") || strings.HasPrefix(want, "OOM") {
		return strings.HasPrefix(got, want)
	}
	return slices.EqualFunc(strings.Fields(got), strings.Fields(want), func(is, wanted string) bool {
		ms, err := strconv.Atoi(wanted)
		left, _ := strconv.Atoi(is)
		return is == wanted || err == nil && ms >= 1000 && left <= ms && left > ms-5000 && left > 0
	})
}

// UntilRestored has a lock taken and given back again and again, until free locks are taken with RESTORE.
func UntilRestored(t testing.TB, rdb redis.UniversalClient, turn func()) {
	t.Helper()
	for start := time.Now(); time.Since(start) < 30*time.Second; turn() {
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
	t.Fatal("no lock was taken with RESTORE")
}
