package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/connection"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/supervisor"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/keys"
)

// A run waits for its job, so a run inside that job must not wait for the same lock.
// Names and URLs cannot identify a lock, so each run passes its owners down, and the
// inner one asks Redis whether they hold what it needs. That requires no permission
// beyond those for locking. The result never grants a lock; it only ends a wait.

// runsVariable lists the runs that enclose a process, as "pid,owner,owner pid,owner".
const runsVariable = "HOLDFAST_RUNS"

// maxListedOwners keeps a run with thousands of names within the limit for a variable.
const maxListedOwners = 256

var errNested = errors.New(`held by an enclosing "holdfast run"`)

// An enclosingRun is a live process that has started us, directly or not.
type enclosingRun struct {
	entry  string // in runsVariable
	owners []string
	// waitsForUs is false if we are in another session. We may then be a daemon, which is
	// not part of the job.
	waitsForUs bool
}

// enclosingRuns omits the runs that have ended. Their owners may hold a lock until
// --at-least or the lease expires, and waiting for that is fine.
func enclosingRuns() (runs []enclosingRun) {
	for entry := range strings.FieldsSeq(os.Getenv(runsVariable)) {
		fields := strings.Split(entry, ",")
		if pid, err := strconv.Atoi(fields[0]); err == nil && pid > 0 {
			if exists, sameSession := supervisor.FindProcess(pid); exists {
				runs = append(runs, enclosingRun{entry, fields[1:], sameSession})
			}
		}
	}
	return runs
}

// describeRuns returns the value of runsVariable for a job under the hold in ctx.
func describeRuns(ctx context.Context) string {
	var text strings.Builder
	for _, run := range enclosingRuns() {
		text.WriteString(run.entry + " ")
	}
	text.WriteString(strconv.Itoa(os.Getpid()))
	owners, _ := holding.CarrierOf(ctx).Carried(nil)
	for _, owner := range owners[:min(len(owners), maxListedOwners)] {
		text.WriteString("," + owner.ID)
	}
	return text.String()
}

// checkNesting returns errNested if a lock cannot become available while we wait for it.
func (r *runner) checkNesting(ctx context.Context, names []string) error {
	var waiting, others []string
	for _, run := range enclosingRuns() {
		if run.waitsForUs {
			waiting = append(waiting, run.owners...)
		} else {
			others = append(others, run.owners...)
		}
	}
	for _, name := range names {
		switch blocked, err := r.blockedBy(ctx, name, waiting); {
		case err != nil:
			return err
		case blocked && r.kind == semaphoreKind:
			return fmt.Errorf("every permit of %s is %w, which waits for this command; if Redisson holds more, give the total with --permits",
				inspect.Quoted(name), errNested)
		case blocked:
			return fmt.Errorf("%s is %w, which waits for this command", inspect.Quoted(name), errNested)
		}
		if blocked, _ := r.blockedBy(ctx, name, others); blocked && (!r.hasWait || r.wait > 0) {
			r.warn("%s is %v in another session; that is a deadlock if its job waits for this command",
				inspect.Quoted(name), errNested)
		}
	}
	return nil
}

// blockedBy reports whether name cannot be acquired until one of the owners releases it.
// It fails if ctx is done first, or if the only server has a temporary error. The
// acquisition reports other errors.
func (r *runner) blockedBy(ctx context.Context, name string, owners []string) (bool, error) {
	if len(owners) == 0 {
		return false, nil
	}
	type reply struct {
		held bool
		err  error
	}
	replies := make(chan reply, len(r.conns))
	for i, conn := range r.conns {
		client := r.clients[i]
		go func() { // ends when conn is closed, at the latest
			held, err := r.holdAll(ctx, conn, client, name, owners)
			replies <- reply{held, err}
		}()
	}
	label := cmp.Or(r.quorum, r.server.label)
	held, others := 0, 0
	for !r.preventsQuorum(held) && others < r.majority() {
		switch next, err := connection.RunUntilDone(ctx, label, func() (reply, error) { return <-replies, nil }); {
		case err != nil:
			return false, err
		case next.err != nil && r.quorum == "" && connection.IsTemporary(next.err):
			return false, cli.Exit(cli.ExitUnavailable, connection.UnreachableError(label, next.err))
		case next.err == nil && next.held:
			held++
		default:
			others++
		}
	}
	return r.preventsQuorum(held), nil
}

// holdAll reports whether the owners hold the lock, or all permits, on one server.
func (r *runner) holdAll(ctx context.Context, conn *redisConn, client *holdfast.Client, name string, owners []string) (bool, error) {
	key, theirs := r.prefix+name, 0
	for _, owner := range owners {
		if r.kind != semaphoreKind {
			if held, err := conn.rdb.HExists(ctx, key, owner).Result(); held || err != nil {
				return held, err
			}
		} else if err := conn.rdb.ZScore(ctx, keys.PermitHolders(key), owner).Err(); err == nil {
			theirs++
		} else if err != redis.Nil { // a failed dial through Sentinel may wrap it
			return false, err
		}
	}
	// Redisson's holders are not recorded, so only --permits can reveal them.
	if theirs == 0 || theirs < r.permits {
		return false, nil
	}
	free, held, err := client.Semaphore(name).Permits(ctx)
	return free+held <= theirs, err
}
