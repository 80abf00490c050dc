package upgrade

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/script"
)

// runFailoverOptionScenarios runs each combination of WithRecoveryDelay and WithReplicaAcks
// in one version against each in the other. The versions exclude each other and take turns,
// and neither makes the other's marker look like a failover.
func runFailoverOptionScenarios(t *testing.T, oldProgram, newProgram string) {
	server := redistest.Start(t, "--repl-diskless-sync-delay", "0")
	redistest.Start(t, "--replicaof", "127.0.0.1", strconv.Itoa(server.Port))
	conn := server.Client(t).Conn()
	defer conn.Close()
	redistest.Eventually(t, redistest.HangTimeout, "the replica acknowledges a write", func() bool {
		conn.Incr(t.Context(), "probe")
		return conn.Wait(t.Context(), 1, 100*time.Millisecond).Val() == 1
	})
	options := [][]string{nil, {"delay"}, {"acks"}, {"delay", "acks"}}
	for _, oldOptions := range options {
		for _, newOptions := range options {
			t.Run(fmt.Sprint("previous ", oldOptions, " and current ", newOptions), func(t *testing.T) {
				t.Parallel()
				a := start(t, oldProgram, append([]string{server.Addr()}, oldOptions...)...)
				b := start(t, newProgram, append([]string{server.Addr()}, newOptions...)...)
				// A lock of its own lets each worker wait out its recovery delay.
				a.do("0 lock plain old:"+t.Name(), "held")
				b.do("0 lock plain new:"+t.Name(), "held")

				a.do("1 lock plain "+t.Name(), "held")
				b.do("2 try plain "+t.Name(), "not acquired")
				b.send("3 lock plain " + t.Name())
				a.do("1 unlock", "unlocked")
				b.await("3", "held")
				a.do("4 try plain "+t.Name(), "not acquired")
				b.do("3 unlock", "unlocked")
				a.do("5 try plain "+t.Name(), "held")
				if epoch, _ := server.Do(t.Context(), "HGET", epochMarker, "epoch").Text(); epoch != "" && !strings.HasSuffix(epoch, " 0") {
					t.Errorf("got the epoch %q, want one without a grace period", epoch)
				}
			})
		}
	}
}

// After a flush, a contender of either version waits until a holder of the other has learned
// of its loss.
func TestBothVersionsShareAGracePeriod(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	programs := [2]string{previousWorker.path(t), currentWorker.path(t)}
	for i, order := range []string{"previous first", "current first"} {
		t.Run(order, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t)
			holder, contender := start(t, programs[i], server.Addr()), start(t, programs[1-i], server.Addr())
			holder.do("1 lock plain a", "held")
			contender.do("1 try plain a", "not acquired") // it has now seen the holder's marker
			if err := server.Do(t.Context(), "FLUSHALL").Err(); err != nil {
				t.Fatal(err)
			}
			contender.do("2 lock plain a", "held")
			if !holder.hasReplied("1", "ended") {
				t.Error("got two holders, want the first hold to end within the grace period")
			}
		})
	}
}

// The old CLI finds no lock in an epoch marker and leaves it unchanged, also if it has the
// field of WithReplicaAcks.
func TestTheOldCLIIgnoresTheEpochMarker(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	cli, server := previousCLI.path(t), redistest.Start(t)
	ctx, rdb := t.Context(), server.Client(t)
	epoch := readSnapshot(t, 8).elements("graced:" + epochMarker)[1]
	for _, fields := range [][]string{{"epoch", epoch}, {"epoch", epoch, "write", "1"}, {"write", "1"}} {
		rdb.Del(ctx, epochMarker)
		rdb.HSet(ctx, epochMarker, fields)
		rdb.Expire(ctx, epochMarker, 2*script.MarkerLife+time.Hour)
		for line, want := range map[string]string{
			"ls --json":                        "[]\n",
			"deadlocks":                        "no deadlocks found",
			"show " + epochMarker:              "not a lock",
			"unlock " + epochMarker + " --yes": "not a lock",
		} {
			if got, _ := runCLI(cli, server, line); !strings.Contains(got, want) {
				t.Errorf("%s with the marker %q: got %q, want %q in it", line, fields, got, want)
			}
		}
		if got := rdb.HLen(ctx, epochMarker).Val(); int(got) != len(fields)/2 {
			t.Errorf("the marker %q: got %d fields, want it unchanged", fields, got)
		}
	}
}
